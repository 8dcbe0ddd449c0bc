# Benchmarks (docs/reference/performance.md). Included by the top-level Makefile. Most explain their options with BENCH_FLAGS=--help.

BENCHMARKS := tests/benchmarks
BENCH_CARGO = $(CARGO_FLAGS) --target-dir $(TARGET) --manifest-path
BUILD_BENCH = cargo build --release $(BENCH_CARGO) $(BENCHMARKS)/Cargo.toml
BENCH = $(BENCH_ENV) $(TARGET)/release/quorumlite-benchmarks
BENCH_DIR := --dir $(TARGET)/benchmarks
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
	$(CC) -std=gnu23 -O2 -Wall -Wextra -shared -fPIC -o $@ $<

# ---- Each feature through each interface

FEATURES := $(BENCHMARKS)/features
# The packages besides Python's and Rust's: by default those whose tools are installed.
BENCH_BINDINGS ?= $(if $(HAVE_NODE),node) $(if $(HAVE_KOTLIN),jvm) $(shell .ci/have swift && echo swift)
release_library = $(TARGET)/release/$(notdir $(call library,$(1)))
bench_has = $(filter $(1),$(BENCH_BINDINGS))

# Needs the sqlite3 shell.
bench: $(BENCH_SHIM) ## Time each feature through each interface, beside plain SQLite (BENCH_FLAGS=--short)
	@$(MAKE) bench-libraries
	@$(MAKE) bench-worker-python $(addprefix bench-worker-,$(BENCH_BINDINGS))
	$(BENCH_ENV) $(BIN)/python $(FEATURES) --target $(TARGET) --tool $(TARGET)/release/quorumlite --json $(TARGET)/features.json \
		--without $(if $(call bench_has,node),,node compat) $(if $(call bench_has,jvm),,kotlin jdbc) $(if $(call bench_has,swift),,swift) $(BENCH_FLAGS)

# One command, because another selection of packages would resolve other features and compile the core again.
bench-libraries: $(STAMPS)/venv
	cargo build $(CARGO_FLAGS) --release $(addprefix -p quorumlite-,python extension cli bench node uniffi)

