# Benchmarks (docs/performance.md). Included by the top-level Makefile.

BENCH_CARGO = $(CARGO_FLAGS) --target-dir $(TARGET) --manifest-path
BENCH := $(TARGET)/release/quorumlite-benchmarks
# BENCH_HIQLITE=no leaves out hiqlite, which takes minutes to compile.
HIQLITE := $(filter-out no,$(or $(BENCH_HIQLITE),yes))
MEGABYTES ?= 1024

# BENCH_DISK=slow adds SYNC_DELAY_US to every sync.
ifeq ($(BENCH_DISK),slow)
BENCH_SHIM := $(TARGET)/slow_disk.so
BENCH_ENV := LD_PRELOAD=$(BENCH_SHIM) SYNC_DELAY_US=$(or $(SYNC_DELAY_US),2000)
BENCH_RESULTS := tests/benchmarks/results-slow.json
else
BENCH_ENV := SYNC_DELAY_US=0
BENCH_RESULTS := tests/benchmarks/results.json
endif

$(TARGET)/slow_disk.so: tests/benchmarks/slow_disk.c
	mkdir -p $(@D)
	$(CC) -O2 -Wall -Wextra -shared -fPIC -o $@ $<

bench-build: $(BENCH_SHIM)
	cargo build --release $(BENCH_CARGO) tests/benchmarks/Cargo.toml

# Compares with SQLite and hiqlite, and with the programs that RQLITED and DQLITE_DEMO name. See BENCH_FLAGS=--help.
bench: bench-build ## Compare with SQLite, hiqlite, rqlite and dqlite (BENCH_FLAGS=--help)
	$(if $(HIQLITE),cargo build --release $(BENCH_CARGO) tests/benchmarks/hiqlite/Cargo.toml)
	$(BENCH_ENV) $(BENCH) --dir $(TARGET)/benchmarks --json $(BENCH_RESULTS) \
		$(if $(HIQLITE),--hiqlite $(TARGET)/release/hiqlite-subject) $(BENCH_FLAGS)
	$(PYTHON) tests/benchmarks/report.py targets $(BENCH_RESULTS)

bench-growth: bench-build ## Measure how cost grows with data, callers, rows and nodes
	$(BENCH_ENV) $(BENCH) growth --dir $(TARGET)/benchmarks --json tests/benchmarks/growth.json $(BENCH_FLAGS)
	$(PYTHON) tests/benchmarks/report.py tables tests/benchmarks/growth.json

bench-report: ## Write the results of make bench into docs/performance.md
	$(PYTHON) tests/benchmarks/report.py write docs tests/benchmarks/results.json $(sort $(wildcard tests/benchmarks/results-*.json))

# Measures feeds, webhooks and live queries. Compares with the programs that RQLITED and PREVIOUS name.
bench-changes: bench-build ## Measure feeds, webhooks and live queries
	$(BENCH_ENV) $(BENCH) changes --dir $(TARGET)/benchmarks $(if $(PREVIOUS),--previous $(PREVIOUS)) $(BENCH_FLAGS)

# Compares the HTTP API with RQLITED's. Needs wrk. PROGRAM names a quorumlite program instead of a release build.
bench-http: $(BENCH_SHIM) ## Compare the HTTP API with rqlite's
	$(if $(RQLITED),,$(error Set RQLITED to the path of rqlited))
	$(if $(PROGRAM),mkdir -p $(TARGET),cargo build $(CARGO_FLAGS) --release -p quorumlite-cli)
	$(BENCH_ENV) PYTHONPATH=tests/conformance $(PYTHON) tests/benchmarks/http_api.py --dir $(TARGET) \
		--quorumlite $(or $(PROGRAM),$(TARGET)/release/quorumlite) --rqlite $(RQLITED) $(BENCH_FLAGS)

# Compares the JDBC driver and Kotlin's API with sqlite-jdbc. LIBRARY names a libquorumlite_uniffi that is built already.
bench-jvm: drivers-build ## Compare the JDBC driver and the Kotlin API with sqlite-jdbc
	$(if $(LIBRARY),,cargo build $(CARGO_FLAGS) --release -p quorumlite-uniffi)
	cd tests/benchmarks/jvm && $(MVN) compile dependency:build-classpath -Dmdep.outputFile=target/class-path
	cd tests/benchmarks/jvm/target && rm -rf data && mkdir data && cd data && java -Xms256m -Xmx256m -XX:+AlwaysPreTouch \
		-Dquorumlite.library=$(abspath $(or $(LIBRARY),$(TARGET)/release/$(notdir $(call library,quorumlite_uniffi)))) \
		-cp "../classes:$(CURDIR)/bindings-uniffi/jdbc/target/classes:$$(cat ../class-path)" bench.Main $(BENCH_FLAGS)

# Compares Swift's API with the C API of the system's SQLite.
bench-swift: swift-build
	$(SWIFT_RUN) swift run -c release --package-path tests/benchmarks/swift-calls --scratch-path $(TARGET)/swift/benchmarks \
		Calls $(TARGET)/swift $(BENCH_FLAGS)

bench-python: python-release ## Compare Python calls with sqlite3 and aiosqlite
	$(PIP) aiosqlite
	$(BIN)/python tests/benchmarks/python_calls.py

