# The documentation site. Included by the top-level Makefile.

docs: docs-links mdbook mdbook-mermaid ## Build the documentation site into target/site
	$(PYTHON) docs/site/build.py $(TARGET)

docs-links: ## Check links, anchors and the navigation
	$(PYTHON) docs/site/links.py