# The next python-build replaces this package.
bench-worker-python: $(STAMPS)/python-tools
	@rm -f $(STAMPS)/python
	$(BIN)/python tools/packaging/dev_wheel.py pack $(call release_library,_quorumlite) .venv/wheels
	$(PIP) --force-reinstall .venv/wheels/*.whl
	$(PIP) --requirement $(BENCHMARKS)/requirements.txt

bench-worker-node: $(STAMPS)/node
	node bindings-node/scripts/native.mjs --library $(call release_library,quorumlite_node)

# The next kotlin-build replaces this package too.
bench-worker-jvm:
	rm -rf $(KOTLIN)/target
	cd $(KOTLIN) && $(MVN) install -Dmaven.test.skip -Dquorumlite.profile=prebuilt-release
	$(MVN) $(DRIVERS_POM) -pl jdbc compile
	cd $(FEATURES)/jvm && $(MVN) compile dependency:build-classpath -Dmdep.outputFile=target/class-path

bench-worker-swift:
	$(SWIFT)/generate.sh $(SWIFT)/Generated $$(rustc --print host-tuple) $(TARGET)/release/libquorumlite_uniffi.a
	$(SWIFT_RUN) swift build -c release --package-path $(FEATURES)/swift-worker --scratch-path $(TARGET)/swift/benchmarks

# ---- Other benchmarks

# Compares with SQLite and hiqlite, and with the programs that RQLITED and DQLITE_DEMO name.
bench-peers: $(BENCH_SHIM) ## Compare with other replicated databases
	$(BUILD_BENCH)
	$(if $(HIQLITE),cargo build --release $(BENCH_CARGO) $(BENCHMARKS)/hiqlite/Cargo.toml)
	$(BENCH) $(BENCH_DIR) --json $(BENCH_RESULTS) $(if $(HIQLITE),--hiqlite $(TARGET)/release/hiqlite-subject) $(BENCH_FLAGS)
	$(PYTHON) $(BENCHMARKS)/report.py targets $(BENCH_RESULTS)
	$(PYTHON) $(BENCHMARKS)/report.py compare $(BENCH_RESULTS)

bench-growth: $(BENCH_SHIM) ## Measure throughput as the database and the number of callers grow
	$(BUILD_BENCH)
	$(BENCH) growth $(BENCH_DIR) --json $(TARGET)/growth.json $(BENCH_FLAGS)
	$(PYTHON) $(BENCHMARKS)/report.py tables $(TARGET)/growth.json

# Compares with the programs that RQLITED and PREVIOUS name.
bench-changes: $(BENCH_SHIM) ## Measure change feeds and webhooks
	$(BUILD_BENCH)
	$(BENCH) changes $(BENCH_DIR) $(if $(PREVIOUS),--previous $(PREVIOUS)) $(BENCH_FLAGS)

# Needs wrk. PROGRAM names a quorumlite program instead of a release build.
bench-http: $(BENCH_SHIM) ## Compare the HTTP API with rqlite's (RQLITED)
	$(if $(RQLITED),,$(error Set RQLITED to the path of rqlited))
	$(if $(PROGRAM),mkdir -p $(TARGET),cargo build $(CARGO_FLAGS) --release -p quorumlite-cli)
	$(BENCH_ENV) PYTHONPATH=tests/conformance $(PYTHON) $(BENCHMARKS)/http_api.py --dir $(TARGET) \
		--quorumlite $(or $(PROGRAM),$(TARGET)/release/quorumlite) --rqlite $(RQLITED) $(BENCH_FLAGS)

bench-idle: $(STAMPS)/venv ## Measure the memory and threads of an idle node (WHEEL, BASELINE)
	$(IDLE) $(if $(BASELINE),--baseline $(BASELINE)) $(BENCH_FLAGS)

# The baseline is this machine's wheel without the optional Cargo features. It reuses what `make packages` has compiled.
bench-idle-features: $(STAMPS)/venv $(PACKAGING)/stamp ## Measure the idle memory of the optional features
	rm -rf $(MINIMAL_WHEEL)
	cd bindings-python && env -u PYO3_PYTHON PATH="$(PACKAGING)/bin:$$PATH" CARGO=$(CURDIR)/tools/packaging/cargo_for_targets.py \
		CARGO_TARGET_DIR=$(TARGET)/packaging/job-0 maturin build --locked --no-default-features \
		--profile $(or $(DIST_PROFILE),dist) --target $$(rustc --print host-tuple) --out $(MINIMAL_WHEEL)
	$(IDLE) --baseline $(MINIMAL_WHEEL)/*.whl $(BENCH_FLAGS)

instructions: rust-build ## Compare instruction counts with instructions.json, or record them (WRITE=1)
	$(LINTED) $(BIN)/python $(BENCHMARKS)/instructions.py $(if $(WRITE),write,check) $(CARGO_FLAGS) --workspace

# ---- Benchmarks of the optimized Python package

python-bench-tools: python-release
	$(PIP) --requirement $(BENCHMARKS)/requirements.txt

# Another commit's package, built from the Git history. BASELINE names the Python of any build instead.
COMMITS_BASELINE := $(TARGET)/baseline-b1ac4099
OFFLINE_BASELINE := $(TARGET)/baseline-8bf69dc9

$(TARGET)/baseline-%/stamp:
	rm -rf $(@D)
	mkdir -p $(@D)/source
	git archive $* | tar -x -C $(@D)/source
	$(PYTHON) -m venv $(@D)
	env -u PYO3_PYTHON -u CARGO_TARGET_DIR $(@D)/bin/pip install $(@D)/source/bindings-python
	rm -rf $(@D)/source
	touch $@

bench-commits: python-release $(if $(BASELINE),,$(COMMITS_BASELINE)/stamp) ## Compare commits with those of version 0.4.0
	PYTHONPATH=tests/conformance:$(BENCHMARKS)/transactions $(BIN)/python $(BENCHMARKS)/commits \
		$(or $(BASELINE),$(COMMITS_BASELINE)/bin/python) --dir $(TARGET) $(BENCH_FLAGS)

bench-offline-writes: python-release $(if $(BASELINE),,$(OFFLINE_BASELINE)/stamp) ## Measure a device with 1,000 pending writes
	$(BIN)/python $(BENCHMARKS)/offline_writes.py $(or $(BASELINE),$(OFFLINE_BASELINE)/bin/python) --dir $(TARGET) $(BENCH_FLAGS)

bench-offline-scale: python-release ## Measure sending 10,000 pending writes beside a live query, and offline writes in large tables
	$(BIN)/python $(BENCHMARKS)/offline_scale.py --dir $(TARGET) $(BENCH_FLAGS)

bench-folders: $(STAMPS)/venv ## Measure commits, uploads, takeovers and memory with `run --files`
	cargo build $(CARGO_FLAGS) --release -p quorumlite-cli -p quorumlite-extension
	$(BIN)/python $(BENCHMARKS)/folders.py $(TARGET)/release/quorumlite --dir $(TARGET) $(BENCH_FLAGS)

bench-large-file: python-release ## Measure how a file of 3 GB reaches three machines and a replacement
	PYTHONPATH=tests/conformance $(BIN)/python $(BENCHMARKS)/large_file.py --dir $(TARGET) $(BENCH_FLAGS)

bench-transactions: python-bench-tools $(TARGET)/slow_disk.so ## Compare transactions with sqlite3 and PostgreSQL
	$(BIN)/python $(BENCHMARKS)/transactions --dir $(TARGET) --slow-disk $(TARGET)/slow_disk.so $(BENCH_FLAGS)

bench-network: python-bench-tools ## Measure web requests across a network, and draw the README's chart
	$(BIN)/python $(BENCHMARKS)/transactions/network.py --json $(BENCHMARKS)/network.json $(BENCH_FLAGS)
	$(PYTHON) $(BENCHMARKS)/readme_chart.py $(BENCHMARKS)/network.json >docs/images/network.svg

bench-pages: python-bench-tools ## Measure quorumlite run with many writers, rows and databases
	$(BIN)/python $(BENCHMARKS)/transactions/page_engine.py $(BENCH_FLAGS)

bench-processes: python-bench-tools ## Measure several processes that share a node
	PYTHONPATH=$(BENCHMARKS)/transactions $(BIN)/python $(BENCHMARKS)/processes.py $(BENCH_FLAGS)

bench-live-queries: python-bench-tools ## Measure a write beside the idle live queries of other tenants
	$(BIN)/python $(BENCHMARKS)/live_queries.py --dir $(TARGET) $(BENCH_FLAGS)

bench-load: python-bench-tools ## Measure a large load into a cluster
	$(BIN)/python $(BENCHMARKS)/loading.py --dir $(TARGET) $(BENCH_FLAGS)

bench-restore: python-bench-tools ## Measure how many seconds of writes a restore loses
	$(BIN)/python $(BENCHMARKS)/backups_lost.py $(BENCH_FLAGS)

bench-devices: python-bench-tools ## Measure the traffic and wake-ups of a device
	PYTHONPATH=bindings-python/tests unshare --map-root-user --net \
		$(BIN)/python $(BENCHMARKS)/devices.py --dir $(TARGET) $(BENCH_FLAGS)
