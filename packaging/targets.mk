# Releases (docs/platforms.md). Included by the top-level Makefile.

PACKAGING := $(TARGET)/packaging/venv
PACKAGE_FLAGS = $(if $(TARGETS),--targets $(TARGETS)) $(if $(KINDS),--kinds $(KINDS)) $(if $(JOBS),--jobs $(JOBS))

$(PACKAGING)/stamp: packaging/requirements.txt
	$(PYTHON) -m venv $(PACKAGING)
	$(PACKAGING)/bin/python -m pip install --quiet --requirement $<
	touch $@

# Builds the packages for all platforms into dist/.
packages: $(PACKAGING)/stamp $(STAMPS)/node-tools
	$(PACKAGING)/bin/python packaging/build.py $(PACKAGE_FLAGS)

# Builds them again in another folder and compares the bytes.
check-reproducible: $(PACKAGING)/stamp
	packaging/reproduce.sh $(PACKAGING)/bin/python dist $(PACKAGE_FLAGS)

# Installs them in minimal systems without a compiler and follows the getting-started pages.
install-test: $(PACKAGING)/stamp
	$(PACKAGING)/bin/python packaging/install_check.py $(if $(CASES),--cases $(CASES))

# Runs the core's tests under wine, where the standalone SQL logic tests would take over half an hour.
TESTS ?= --lib --test sql --test cluster --test storage -- --skip sql_logic::standalone
test-windows:
	$(PYTHON) packaging/cargo_for_targets.py test --locked --no-fail-fast --profile dist-quick \
		--target x86_64-pc-windows-gnu -p quorumlite $(foreach c,base log transport sqlite cluster,-p quorumlite-$(c)) $(TESTS)

# Fails if the documents, packages and versions disagree.
release-check:
	$(PYTHON) packaging/release_check.py --dist dist

# Copies the version in Cargo.toml to every file that repeats it.
release-version:
	$(PYTHON) packaging/release_check.py --write