bench-orm: python-release ## Compare the CPU time of ORM calls and a vector search with sqlite3's
	$(PIP) peewee sqlite-vec 'pysqlite3-binary; sys_platform == "linux" and platform_machine == "x86_64"'
	$(BIN)/python tests/benchmarks/orm.py --dir $(TARGET) $(BENCH_FLAGS)

bench-transactions: python-release $(TARGET)/slow_disk.so ## Compare transactions with sqlite3 and Debian's PostgreSQL
	$(PIP) psycopg2-binary
	$(BIN)/python tests/benchmarks/transactions --dir $(TARGET) --slow-disk $(TARGET)/slow_disk.so $(BENCH_FLAGS)

bench-pages: python-release ## Compare quorumlite run with sqlite3 and PostgreSQL
	$(PIP) psycopg2-binary
	$(BIN)/python tests/benchmarks/transactions/page_engine.py $(BENCH_FLAGS)

# The last commit that replicated statements.
OLD_ENGINE := $(TARGET)/old-engine
$(OLD_ENGINE)/site: | $(STAMPS)/venv
	rm -rf $(@D)/tree && mkdir -p $(@D)/tree
	git archive 181730f1 | tar -xm -C $(@D)/tree
	CARGO_TARGET_DIR=$(@D)/target $(PIP) --no-deps --target $@ $(@D)/tree/bindings-python

# OLD_BUILD and NEW_BUILD name folders from `pip install --target`. A build without one is compiled.
bench-engines: $(if $(NEW_BUILD),,python-release) $(if $(OLD_BUILD),,$(OLD_ENGINE)/site) ## Compare with the engine that replicated statements (BENCH_FLAGS=--help)
	$(PIP) django peewee sqlalchemy
	$(BIN)/python tests/benchmarks/engines.py --dir $(TARGET) --old $(or $(OLD_BUILD),$(OLD_ENGINE)/site) \
		$(if $(NEW_BUILD),--new $(NEW_BUILD)) $(BENCH_FLAGS)

# The README's chart shows the delay of 2 ms.
bench-network: python-release ## Compare web requests with sqlite3 and PostgreSQL across a network
	$(PIP) psycopg2-binary
	$(BIN)/python tests/benchmarks/transactions/network.py --json tests/benchmarks/network.json $(BENCH_FLAGS)
	$(PYTHON) tests/benchmarks/readme_chart.py tests/benchmarks/network.json >docs/images/network.svg

# Measures several processes on one node. Needs wrk and Debian's PostgreSQL. See BENCH_FLAGS=--help.
bench-processes: python-release
	$(PIP) psycopg2-binary django gunicorn
	$(BIN)/python tests/benchmarks/processes.py $(BENCH_FLAGS)

bench-backups: python-release
	$(BIN)/python tests/benchmarks/backups.py --megabytes $(MEGABYTES) --dir $(TARGET)

bench-load: python-release
	$(BIN)/python tests/benchmarks/loading.py --megabytes $(MEGABYTES) --dir $(TARGET)

bench-vacuum: python-release
	$(BIN)/python tests/benchmarks/vacuum.py --dir $(TARGET)

# Measures dial-out replicas and absent learners. Needs Linux and iproute2. See BENCH_FLAGS=--help.
bench-devices: python-release
	PYTHONPATH=bindings-python/tests unshare --map-root-user --net \
		$(BIN)/python tests/benchmarks/devices.py --dir $(TARGET) $(BENCH_FLAGS)

# WHEEL is measured, and compared with the wheel BASELINE if that is set.
bench-idle: WHEEL ?= dist/python/*abi3-manylinux*_$(shell uname -m).whl
bench-idle: $(STAMPS)/venv ## Report the idle memory and threads of the wheel in dist/
	$(BIN)/python tests/benchmarks/idle.py $(WHEEL) $(if $(BASELINE),--baseline $(BASELINE)) $(BENCH_FLAGS)

# The baseline is a release build without the optional Cargo features.
bench-idle-features: minimal-wheel ## Measure the idle cost of features that are switched off
	$(MAKE) bench-idle BASELINE='$(MINIMAL_WHEEL)/*.whl'

bench-restore: python-release
	$(BIN)/python tests/benchmarks/backups_lost.py

bench-node: node-release ## Compare Node.js calls with better-sqlite3
	cd tests/benchmarks/node && npm install --silent --no-package-lock --ignore-scripts
	$(NEWER_NODE) node tests/benchmarks/node/calls.mjs

bench-test:
	cargo test $(BENCH_CARGO) tests/benchmarks/Cargo.toml --workspace

bench-lint:
	cargo clippy $(BENCH_CARGO) tests/benchmarks/Cargo.toml --workspace --all-targets -- -D warnings
	cargo clippy $(BENCH_CARGO) tests/benchmarks/hiqlite/Cargo.toml -- -D warnings

# Compares instruction counts with instructions.json.
instructions: rust-build
	$(LINTED) $(BIN)/python tests/benchmarks/instructions.py check $(CARGO_FLAGS) --workspace

instructions-write: rust-build
	$(LINTED) $(BIN)/python tests/benchmarks/instructions.py write $(CARGO_FLAGS) --workspace
