# Builds the packages of a release (docs/reference/platforms.md), and leaves them as artifacts. It publishes nothing.
#
# It also builds and tests natively on macOS, Windows, ARM and Alpine, and calls mobile.yml for the
# mobile packages. Set the variable MAVEN_SETTINGS to a
# settings.xml that provides AndroidX (docs/testing.md).
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  # Reproducible builds need this exact compiler.
  RUST: "1.95.0"
  MACOSX_DEPLOYMENT_TARGET: "11.0"

jobs:
  everything-from-linux:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: |
            3.14t
            3.13
      - uses: actions/setup-node@v5
        with: { node-version: 22 }
      - uses: mamba-org/setup-micromamba@v2
      - run: rustup toolchain install "$RUST" --profile minimal --component rust-src && rustup default "$RUST"
      - run: |
          sudo apt-get update
          sudo apt-get install -y debian-archive-keyring gcc-mingw-w64-x86-64 maven mmdebstrap qemu-user-static wine
      - run: mkdir -p ~/.m2 && printenv MAVEN_SETTINGS >~/.m2/settings.xml
        env:
          MAVEN_SETTINGS: ${{ vars.MAVEN_SETTINGS }}
      - run: make packages
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" make package-check-install
      - if: github.ref_type == 'tag'
        run: make package-check-release
      - uses: actions/upload-artifact@v4
        with: { name: dist, path: dist }

  native:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { os: macos-15, target: aarch64-apple-darwin }
          - { os: macos-15-intel, target: x86_64-apple-darwin }
          - { os: windows-2025, target: x86_64-pc-windows-msvc }
          - { os: ubuntu-24.04-arm, target: aarch64-unknown-linux-gnu }
    runs-on: ${{ matrix.os }}
    steps:
      - run: git config --global core.symlinks true && git config --global core.autocrlf false
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with: { python-version: "3.13" }
      - uses: actions/setup-node@v5
        with: { node-version: 22 }
      - run: rustup toolchain install "$RUST" --profile minimal && rustup default "$RUST"
      - run: cargo test --locked -p quorumlite --package=quorumlite-{base,log,transport,pages,vfs,changes,sqlite,system,archive,consensus,cluster} --lib --test sql --test cluster --test storage -- --include-ignored
      - run: python -m pip wheel ./bindings-python --wheel-dir out
        env:
          MATURIN_PEP517_ARGS: --locked --profile dist --target ${{ matrix.target }}
      - run: |
          python -m pip install pytest out/*.whl
          python -m pytest bindings-python/tests/test_conformance.py
      - name: The napi addon, and the library of Kotlin and Swift
        run: |
          (cd bindings-node && npm ci --ignore-scripts && npm run build && node --test test/conformance.test.mjs)
          cargo build --locked --profile dist --target ${{ matrix.target }} -p quorumlite-node -p quorumlite-uniffi
          mkdir out/${{ matrix.target }}
          find target/${{ matrix.target }}/dist -maxdepth 1 \( -name '*.so' -o -name '*.dylib' -o -name '*.dll' \) \
            -exec cp {} out/${{ matrix.target }} \;
      - uses: actions/upload-artifact@v4
        with: { name: "${{ matrix.target }}", path: out }

  # In the containers of manylinux and Alpine, with and without a GIL.
  cibuildwheel:
    strategy:
      matrix:
        os: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.os }}
    steps:
      - uses: actions/checkout@v5
      - run: pipx run cibuildwheel==4.3.5 bindings-python --output-dir out
        env:
          CIBW_BUILD: cp310-* cp314t-*
          CIBW_ARCHS: native
          CIBW_BEFORE_ALL: curl -sSf https://sh.rustup.rs | sh -s -- -y --profile minimal --default-toolchain ${{ env.RUST }}
          CIBW_ENVIRONMENT: PATH=$HOME/.cargo/bin:$PATH MATURIN_PEP517_ARGS="--locked --profile dist"
          CIBW_TEST_REQUIRES: pytest tomli
          CIBW_TEST_COMMAND: pytest {project}/bindings-python/tests/test_conformance.py
      - uses: actions/upload-artifact@v4
        with: { name: "wheels-${{ matrix.os }}", path: out }

  mobile:
    uses: ./.github/workflows/mobile.yml

  swift:
    needs: [everything-from-linux, mobile]
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/download-artifact@v4
        with: { name: xcframework, path: QuorumliteFFIFFI.xcframework }
      - uses: actions/download-artifact@v4
        with: { name: dist, path: dist }
      - name: Add the XCFramework to the Swift package
        run: |
          mkdir out
          archive=$(basename dist/swift/*.tar.gz)
          tar -xzf "dist/swift/$archive"
          cp -R QuorumliteFFIFFI.xcframework quorumlite-swift
          tar -czf "out/$archive" quorumlite-swift
      - uses: actions/upload-artifact@v4
        with: { name: swift, path: out }
