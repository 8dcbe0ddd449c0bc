# Long test runs of the core (docs/testing.md). Included by the top-level Makefile.

SEEDS ?= 2000
FIRST ?= 0
SIM_PROFILE ?= sim
SIM = cargo run $(CARGO_FLAGS) --profile $(SIM_PROFILE) -p quorumlite-sim --

sim: ## Simulate a cluster under faults, once for each seed (SEEDS, FIRST), or print the trace of one SEED (LOG=info)
ifdef SEED
	$(SIM) replay $(SEED) $(if $(LOG),--log $(LOG)) $(if $(BUG),--bug $(BUG))
else
	$(SIM) run --seeds $(SEEDS) --first $(FIRST) $(if $(TWICE),--twice) $(if $(BUG),--bug $(BUG))
endif

sim-bugs: ## Check that 200 seeds pass and reach rare events, and that the simulation finds every injected bug
	$(if $(BUG),,cargo test $(CARGO_FLAGS) --profile $(SIM_PROFILE) -p quorumlite-sim --test seeds -- --ignored two_hundred_seeds)
	$(SIM) bugs --seeds $(SEEDS) $(BUG)

LONG_RUN = $(NEXTEST) --profile long --run-ignored all --no-capture
LONG_RUN_NEEDS := rust-build $(TOOLS)/cargo-nextest

REV ?= HEAD~1
OLD := $(TARGET)/upgrade

VALGRIND := valgrind --quiet --leak-check=full --show-leak-kinds=definite \
	--errors-for-leak-kinds=definite --error-exitcode=9 --fair-sched=yes --num-callers=25
VALGRIND_TEST = cargo test $(CARGO_FLAGS) --config 'target."cfg(unix)".runner="$(VALGRIND)"' --lib
MIRI_TESTS ?= recovery::a_frame recovery::a_newer durability::a_failed durability::callbacks \
	basics::a_new basics::appends basics::truncation

# Under Wine, the standalone SQL logic tests would take over half an hour.
TESTS ?= --lib --test sql --test cluster --test storage -- --include-ignored --skip sql_logic::standalone

long-test-failover: $(LONG_RUN_NEEDS) ## Kill, close and suspend the leader, and time the calls (FAILOVERS)
	QUORUMLITE_FAILOVERS=$(or $(FAILOVERS),20) $(LONG_RUN) --test availability failover::

long-test-slow-member: $(LONG_RUN_NEEDS) ## Measure the rate of writes while a member is slow or hangs (SECONDS)
	QUORUMLITE_SLOW_MEMBER_SECONDS=$(or $(SECONDS),10) $(LONG_RUN) --test availability slow_members::

long-test-connection-flood: $(LONG_RUN_NEEDS) ## Write during a flood of unauthenticated connections (SECONDS)
	QUORUMLITE_FLOOD_SECONDS=$(or $(SECONDS),60) $(LONG_RUN) --test availability unauthenticated::

# REV is built with this revision's test, which tries every order.
long-test-upgrade: $(LONG_RUN_NEEDS) ## Upgrade a running cluster from revision REV and back
	rm -rf $(OLD)/tree && mkdir -p $(OLD)/tree
	git archive '$(REV)' | tar -xm -C $(OLD)/tree
	cp core/tests/upgrade.rs $(OLD)/tree/core/tests/
	cd $(OLD)/tree && cargo test $(CARGO_FLAGS) --target-dir $(OLD)/target -p quorumlite --test upgrade \
		--no-run --message-format json-render-diagnostics >$(OLD)/built
	QUORUMLITE_OTHER_BUILD=$$(sed -n 's/.*"executable":"\([^"]*\)".*/\1/p' $(OLD)/built) $(LONG_RUN) --test upgrade

long-test-sqlite-upgrade: $(LONG_RUN_NEEDS) ## Run a cluster whose members have different versions of SQLite
	core/tests/link-older-sqlite.sh $(TARGET)/older-sqlite env $(BUILD)
	QUORUMLITE_OTHER_SQLITE=1 QUORUMLITE_OTHER_BUILD=$(TARGET)/older-sqlite/upgrade $(LONG_RUN) --test upgrade

long-test-fuzz-sql: ## Run generated statements (SECONDS)
	QUORUMLITE_FUZZ_SQL_SECONDS=$(or $(SECONDS),600) \
		cargo test $(CARGO_FLAGS) --profile fuzz -p quorumlite --test hostile_sql -- --nocapture

long-test-memory: ## Run the log's and the system database's tests under Valgrind and Miri
	PROPTEST_CASES=20 $(VALGRIND_TEST) -p quorumlite-log -- --test-threads=2
	PROPTEST_CASES=2 $(VALGRIND_TEST) -p quorumlite-system -- --test-threads=2
	if cargo +nightly miri --version >/dev/null 2>&1; then \
		MIRIFLAGS='-Zmiri-disable-isolation -Zmiri-permissive-provenance' \
		cargo +nightly miri test $(CARGO_FLAGS) -p quorumlite-log --lib -- $(MIRI_TESTS); \
	else echo "NOT TESTED: Miri (rustup toolchain install nightly --component miri,rust-src)"; fi

long-test-windows: ## Run the core's tests under Wine (TESTS)
	$(PYTHON) tools/packaging/cargo_for_targets.py test --locked --no-fail-fast --profile dist-quick \
		--target x86_64-pc-windows-gnu -p quorumlite $(foreach c,base log transport pages vfs changes sqlite system archive consensus cluster,-p quorumlite-$(c)) $(TESTS)
