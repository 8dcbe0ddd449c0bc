# Benchmarks (docs/performance.md). Included by the top-level Makefile. Most explain their options with BENCH_FLAGS=--help.

BENCHMARKS := tests/benchmarks
BENCH_CARGO = $(CARGO_FLAGS) --target-dir $(TARGET) --manifest-path
BUILD_BENCH = cargo build --release $(BENCH_CARGO) $(BENCHMARKS)/Cargo.toml
BENCH = $(BENCH_ENV) $(TARGET)/release/quorumlite-benchmarks $(NAME) --dir $(TARGET)/benchmarks
# BENCH_HIQLITE=no leaves out hiqlite, which takes minutes to compile.
HIQLITE := $(filter-out no,$(or $(BENCH_HIQLITE),yes))
MINIMAL_WHEEL := $(TARGET)/packaging/minimal
IDLE = $(BIN)/python $(BENCHMARKS)/idle.py $(or $(WHEEL),dist/python/*abi3-manylinux*_$(shell uname -m).whl)

# BENCH_DISK=slow adds SYNC_DELAY_US to every sync.
ifeq ($(BENCH_DISK),slow)
BENCH_SHIM := $(TARGET)/slow_disk.so
BENCH_ENV := LD_PRELOAD=$(BENCH_SHIM) SYNC_DELAY_US=$(or $(SYNC_DELAY_US),2000)
BENCH_RESULTS := $(TARGET)/results-slow.json
else
BENCH_ENV := SYNC_DELAY_US=0
BENCH_RESULTS := $(TARGET)/results.json
endif

$(TARGET)/slow_disk.so: $(BENCHMARKS)/slow_disk.c
	mkdir -p $(@D)
	$(CC) -O2 -Wall -Wextra -shared -fPIC -o $@ $<

# The scripts that measure the optimized Python package, by NAME.
SCRIPT_devices := devices.py --dir $(TARGET)
SCRIPT_load := loading.py --dir $(TARGET)
SCRIPT_network := transactions/network.py --json $(BENCHMARKS)/network.json
SCRIPT_orm := orm.py --dir $(TARGET)
SCRIPT_pages := transactions/page_engine.py
SCRIPT_processes := processes.py
SCRIPT_python := python_calls.py
SCRIPT_restore := backups_lost.py
SCRIPT_transactions := transactions --dir $(TARGET) --slow-disk $(TARGET)/slow_disk.so
SCRIPT := $(SCRIPT_$(NAME))

BENCH_NEEDS := $(BENCH_SHIM) $(if $(SCRIPT),python-release) $(call when,transactions,$(TARGET)/slow_disk.so) \
	$(call when,node,node-release) $(call when,jvm,kotlin-build) \
	$(call when,idle idle-features,$(STAMPS)/venv) $(call when,idle-features,$(PACKAGING)/stamp)

bench: $(BENCH_NEEDS) ## Compare with other databases, or run the benchmark NAME (see docs/performance.md)
ifneq ($(SCRIPT),)
	$(PIP) --requirement $(BENCHMARKS)/requirements.txt
	$(call when,devices,PYTHONPATH=bindings-python/tests unshare --map-root-user --net) \
		$(call when,processes,PYTHONPATH=$(BENCHMARKS)/transactions) $(BIN)/python $(BENCHMARKS)/$(SCRIPT) $(BENCH_FLAGS)
	$(call when,network,$(PYTHON) $(BENCHMARKS)/readme_chart.py $(BENCHMARKS)/network.json >docs/images/network.svg)
else ifeq ($(NAME),)
# Compares with SQLite and hiqlite, and with the programs that RQLITED and DQLITE_DEMO name.
	$(BUILD_BENCH)
	$(if $(HIQLITE),cargo build --release $(BENCH_CARGO) $(BENCHMARKS)/hiqlite/Cargo.toml)
	$(BENCH) --json $(BENCH_RESULTS) $(if $(HIQLITE),--hiqlite $(TARGET)/release/hiqlite-subject) $(BENCH_FLAGS)
	$(PYTHON) $(BENCHMARKS)/report.py targets $(BENCH_RESULTS)
	$(PYTHON) $(BENCHMARKS)/report.py compare $(BENCH_RESULTS)
else ifeq ($(NAME),growth)
	$(BUILD_BENCH)
	$(BENCH) --json $(TARGET)/growth.json $(BENCH_FLAGS)
	$(PYTHON) $(BENCHMARKS)/report.py tables $(TARGET)/growth.json
else ifeq ($(NAME),changes)
# Compares with the programs that RQLITED and PREVIOUS name.
	$(BUILD_BENCH)
	$(BENCH) $(if $(PREVIOUS),--previous $(PREVIOUS)) $(BENCH_FLAGS)
else ifeq ($(NAME),http)
# Needs wrk. PROGRAM names a quorumlite program instead of a release build.
	$(if $(RQLITED),,$(error Set RQLITED to the path of rqlited))
	$(if $(PROGRAM),mkdir -p $(TARGET),cargo build $(CARGO_FLAGS) --release -p quorumlite-cli)
	$(BENCH_ENV) PYTHONPATH=tests/conformance $(PYTHON) $(BENCHMARKS)/http_api.py --dir $(TARGET) \
		--quorumlite $(or $(PROGRAM),$(TARGET)/release/quorumlite) --rqlite $(RQLITED) $(BENCH_FLAGS)
else ifeq ($(NAME),node)
	cd $(BENCHMARKS)/node && npm install --silent --no-package-lock --ignore-scripts
	$(NEWER_NODE) node $(BENCHMARKS)/node/calls.mjs
else ifeq ($(NAME),jvm)
# LIBRARY names a libquorumlite_uniffi that is built already.
	$(MVN) $(DRIVERS_POM) compile
	$(if $(LIBRARY),,cargo build $(CARGO_FLAGS) --release -p quorumlite-uniffi)
	cd $(BENCHMARKS)/jvm && $(MVN) compile dependency:build-classpath -Dmdep.outputFile=target/class-path
	cd $(BENCHMARKS)/jvm/target && rm -rf data && mkdir data && cd data && java -Xms256m -Xmx256m -XX:+AlwaysPreTouch \
		-Dquorumlite.library=$(abspath $(or $(LIBRARY),$(TARGET)/release/$(notdir $(call library,quorumlite_uniffi)))) \
		-cp "../classes:$(CURDIR)/bindings-uniffi/jdbc/target/classes:$$(cat ../class-path)" bench.Main $(BENCH_FLAGS)
else ifeq ($(NAME),swift)
	$(SWIFT)/build.sh $(CARGO_FLAGS)
	$(SWIFT_RUN) swift run -c release --package-path $(BENCHMARKS)/swift-calls --scratch-path $(TARGET)/swift/benchmarks \
		Calls $(TARGET)/swift $(BENCH_FLAGS)
else ifeq ($(NAME),idle)
	$(IDLE) $(if $(BASELINE),--baseline $(BASELINE)) $(BENCH_FLAGS)
else ifeq ($(NAME),idle-features)
# The baseline is this machine's wheel without the optional Cargo features. It reuses what `make packages` has compiled.
	rm -rf $(MINIMAL_WHEEL)
	cd bindings-python && env -u PYO3_PYTHON PATH="$(PACKAGING)/bin:$$PATH" CARGO=$(CURDIR)/tools/packaging/cargo_for_targets.py \
		CARGO_TARGET_DIR=$(TARGET)/packaging/job-0 maturin build --locked --no-default-features \
		--profile $(or $(DIST_PROFILE),dist) --target $$(rustc --print host-tuple) --out $(MINIMAL_WHEEL)
	$(IDLE) --baseline $(MINIMAL_WHEEL)/*.whl $(BENCH_FLAGS)
else
	$(unknown)
endif

instructions: rust-build ## Compare instruction counts with instructions.json, or record them (WRITE=1)
	$(LINTED) $(BIN)/python $(BENCHMARKS)/instructions.py $(if $(WRITE),write,check) $(CARGO_FLAGS) --workspace
