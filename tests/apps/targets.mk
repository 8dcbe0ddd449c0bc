# Real applications on Quorumlite (tests/apps/README.md). Included by the top-level Makefile.

$(STAMPS)/apps-tools: $(STAMPS)/venv
	$(PIP) uv
	@touch $@

# APPS_TOOL names a built tool, with the extension beside it. Without it, both are built with optimization.
apps: $(STAMPS)/apps-tools ## Run whole applications on SQLite and on Quorumlite, and kill the active machine (APPS)
	$(if $(APPS_TOOL),,cargo build $(CARGO_FLAGS) --release -p quorumlite-cli -p quorumlite-extension)
	PATH="$$PATH:$(BIN)" PYTHONPATH=tests/apps:tests/benchmarks $(BIN)/python -m services $(APPS) \
		--tool $(or $(APPS_TOOL),$(TARGET)/release/quorumlite) --table docs/reference/applications.md $(APPS_FLAGS)

SOAK := $(TARGET)/soak

# Tests the wheel from `make packages`, or WHEEL (tests/apps/soak/README.md).
soak: $(TOOLS)/weed ## Run a Django cluster and a standby application under load and faults for an hour (WHEEL, SOAK_FLAGS)
	rm -rf $(SOAK)
	$(PYTHON) -m venv $(SOAK)/venv
	$(SOAK)/venv/bin/pip install --quiet --no-index $(or $(WHEEL),--only-binary :all: --find-links dist/python quorumlite)
	$(SOAK)/venv/bin/pip install --quiet --disable-pip-version-check --requirement tests/apps/soak/requirements.txt
	$(CC) -std=gnu23 -O2 -Wall -Wextra -shared -fPIC -o $(SOAK)/hung_disk.so tests/apps/soak/hung_disk.c
	cd $(SOAK) && MALLOC_ARENA_MAX=1 MALLOC_MMAP_THRESHOLD_=131072 no_proxy='*' NO_PROXY='*' \
		PYTHONPATH=$(CURDIR)/tests/apps:$(CURDIR)/bindings-python/tests \
		unshare --map-root-user --net --pid --kill-child --mount-proc $(SOAK)/venv/bin/python -m soak $(SOAK_FLAGS)

DEPLOYMENT := $(TARGET)/deployment
# The Python that Home Assistant supports. The tool and the test have an environment of their own.
DEPLOYMENT_PYTHON ?= python3.14

$(DEPLOYMENT)/venv/installed: tests/apps/deployment/requirements.txt
	$(DEPLOYMENT_PYTHON) -m venv --clear $(@D)
	$(@D)/bin/pip install --quiet --disable-pip-version-check --requirement $<
	@touch $@

# Tests the wheel from `make python-build`, or WHEEL (docs/testing.md).
deployment-test: $(DEPLOYMENT)/venv/installed ## Run Home Assistant on three machines through 30 faults (WHEEL, DEPLOYMENT_FLAGS)
	$(PYTHON) -m venv --clear $(DEPLOYMENT)/tool
	$(DEPLOYMENT)/tool/bin/pip install --quiet --no-index $(or $(WHEEL),.venv/wheels/*.whl)
	rm -rf $(DEPLOYMENT)/run && mkdir $(DEPLOYMENT)/run
	cd $(DEPLOYMENT)/run && PATH="$$PATH:/usr/sbin" PYTHONPATH=$(CURDIR)/tests/apps:$(CURDIR)/bindings-python/tests \
		unshare --map-root-user --net --pid --kill-child --mount-proc $(DEPLOYMENT)/tool/bin/python -m deployment \
		$(DEPLOYMENT)/venv $(DEPLOYMENT_FLAGS)
