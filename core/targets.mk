# Long test runs of the core (docs/testing.md). Included by the top-level Makefile.

SEEDS ?= 2000
FIRST ?= 0
SIM_PROFILE ?= sim
SIM = cargo run $(CARGO_FLAGS) --profile $(SIM_PROFILE) -p quorumlite-sim --

# Simulates a cluster under faults, once for each seed.
sim:
	$(SIM) run --seeds $(SEEDS) --first $(FIRST) $(if $(TWICE),--twice) $(if $(BUG),--bug $(BUG))

# Prints the trace of one seed; LOG=info adds the nodes' logs.
sim-replay:
	$(SIM) replay $(or $(SEED),$(error name a seed: make sim-replay SEED=7)) \
		$(if $(LOG),--log $(LOG)) $(if $(BUG),--bug $(BUG))

# Fails unless the simulation finds every injected bug.
sim-bugs:
	$(SIM) bugs --seeds $(SEEDS) $(BUG)

# Compares replicas while they apply generated statements.
fuzz-determinism:
	QUORUMLITE_FUZZ_SECONDS=$(or $(SECONDS),3600) QUORUMLITE_FUZZ_STATEMENTS=$(or $(STATEMENTS),100000) \
		cargo test $(CARGO_FLAGS) --profile fuzz -p quorumlite --test determinism -- --nocapture --skip slow::

# Sends generated and mutated SQL to a node.
fuzz-sql:
	QUORUMLITE_FUZZ_SQL_SECONDS=$(or $(SECONDS),600) \
		cargo test $(CARGO_FLAGS) --profile fuzz -p quorumlite --test hostile_sql -- --nocapture

LONG_RUN = $(NEXTEST) --profile long --ignore-default-filter --no-capture

# Measures how long calls wait when the leader is killed, closed or suspended.
failover-test: rust-build cargo-nextest
	QUORUMLITE_FAILOVERS=$(or $(FAILOVERS),20) $(LONG_RUN) --test availability failover::

# Measures writes while 2,000 unauthenticated connections are held open.
connection-flood-test: rust-build cargo-nextest
	QUORUMLITE_FLOOD_SECONDS=$(or $(SECONDS),60) $(LONG_RUN) --test availability unauthenticated::

# Rolling upgrades from revision REV and back, in every order. REV is built with this revision's test.
REV ?= HEAD~1
OLD := $(TARGET)/upgrade
upgrade-test: rust-build cargo-nextest
	rm -rf $(OLD)/tree && mkdir -p $(OLD)/tree
	git archive '$(REV)' | tar -xm -C $(OLD)/tree
	cp core/tests/upgrade.rs $(OLD)/tree/core/tests/
	cd $(OLD)/tree && cargo test $(CARGO_FLAGS) --target-dir $(OLD)/target -p quorumlite --test upgrade \
		--no-run --message-format json-render-diagnostics >$(OLD)/built
	QUORUMLITE_OTHER_BUILD=$$(sed -n 's/.*"executable":"\([^"]*\)".*/\1/p' $(OLD)/built) $(LONG_RUN) --test upgrade

# The same between two versions of SQLite, on Linux.
sqlite-upgrade-test: rust-build cargo-nextest
	core/tests/link-older-sqlite.sh $(TARGET)/older-sqlite env $(BUILD)
	QUORUMLITE_OTHER_SQLITE=1 QUORUMLITE_OTHER_BUILD=$(TARGET)/older-sqlite/upgrade $(LONG_RUN) --test upgrade

# The log's and SQLite's tests under valgrind, and some of the log's under Miri.
VALGRIND := valgrind --quiet --leak-check=full --show-leak-kinds=definite \
	--errors-for-leak-kinds=definite --error-exitcode=9 --fair-sched=yes --num-callers=25
VALGRIND_TEST = cargo test $(CARGO_FLAGS) --config 'target."cfg(unix)".runner="$(VALGRIND)"' --lib
MIRI_TESTS ?= recovery::a_frame recovery::a_newer durability::a_failed durability::callbacks \
	basics::a_new basics::appends basics::truncation
memory-check:
	PROPTEST_CASES=20 $(VALGRIND_TEST) -p quorumlite-log -- --test-threads=2
	PROPTEST_CASES=2 $(VALGRIND_TEST) -p quorumlite-sqlite -- --test-threads=2 --skip endless
	if cargo +nightly miri --version >/dev/null 2>&1; then \
		MIRIFLAGS='-Zmiri-disable-isolation -Zmiri-permissive-provenance' \
		cargo +nightly miri test $(CARGO_FLAGS) -p quorumlite-log --lib -- $(MIRI_TESTS); \
	else echo "NOT TESTED: Miri (rustup toolchain install nightly --component miri,rust-src)"; fi
