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

# Compares with SQLite and hiqlite, and with the programs that RQLITED and DQLITE_DEMO name.
bench: $(BENCH_SHIM) ## Compare with other databases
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

bench-rust: ## Measure single calls in Rust
	$(BUILD_BENCH)
	$(BENCH) calls $(BENCH_DIR) $(BENCH_FLAGS)

bench-node: node-release ## Measure single calls in Node.js
	cd $(BENCHMARKS)/node && npm install --silent --no-package-lock --ignore-scripts
	node $(BENCHMARKS)/node/calls.mjs
	node $(BENCHMARKS)/node/statements.mjs

# LIBRARY names a libquorumlite_uniffi that is built already.
bench-jvm: kotlin-build ## Measure single calls on the JVM
	$(MVN) $(DRIVERS_POM) compile
	$(if $(LIBRARY),,cargo build $(CARGO_FLAGS) --release -p quorumlite-uniffi)
	cd $(BENCHMARKS)/jvm && $(MVN) compile dependency:build-classpath -Dmdep.outputFile=target/class-path
	cd $(BENCHMARKS)/jvm/target && rm -rf data && mkdir data && cd data && java -Xms256m -Xmx256m -XX:+AlwaysPreTouch \
		--enable-native-access=ALL-UNNAMED \
		-Dquorumlite.library=$(abspath $(or $(LIBRARY),$(TARGET)/release/$(notdir $(call library,quorumlite_uniffi)))) \
		-cp "../classes:$(CURDIR)/bindings-uniffi/jdbc/target/classes:$$(cat ../class-path)" bench.Main $(BENCH_FLAGS)

bench-swift: ## Measure single calls in Swift
	$(SWIFT)/build.sh $(CARGO_FLAGS)
	$(SWIFT_RUN) swift run -c release --package-path $(BENCHMARKS)/swift-calls --scratch-path $(TARGET)/swift/benchmarks \
		Calls $(TARGET)/swift $(BENCH_FLAGS)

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

bench-python: python-bench-tools ## Measure single calls in Python
	$(BIN)/python $(BENCHMARKS)/python_calls.py $(BENCH_FLAGS)
	$(BIN)/python $(BENCHMARKS)/python_statements.py

# BASELINE names the Python of another build. The default is version 0.3.0, built from the Git history.
BASELINE_COMMIT := 8bf69dc9
DEFAULT_BASELINE := $(TARGET)/baseline-$(BASELINE_COMMIT)

$(DEFAULT_BASELINE)/stamp:
	rm -rf $(@D)
	mkdir -p $(@D)/source
	git archive $(BASELINE_COMMIT) | tar -x -C $(@D)/source
	$(PYTHON) -m venv $(@D)
	env -u PYO3_PYTHON -u CARGO_TARGET_DIR $(@D)/bin/pip install $(@D)/source/bindings-python
	rm -rf $(@D)/source
	touch $@

bench-commits: python-release $(if $(BASELINE),,$(DEFAULT_BASELINE)/stamp) ## Compare commits with those of version 0.3.0
	PYTHONPATH=tests/conformance:$(BENCHMARKS)/transactions $(BIN)/python $(BENCHMARKS)/commits \
		$(or $(BASELINE),$(DEFAULT_BASELINE)/bin/python) --dir $(TARGET) $(BENCH_FLAGS)

bench-offline-writes: python-release $(if $(BASELINE),,$(DEFAULT_BASELINE)/stamp) ## Measure a device with 1,000 pending writes
	$(BIN)/python $(BENCHMARKS)/offline_writes.py $(or $(BASELINE),$(DEFAULT_BASELINE)/bin/python) --dir $(TARGET) $(BENCH_FLAGS)

bench-offline-scale: python-release ## Measure sending 10,000 pending writes beside a live query, and offline writes in large tables
	$(BIN)/python $(BENCHMARKS)/offline_scale.py --dir $(TARGET) $(BENCH_FLAGS)

bench-folders: $(STAMPS)/venv ## Measure commits, uploads, takeovers and memory with `run --files`
	cargo build $(CARGO_FLAGS) --release -p quorumlite-cli -p quorumlite-extension
	$(BIN)/python $(BENCHMARKS)/folders.py $(TARGET)/release/quorumlite --dir $(TARGET) $(BENCH_FLAGS)

bench-large-file: python-release ## Measure how a file of 3 GB reaches three machines and a replacement
	PYTHONPATH=tests/conformance $(BIN)/python $(BENCHMARKS)/large_file.py --dir $(TARGET) $(BENCH_FLAGS)

bench-tenants: python-release ## Compare a read among 100 tenants with one among 30
	$(BIN)/python $(BENCHMARKS)/tenants.py $(BENCH_FLAGS)

bench-orm: python-bench-tools ## Compare the ORMs' CPU time with that on sqlite3
	$(BIN)/python $(BENCHMARKS)/orm.py --dir $(TARGET) $(BENCH_FLAGS)

bench-transactions: python-bench-tools $(TARGET)/slow_disk.so ## Compare transactions with sqlite3 and PostgreSQL
	$(BIN)/python $(BENCHMARKS)/transactions --dir $(TARGET) --slow-disk $(TARGET)/slow_disk.so $(BENCH_FLAGS)

bench-network: python-bench-tools ## Measure web requests across a network, and draw the README's chart
	$(BIN)/python $(BENCHMARKS)/transactions/network.py --json $(BENCHMARKS)/network.json $(BENCH_FLAGS)
	$(PYTHON) $(BENCHMARKS)/readme_chart.py $(BENCHMARKS)/network.json >docs/images/network.svg

bench-pages: python-bench-tools ## Compare quorumlite run with sqlite3 and PostgreSQL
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
