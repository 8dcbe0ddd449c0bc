# The documentation site. Included by the top-level Makefile.

docs: docs-links python-doc $(call with,NODE,node-doc) mdbook mdbook-mermaid ## Build the documentation site into target/site
	$(PYTHON) docs/site/build.py $(TARGET)

docs-links: ## Check links, anchors and the navigation
	$(PYTHON) docs/site/links.py

# The API reference. The site includes whatever is in $(TARGET)/api.
python-doc: $(STAMPS)/venv
	$(PIP) 'pdoc>=16,<17'
	$(BIN)/python docs/site/python_api.py $(TARGET)/api/python

node-doc: $(STAMPS)/node-tools
	cd bindings-node && npx --no -- typedoc --out $(TARGET)/api/typescript

rust-doc: ## Build the Rust API reference into target/doc, and check its links
	RUSTDOCFLAGS='-D warnings' cargo doc $(CARGO_FLAGS) -p quorumlite --no-deps
