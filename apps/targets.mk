# Real applications on Quorumlite (apps/README.md). Included by the top-level Makefile.

$(STAMPS)/apps-tools: $(STAMPS)/wheel-tools
	$(PIP) uv
	@touch $@

# APPS_LIBRARIES names a folder with the native libraries. Without it, they are built with optimization.
apps: $(STAMPS)/apps-tools $(if $(HAVE_NODE),$(STAMPS)/node) ## Run real applications on SQLite and on Quorumlite (APPS)
	$(if $(APPS_LIBRARIES),,cargo build $(CARGO_FLAGS) --release -p quorumlite-python -p quorumlite-node)
	PATH="$$PATH:$(BIN)" $(BIN)/python apps/run.py --libraries $(or $(APPS_LIBRARIES),$(TARGET)/release) \
		--table docs/applications.md $(APPS_FLAGS) $(APPS)
