# Releases (docs/releasing.md). Included by the top-level Makefile.

PACKAGING := $(TARGET)/packaging/venv
PACKAGE_FLAGS = $(if $(TARGETS),--targets $(TARGETS)) $(if $(KINDS),--kinds $(KINDS)) $(if $(JOBS),--jobs $(JOBS)) \
	$(if $(MOBILE),--mobile $(abspath $(MOBILE)))

$(PACKAGING)/stamp: tools/packaging/requirements.txt
	$(PYTHON) -m venv $(PACKAGING)
	$(DOWNLOAD) $(PACKAGING)/bin/python -m pip install --quiet --requirement $<
	touch $@

# Several of its stages need this, and two may run at the same time.
test-full: $(PACKAGING)/stamp

packages: $(PACKAGING)/stamp $(STAMPS)/node-tools $(TOOLS)/cargo-deb ## Build the packages into dist/ (TARGETS, KINDS, JOBS, MOBILE)
	$(PACKAGING)/bin/python tools/packaging/build.py $(PACKAGE_FLAGS)

release-version: ## Copy the version in Cargo.toml to every file that repeats it
	$(PYTHON) tools/packaging/release_check.py --write

# Needs the NDK, in ANDROID_NDK_HOME.
android-package: $(PACKAGING)/stamp kotlin-build ## Build the Android library
	$(PACKAGING)/bin/python tools/packaging/android_package.py

# ---- Publishing

PUBLISHING := $(TARGET)/packaging/publishing
PUBLISH = $(PUBLISHING)/bin/python tools/packaging/publish.py $(if $(REGISTRIES),--registries $(REGISTRIES))

$(PUBLISHING)/stamp: tools/packaging/publish-requirements.txt
	$(PYTHON) -m venv $(@D)
	$(DOWNLOAD) $(@D)/bin/python -m pip install --quiet --disable-pip-version-check --requirement $<
	touch $@

$(PUBLISHING)/local-registries: $(PUBLISHING)/stamp
	$(DOWNLOAD) $(@D)/bin/python -m pip install --quiet --disable-pip-version-check pypiserver==2.4.3 'pytest>=9.2'
	$(if $(HAVE_NODE),$(DOWNLOAD) npm install --silent --ignore-scripts --prefix $(@D) verdaccio@6.10.4)
	touch $@

check-tools: $(PUBLISHING)/local-registries

