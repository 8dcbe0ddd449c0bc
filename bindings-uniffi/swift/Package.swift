// swift-tools-version:6.0

import Foundation
import PackageDescription

// Generated/ has the native library, its C header, and the Swift that UniFFI generates: build.sh makes
// it, and a released package comes with it. Before Swift 6.2 a binary target cannot be a library
// on Linux, so the linker is told where it is; SwiftPM allows that to a dependency by path.
#if arch(arm64)
    let machine = "aarch64"
#else
    let machine = "x86_64"
#endif

// For Apple's platforms xcframework.sh puts libraries and header into an XCFramework instead.
let framework = "QuorumliteFFIFFI.xcframework"
#if os(macOS)
    let triple = "\(machine)-apple-darwin"
    let hasFramework = FileManager.default.fileExists(
        atPath: "\(Context.packageDirectory)/\(framework)")
#else
    let triple = "\(machine)-unknown-linux-gnu"
    let hasFramework = false
#endif

let native: Target =
    hasFramework
    ? .binaryTarget(name: "QuorumliteFFIFFI", path: framework)
    : .systemLibrary(name: "QuorumliteFFIFFI", path: "Generated/QuorumliteFFIFFI")

let linking: [LinkerSetting] =
    hasFramework
    ? [.linkedFramework("Security"), .linkedFramework("CoreFoundation")]
    : [
        .unsafeFlags(["-L\(Context.packageDirectory)/Generated/lib/\(triple)"]),
        .linkedLibrary("quorumlite_uniffi"),
        .linkedLibrary("m", .when(platforms: [.linux])),
        .linkedLibrary("dl", .when(platforms: [.linux])),
        .linkedLibrary("pthread", .when(platforms: [.linux])),
        .linkedFramework("Security", .when(platforms: [.macOS])),
        .linkedFramework("CoreFoundation", .when(platforms: [.macOS])),
    ]

let package = Package(
    name: "Quorumlite",
    platforms: [.iOS(.v13), .macOS(.v10_15)],
    products: [.library(name: "Quorumlite", targets: ["Quorumlite"])],
    targets: [
        native,
        // A module of its own, in Swift 5 mode: generated code is not checked as strictly.
        .target(
            name: "QuorumliteFFI",
            dependencies: ["QuorumliteFFIFFI"],
            path: "Generated/QuorumliteFFI",
            swiftSettings: [.swiftLanguageMode(.v5)],
            linkerSettings: linking
        ),
        .target(name: "Quorumlite", dependencies: ["QuorumliteFFI"]),
        .testTarget(name: "QuorumliteTests", dependencies: ["Quorumlite", "QuorumliteFFI"]),
    ]
)
