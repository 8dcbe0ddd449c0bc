// swift-tools-version:6.0

import PackageDescription

// SwiftPM identifies a package by the name of its folder, which must differ from the library's.
let package = Package(
    name: "Worker",
    platforms: [.macOS(.v13)],
    dependencies: [.package(name: "Quorumlite", path: "../../../../bindings-uniffi/swift")],
    targets: [
        .systemLibrary(name: "CSQLite"),
        .executableTarget(
            name: "Worker",
            dependencies: ["Quorumlite", "CSQLite"],
            linkerSettings: [
                .linkedLibrary(":libsqlite3.so.0", .when(platforms: [.linux])),
                .linkedLibrary("sqlite3", .when(platforms: [.macOS])),
            ]),
    ]
)
