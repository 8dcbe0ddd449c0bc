# The web console (docs/guides/monitoring.md). Its build is committed, so only these targets and `lint` need Node.js.

$(CONSOLE_TOOLS): $(CONSOLE)/package-lock.json
	cd $(CONSOLE) && $(DOWNLOAD) npm ci --silent --ignore-scripts

console: $(CONSOLE_TOOLS) ## Rebuild the web console
	cd $(CONSOLE) && npm run --silent format && npm run --silent build

# Needs `chromium` and LibreOffice's `soffice` on PATH.
console-test: $(CONSOLE_TOOLS) rust-build ## Test the web console in Chromium
	cd $(CONSOLE) && CARGO_TARGET_DIR=$(TARGET) npm test --silent
