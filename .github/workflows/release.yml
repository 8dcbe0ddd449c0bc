# Builds the packages once, tests those files, and publishes them (docs/releasing.md).
#
# Only a pushed tag publishes. A manual run is a rehearsal, which does everything else.
# The registries trust this file by its name, so renaming it stops publishing.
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
  # Reproducible builds need this exact compiler, and cargo must package the crates again byte for byte.
  RUST: "1.100.1"
  QUORUMLITE_URL: ${{ github.server_url }}/${{ github.repository }}
  PYTHONUTF8: "1"

jobs:
  # ---- Build

  version:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      - if: github.event_name == 'push'
        run: python tools/packaging/release_check.py --tag "$GITHUB_REF_NAME"

  mobile:
    needs: version
    uses: ./.github/workflows/mobile.yml

  packages:
    needs: mobile
    runs-on: ubuntu-24.04
    outputs:
      digest: ${{ steps.digest.outputs.digest }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: |
            3.15t
            3.15
      - uses: actions/setup-node@v5
        with: { node-version: 26 }
      - uses: actions/setup-java@v5
        with: { distribution: temurin, java-version: 25 }
      - uses: stCarolas/setup-maven@v5
        with: { maven-version: 3.10.3 }
      - uses: mamba-org/setup-micromamba@v2
      - run: rustup toolchain install "$RUST" --profile minimal --component rust-src && rustup default "$RUST"
      - run: sudo apt-get update && sudo apt-get install -y gcc-mingw-w64-x86-64
      - run: mkdir -p ~/.m2 && printenv MAVEN_SETTINGS >~/.m2/settings.xml
        env:
          MAVEN_SETTINGS: ${{ vars.MAVEN_SETTINGS }}
      - uses: actions/download-artifact@v4
        with: { pattern: "{android,xcframework}", path: target/mobile-artifacts }
      - run: make packages MOBILE=target/mobile-artifacts
        env:
          DEB_MAINTAINER: ${{ vars.DEB_MAINTAINER }}
      - if: github.event_name == 'push'
        run: make package-check-release
      - id: digest
        run: echo "digest=$(sha256sum dist/SHA256SUMS | cut -d ' ' -f 1)" | tee -a "$GITHUB_OUTPUT" "$GITHUB_STEP_SUMMARY"
      - uses: actions/upload-artifact@v4
        with: { name: dist, path: dist, include-hidden-files: true, compression-level: 0 }

  # ---- Test the sources

  ci:
    needs: version
    uses: ./.github/workflows/ci.yml

  rust:
    needs: version
    strategy:
      fail-fast: false
      matrix:
        os: [macos-15, macos-15-intel, windows-2025, ubuntu-24.04-arm]
    runs-on: ${{ matrix.os }}
    steps:
      - run: git config --global core.symlinks true && git config --global core.autocrlf false
      - uses: actions/checkout@v5
      - run: rustup toolchain install "$RUST" --profile minimal && rustup default "$RUST"
      - run: cargo test --locked -p quorumlite --package=quorumlite-{base,log,transport,pages,vfs,changes,sqlite,system,archive,consensus,cluster} --lib --test sql --test cluster --test storage -- --include-ignored

  # ---- Test the packages

  install:
    needs: packages
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: |
            3.15t
            3.15
      - uses: actions/setup-node@v5
        with: { node-version: 26 }
      - uses: actions/setup-java@v5
        with: { distribution: temurin, java-version: 25 }
      - uses: stCarolas/setup-maven@v5
        with: { maven-version: 3.10.3 }
      - uses: mamba-org/setup-micromamba@v2
      - run: rustup toolchain install "$RUST" --profile minimal && rustup default "$RUST"
      - run: sudo apt-get update && sudo apt-get install -y debian-archive-keyring mmdebstrap qemu-user-static wine
      - uses: actions/download-artifact@v4
        with: { name: dist, path: dist }
      - run: python tools/packaging/checksums.py dist ${{ needs.packages.outputs.digest }}
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" make package-check-install

  native:
    needs: packages
    strategy:
      fail-fast: false
      matrix:
        os: [macos-15, macos-15-intel, windows-2025, ubuntu-24.04-arm]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 90
    steps:
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      - uses: actions/setup-node@v5
        with: { node-version: 26 }
      - uses: actions/setup-java@v5
        with: { distribution: temurin, java-version: 25 }
      - uses: stCarolas/setup-maven@v5
        with: { maven-version: 3.10.3 }
      - uses: actions/download-artifact@v4
        with: { name: dist, path: dist }
      - run: python tools/packaging/checksums.py dist ${{ needs.packages.outputs.digest }}
      - run: python tools/packaging/host_check.py
      - name: The Swift tutorial with the XCFramework, and the manifest of the Swift repository
        if: runner.os == 'macOS'
        run: |
          bindings-uniffi/swift/Tests/fresh.sh "$RUNNER_TEMP/swift" dist/swift/*.tar.gz
          swift package --package-path dist/swift/repository dump-package

  alpine:
    needs: packages
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      - uses: actions/download-artifact@v4
        with: { name: dist, path: dist }
      - run: python tools/packaging/checksums.py dist ${{ needs.packages.outputs.digest }}
      # GitHub's actions do not run in an Alpine container on ARM.
      - run: |
          docker build --tag runtimes - <<'END'
          FROM maven:3.10-eclipse-temurin-25-alpine AS jvm
          FROM python:3.15-alpine
          RUN apk add bash libstdc++
          COPY --from=node:26-alpine /usr/local /usr/local
          COPY --from=jvm /opt/java/openjdk /opt/jdk
          COPY --from=jvm /usr/share/maven /opt/maven
          ENV PATH=/opt/jdk/bin:/opt/maven/bin:$PATH
          END
          docker run --init --volume "$PWD:/quorumlite" --workdir /quorumlite runtimes python tools/packaging/host_check.py

  rehearsal:
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      - uses: actions/setup-node@v5
        with: { node-version: 26 }
      - run: rustup toolchain install "$RUST" --profile minimal && rustup default "$RUST"
      - uses: actions/download-artifact@v4
        with: { name: dist, path: dist }
      - run: python tools/packaging/checksums.py dist ${{ needs.packages.outputs.digest }}
      - run: make publish-rehearsal

  # ---- Publish

  publish:
    if: github.event_name == 'push'
    needs: [packages, ci, rust, install, native, alpine, rehearsal]
    runs-on: ubuntu-24.04
    environment: release
    concurrency: publish
    permissions:
      # For the GitHub release.
      contents: write
      # For trusted publishing to crates.io, PyPI and npm.
      id-token: write
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      # Its npm is recent enough for trusted publishing (11.5.1).
      - uses: actions/setup-node@v5
        with: { node-version: 26, package-manager-cache: false }
      - run: rustup toolchain install "$RUST" --profile minimal && rustup default "$RUST"
      - uses: actions/download-artifact@v4
        with: { name: dist, path: dist }
      - run: python tools/packaging/checksums.py dist ${{ needs.packages.outputs.digest }}
      - run: make publish-check
      - run: make publish REGISTRIES=maven
        env:
          MAVEN_CENTRAL_USERNAME: ${{ secrets.MAVEN_CENTRAL_USERNAME }}
          MAVEN_CENTRAL_PASSWORD: ${{ secrets.MAVEN_CENTRAL_PASSWORD }}
          MAVEN_SIGNING_KEY: ${{ secrets.MAVEN_SIGNING_KEY }}
          MAVEN_SIGNING_PASSPHRASE: ${{ secrets.MAVEN_SIGNING_PASSPHRASE }}
      - id: crates
        uses: rust-lang/crates-io-auth-action@v1
      - run: make publish REGISTRIES=crates
        env:
          CARGO_REGISTRY_TOKEN: ${{ steps.crates.outputs.token }}
      - run: make publish REGISTRIES="pypi npm"
      - run: make publish REGISTRIES=github
        env:
          GH_TOKEN: ${{ github.token }}
      - name: Run make publish REGISTRIES=swift
        run: |
          git config --global url.git@github.com:.pushInsteadOf https://github.com/
          eval "$(ssh-agent)"
          printenv SWIFT_DEPLOY_KEY | ssh-add -
          make publish REGISTRIES=swift
        env:
          SWIFT_DEPLOY_KEY: ${{ secrets.SWIFT_DEPLOY_KEY }}
