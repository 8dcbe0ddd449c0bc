// swift-tools-version:6.0

import Foundation
import PackageDescription

// Libraries begin.
// Generated/ has the Swift that UniFFI generates, and an artifact bundle with the native library and
// its C header: build.sh makes it, and a released package comes with it.
let bundle = "Generated/QuorumliteFFIFFI.artifactbundle"
// For Apple's platforms xcframework.sh puts libraries and header into an XCFramework instead.
let framework = "QuorumliteFFIFFI.xcframework"

#if arch(arm64)
    let machine = "aarch64"
#else
    let machine = "x86_64"
#endif

#if os(macOS)
    let triple = "\(machine)-apple-darwin"
    let hasFramework = FileManager.default.fileExists(
        atPath: "\(Context.packageDirectory)/\(framework)")
    let binary: String? = hasFramework ? framework : nil
#else
    let triple = "\(machine)-unknown-linux-gnu"
    // Older compilers do not support binary library targets on Linux.
    #if compiler(>=6.2)
        let binary: String? = bundle
    #else
        let binary: String? = nil
    #endif
#endif

let native: Target
var linking: [LinkerSetting] = []
if let binary {
    native = .binaryTarget(name: "QuorumliteFFIFFI", path: binary)
} else {
    // Needs linker flags, which SwiftPM allows only for path dependencies.
    native = .systemLibrary(name: "QuorumliteFFIFFI", path: "\(bundle)/include")
    linking = [
        .unsafeFlags(["-L\(Context.packageDirectory)/\(bundle)/\(triple)"]),
        .linkedLibrary("quorumlite_uniffi"),
        // Swift's Observation library refers to a symbol that its runtime does not export.
        .unsafeFlags(["-Xlinker", "--allow-shlib-undefined"], .when(platforms: [.linux])),
        // GNU ld 2.44, which Debian's Swift uses, silently links wrong code if SQLite was compiled
        // with a newer assembler, such as that of binutils 2.46. lld comes with Swift.
        .unsafeFlags(["-use-ld=lld"], .when(platforms: [.linux])),
    ]
}
// Libraries end.
linking += ["m", "dl", "pthread"].map { .linkedLibrary($0, .when(platforms: [.linux])) }
linking += ["Security", "CoreFoundation"].map {
    .linkedFramework($0, .when(platforms: [.macOS, .iOS]))
}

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
        .target(
            name: "Quorumlite", dependencies: ["QuorumliteFFI", "QuorumliteFFIFFI"],
            resources: [.copy("PrivacyInfo.xcprivacy")]),
        // Tests begin.
        .systemLibrary(name: "SystemSQLite", path: "Tests/SystemSQLite"),
        .testTarget(
            name: "QuorumliteTests", dependencies: ["Quorumlite", "QuorumliteFFI", "SystemSQLite"],
            linkerSettings: [
                .linkedLibrary(":libsqlite3.so.0", .when(platforms: [.linux])),
                .linkedLibrary("sqlite3", .when(platforms: [.macOS, .iOS])),
            ]),
        // Tests end.
    ]
)
