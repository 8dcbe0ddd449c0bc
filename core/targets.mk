# Long test runs of the core (docs/testing.md). Included by the top-level Makefile.

SEEDS ?= 2000
FIRST ?= 0
SIM_PROFILE ?= sim
SIM = cargo run $(CARGO_FLAGS) --profile $(SIM_PROFILE) -p quorumlite-sim --

sim: ## Simulate a cluster under faults, once for each seed (SEEDS, FIRST)
	$(SIM) run --seeds $(SEEDS) --first $(FIRST) $(if $(TWICE),--twice) $(if $(BUG),--bug $(BUG))

sim-replay: ## Print the trace of one SEED; LOG=info adds the nodes' logs
	$(SIM) replay $(or $(SEED),$(error name a seed: make sim-replay SEED=7)) \
		$(if $(LOG),--log $(LOG)) $(if $(BUG),--bug $(BUG))

sim-bugs: ## Check that the simulation finds every injected bug
	$(SIM) bugs --seeds $(SEEDS) $(BUG)

fuzz-sql: ## Send generated and mutated SQL to a node (SECONDS)
	QUORUMLITE_FUZZ_SQL_SECONDS=$(or $(SECONDS),600) \
		cargo test $(CARGO_FLAGS) --profile fuzz -p quorumlite --test hostile_sql -- --nocapture

LONG_RUN = $(NEXTEST) --profile long --ignore-default-filter --no-capture

failover-test: rust-build cargo-nextest ## Measure how long calls wait when the leader is killed, closed or suspended
	QUORUMLITE_FAILOVERS=$(or $(FAILOVERS),20) $(LONG_RUN) --test availability failover::

slow-member-test: rust-build cargo-nextest ## Measure commits while a member's disk is slow or hangs (needs root)
	QUORUMLITE_SLOW_MEMBER_SECONDS=$(or $(SECONDS),10) $(LONG_RUN) --test availability slow_members::

connection-flood-test: rust-build cargo-nextest ## Measure writes while 2,000 unauthenticated connections are open
	QUORUMLITE_FLOOD_SECONDS=$(or $(SECONDS),60) $(LONG_RUN) --test availability unauthenticated::

# Rolling upgrades from revision REV and back, in every order. REV is built with this revision's test.
REV ?= HEAD~1
OLD := $(TARGET)/upgrade
upgrade-test: rust-build cargo-nextest ## Test rolling upgrades from the revision REV and back
	rm -rf $(OLD)/tree && mkdir -p $(OLD)/tree
	git archive '$(REV)' | tar -xm -C $(OLD)/tree
	cp core/tests/upgrade.rs $(OLD)/tree/core/tests/
	cd $(OLD)/tree && cargo test $(CARGO_FLAGS) --target-dir $(OLD)/target -p quorumlite --test upgrade \
		--no-run --message-format json-render-diagnostics >$(OLD)/built
	QUORUMLITE_OTHER_BUILD=$$(sed -n 's/.*"executable":"\([^"]*\)".*/\1/p' $(OLD)/built) $(LONG_RUN) --test upgrade

# The same between two versions of SQLite, on Linux.
sqlite-upgrade-test: rust-build cargo-nextest ## Test a cluster whose members have different versions of SQLite
	core/tests/link-older-sqlite.sh $(TARGET)/older-sqlite env $(BUILD)
	QUORUMLITE_OTHER_SQLITE=1 QUORUMLITE_OTHER_BUILD=$(TARGET)/older-sqlite/upgrade $(LONG_RUN) --test upgrade

# The log's and the system database's tests under valgrind, and some of the log's under Miri.
VALGRIND := valgrind --quiet --leak-check=full --show-leak-kinds=definite \
	--errors-for-leak-kinds=definite --error-exitcode=9 --fair-sched=yes --num-callers=25
VALGRIND_TEST = cargo test $(CARGO_FLAGS) --config 'target."cfg(unix)".runner="$(VALGRIND)"' --lib
MIRI_TESTS ?= recovery::a_frame recovery::a_newer durability::a_failed durability::callbacks \
	basics::a_new basics::appends basics::truncation
memory-check: ## Run the log's and the system database's tests under Valgrind, and some under Miri
	PROPTEST_CASES=20 $(VALGRIND_TEST) -p quorumlite-log -- --test-threads=2
	PROPTEST_CASES=2 $(VALGRIND_TEST) -p quorumlite-system -- --test-threads=2
	if cargo +nightly miri --version >/dev/null 2>&1; then \
		MIRIFLAGS='-Zmiri-disable-isolation -Zmiri-permissive-provenance' \
		cargo +nightly miri test $(CARGO_FLAGS) -p quorumlite-log --lib -- $(MIRI_TESTS); \
	else echo "NOT TESTED: Miri (rustup toolchain install nightly --component miri,rust-src)"; fi
