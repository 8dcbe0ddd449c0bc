# Builds the mobile packages with the NDK and Xcode, and runs the examples on Android emulators and the iOS simulator.
#
# ci.yml calls it, and so does release.yml, which publishes its two artifacts.
# Set the variable MAVEN_SETTINGS to a settings.xml that provides AndroidX (docs/testing.md).
name: mobile

on: workflow_call

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  RUST: "1.100.1"
  MACOSX_DEPLOYMENT_TARGET: "11.0"
  # For the pom of the AAR.
  QUORUMLITE_URL: ${{ github.server_url }}/${{ github.repository }}

jobs:
  android:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      - uses: actions/setup-java@v5
        with: { distribution: temurin, java-version: 25 }
      - uses: stCarolas/setup-maven@v5
        with: { maven-version: 3.10.3 }
      - run: rustup toolchain install "$RUST" --profile minimal --component clippy,rust-src && rustup default "$RUST"
      - run: mkdir -p ~/.m2 && printenv MAVEN_SETTINGS >~/.m2/settings.xml
        env:
          MAVEN_SETTINGS: ${{ vars.MAVEN_SETTINGS }}
      - run: make package-check-mobile
      - run: make android-package
      - uses: actions/upload-artifact@v4
        with: { name: android, path: target/android }

  android-emulator:
    needs: android
    strategy:
      fail-fast: false
      matrix:
        include:
          - { api: 26, image: default }
          - { api: 35, image: google_apis_ps16k }
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v4
        with: { name: android, path: target/android }
      - uses: actions/setup-java@v5
        with: { distribution: temurin, java-version: 25 }
      - uses: gradle/actions/setup-gradle@v4
        with: { gradle-version: "9.6.0" }
      - run: sudo chmod a+rw /dev/kvm
      - run: gradle -p examples/android assembleRelease
      - uses: reactivecircus/android-emulator-runner@v2
        with:
          api-level: ${{ matrix.api }}
          target: ${{ matrix.image }}
          arch: x86_64
          script: gradle -p examples/android connectedCheck

  ios:
    runs-on: macos-15
    env:
      DEVICE: iPhone 16
      SIMULATOR: platform=iOS Simulator,name=iPhone 16
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      - run: rustup toolchain install "$RUST" --profile minimal && rustup default "$RUST"
      - run: bindings-uniffi/swift/xcframework.sh
      - working-directory: bindings-uniffi/swift
        run: |
          xcodebuild test -scheme Quorumlite -destination "$SIMULATOR" \
            -only-testing:QuorumliteTests/{NodeLifecycle,Cancel,Session,Stream,Transaction,Value,Watch}Tests
      - working-directory: examples/swift/todo
        run: |
          xcodebuild test -scheme TodoData -destination "$SIMULATOR"
          brew install xcodegen && xcodegen
          xcodebuild build -project Todo.xcodeproj -scheme Todo -destination generic/platform=iOS CODE_SIGNING_ALLOWED=NO
      - name: Start the application, and check that it stays up
        working-directory: examples/swift/todo
        run: |
          xcodebuild build -project Todo.xcodeproj -scheme Todo -destination "$SIMULATOR" -derivedDataPath build
          xcrun simctl bootstatus "$DEVICE" -b
          xcrun simctl install "$DEVICE" build/Build/Products/Debug-iphonesimulator/Todo.app
          launched=$(xcrun simctl launch "$DEVICE" io.quorumlite.Todo)
          sleep 10
          kill -0 "${launched##* }"
      - uses: actions/upload-artifact@v4
        with: { name: xcframework, path: bindings-uniffi/swift/QuorumliteFFIFFI.xcframework }
