# The tests of `quorumlite run`, with real processes and drivers. They use the command of the Python package.

TOOL_PYTEST = cd core/tool/tests && $(BIN)/python -m pytest $(PYTEST_FLAGS)

tool-test: python-build ## Test `quorumlite run` (PYTEST_FLAGS='-k probe')
	$(TOOL_PYTEST) -m 'not release and not slow'

tool-test-release: python-release $(TOOLS)/consul $(TOOLS)/etcd ## Run all tests of `run` on an optimized build
	export QUORUMLITE_DIFFERENTIAL_SEEDS=30; $(TOOL_PYTEST)

discovery-test: python-build $(TOOLS)/consul $(TOOLS)/etcd ## Form clusters through dnsmasq (as root), Consul and etcd
	$(TOOL_PYTEST) test_discovery.py

files-test: python-build ## Mix commits, file operations and faults under `run` (QUORUMLITE_FILE_STEPS=2000, QUORUMLITE_FILE_SEED=1)
	export QUORUMLITE_FILE_STEPS=$(or $(QUORUMLITE_FILE_STEPS),2000); $(TOOL_PYTEST) --capture=no test_run_model.py

folders-test: python-build ## Mix ordinary files, commits, kills and power cuts under `run --files` (QUORUMLITE_FOLDER_FAULTS=200, QUORUMLITE_FOLDER_SEED=1)
	export QUORUMLITE_FOLDER_FAULTS=$(or $(QUORUMLITE_FOLDER_FAULTS),200); $(TOOL_PYTEST) --capture=no test_run_folders_model.py

# Root reaches its files in another way if other users can change their paths (core/engine/base/src/host/exposed.rs).
# It then refuses to roll a hot journal back, which one test expects.
root-test: python-build ## Run the tests of `run` in a folder that other users can change, as root
	if [ $$(id -u) != 0 ]; then echo "SKIPPED: make root-test (needs root)" | tee -a $${QUORUMLITE_SKIP_LOG:-/dev/null}; exit; fi; \
	folder=$$(mktemp -d) && trap 'rm -rf $$folder' EXIT && chmod 777 $$folder && \
	$(TOOL_PYTEST) --basetemp $$folder/tests -m 'not release' -k 'not unfinished_transaction_of_a_new_file' test_run*.py

vfs-memory-test: python-build ## Run the differential test of the VFS under Valgrind (QUORUMLITE_DIFFERENTIAL_SEEDS=15)
	export QUORUMLITE_VALGRIND=1; $(TOOL_PYTEST) test_pages_differential.py