publish-rehearsal: $(PUBLISHING)/local-registries ## Publish dist/ to registries on this machine
	$(PUBLISHING)/bin/twine check --strict dist/python/*
	QUORUMLITE_DIST=dist $(PUBLISHING)/bin/python -m pytest -ra tools/packaging/test_publish.py $(PYTEST_FLAGS)

publish-check: $(PUBLISHING)/stamp ## Compare dist/ with what the public registries have (REGISTRIES)
	$(PUBLISH) --check

publish: $(PUBLISHING)/stamp ## Publish dist/ to the public registries (REGISTRIES)
	$(PUBLISH)

# ---- rqlite's clients (docs/guides/moving-from-rqlite.md)

CLIENTS := $(TARGET)/rqlite-clients
CLIENT_SOURCES := tests/conformance/rqlite_clients

$(CLIENTS)/stamp: $(CLIENT_SOURCES)/requirements.txt
	$(PYTHON) -m venv $(@D)
	$(@D)/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --requirement $<
	touch $@

$(CLIENT_SOURCES)/node_modules: $(CLIENT_SOURCES)/package.json
	cd $(@D) && npm install --silent --ignore-scripts --no-package-lock
	touch $@

$(CLIENTS)/gorqlite: $(CLIENT_SOURCES)/client.go $(CLIENT_SOURCES)/go.mod
	cd $(CLIENT_SOURCES) && go build -buildvcs=false -o $@

# Needs Node.js and Go. PROGRAM names a quorumlite program to test instead of the debug build.
http-clients-test: $(CLIENTS)/stamp $(CLIENTS)/gorqlite $(CLIENT_SOURCES)/node_modules $(if $(PROGRAM),,rust-build) ## Run rqlite's client libraries against the HTTP API
	PYTHONPATH=tests/conformance $(CLIENTS)/bin/python $(CLIENT_SOURCES)/run.py \
		$(or $(PROGRAM),$(TARGET)/debug/quorumlite) $(CLIENTS) $(CLIENTS_FLAGS)

# ---- The container image (docs/guides/deployment.md#containers)

IMAGE := $(TARGET)/quorumlite-image.tar
IMAGE_TOOLS := $(TARGET)/packaging/image-tools

$(IMAGE_TOOLS)/stamp: tools/packaging/container/requirements.txt
	$(PYTHON) -m venv $(@D)
	$(@D)/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --requirement $<
	touch $@

# Needs buildah. PROGRAM names a static quorumlite program, with quorumlite.so beside it, to use instead of a release build.
image: $(PACKAGING)/stamp ## Build the container image
	$(PACKAGING)/bin/python tools/packaging/image.py $(IMAGE) $(PROGRAM)

# ---- Checks

package-check-targets: $(PACKAGING)/stamp ## Type-check the code for other platforms, much sooner than make packages would (TARGETS)
	for target in $(or $(TARGETS),x86_64-pc-windows-gnu aarch64-apple-darwin aarch64-unknown-linux-musl); do \
		env -u PYO3_PYTHON PYO3_NO_PYTHON=1 PATH="$(PACKAGING)/bin:$$PATH" tools/packaging/cargo_for_targets.py check --locked \
			--workspace --exclude quorumlite-sim --target-dir $(TARGET)/targets --target $$target || exit; done

package-check-reproducible: $(PACKAGING)/stamp $(TOOLS)/cargo-deb ## Build the packages again in another folder and compare the bytes
	tools/packaging/reproduce.sh $(PACKAGING)/bin/python dist $(PACKAGE_FLAGS)

package-check-install: $(PACKAGING)/stamp ## Install the packages as a new user would and follow the tutorials (CASES)
	$(PACKAGING)/bin/python tools/packaging/install_check.py $(if $(CASES),--cases $(CASES))

package-check-host: ## Install the packages for this machine and form clusters, without root (LANGUAGES)
	$(PYTHON) tools/packaging/host_check.py $(if $(LANGUAGES),--languages $(LANGUAGES))

package-check-release: ## Check that the documents, packages and versions agree
	$(PYTHON) tools/packaging/release_check.py --dist dist

# Needs neither the NDK nor Xcode. PARTS chooses among arm64-v8a, x86_64, ios and classes.
package-check-mobile: $(PACKAGING)/stamp kotlin-build ## Check the mobile packages (PARTS)
	$(PACKAGING)/bin/python tools/packaging/mobile_check.py $(if $(PARTS),--parts $(PARTS))

example-test-android: kotlin-build ## Run the Android example's data layer on the JVM
	$(PYTHON) tools/packaging/android_example.py

# Needs Maven and QEMU. PROGRAM names a quorumlite program for the servers instead of the debug build.
android-test: $(PACKAGING)/stamp $(if $(PROGRAM),,rust-build) ## Run the Android library on Android's C library, under QEMU
	PYTHONPATH=tools/packaging:tests/conformance $(PACKAGING)/bin/python tests/android/run.py \
		$(or $(PROGRAM),$(TARGET)/debug/quorumlite)

# Needs root, iproute2 and procps.
package-check-image: image $(IMAGE_TOOLS)/stamp ## Run the container image and validate its manifests
	$(IMAGE_TOOLS)/bin/check-jsonschema --builtin-schema compose-spec tools/packaging/container/compose.yaml
	$(IMAGE_TOOLS)/bin/kubernetes-validate --strict tools/packaging/container/kubernetes.yaml
	PYTHONPATH=tests/conformance unshare --net --pid --kill-child --mount-proc \
		$(IMAGE_TOOLS)/bin/python tools/packaging/image_check.py $(IMAGE)
