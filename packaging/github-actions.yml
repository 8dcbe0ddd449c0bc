# To use GitHub's runners, copy this to .github/workflows/packages.yml. It runs the builds of `make
# packages`, and builds and tests natively on macOS, Windows, ARM and Alpine. It passes actionlint
# but has never run. It publishes nothing.
name: packages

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
  # All processors must round alike (COMPAT.md, "rounding"). Microsoft's compiler does not contract.
  CFLAGS_aarch64_apple_darwin: -ffp-contract=off
  CFLAGS_aarch64_unknown_linux_gnu: -ffp-contract=off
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
      - run: make packages
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" make install-test
      - if: github.ref_type == 'tag'
        run: make release-check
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
      - run: cargo test --locked -p quorumlite --package=quorumlite-{base,log,transport,sqlite,cluster} --lib --test sql --test cluster --test storage
      - uses: PyO3/maturin-action@v1
        with:
          working-directory: bindings-python
          rust-toolchain: ${{ env.RUST }}
          target: ${{ matrix.target }}
          manylinux: "2014"
          args: --locked --profile dist --out ../out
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
      - if: matrix.target == 'aarch64-apple-darwin'
        run: |
          bindings-uniffi/swift/xcframework.sh --locked
          cp -R bindings-uniffi/swift/QuorumliteFFIFFI.xcframework out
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
