# The documentation site. Included by the top-level Makefile.

# The site includes the API references in $(TARGET)/api.
docs: $(STAMPS)/venv $(if $(HAVE_NODE),$(STAMPS)/node-tools) $(TOOLS)/mdbook $(TOOLS)/mdbook-mermaid ## Build the documentation site into target/site
	$(PYTHON) docs/site/links.py
	$(PIP) 'pdoc>=16,<17'
	$(BIN)/python docs/site/python_api.py $(TARGET)/api/python
	$(if $(HAVE_NODE),cd bindings-node && npx --no -- typedoc --out $(TARGET)/api/typescript)
	$(PYTHON) docs/site/build.py $(TARGET)
