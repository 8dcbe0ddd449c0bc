// swift-tools-version:6.0

import PackageDescription

// The data layer. project.yml describes the application around it.
let package = Package(
    name: "TodoData",
    platforms: [.iOS(.v17), .macOS(.v14)],
    products: [.library(name: "TodoData", targets: ["TodoData"])],
    dependencies: [.package(name: "Quorumlite", path: "../../../bindings-uniffi/swift")],
    targets: [
        .target(name: "TodoData", dependencies: ["Quorumlite"]),
        .testTarget(name: "TodoDataTests", dependencies: ["TodoData"]),
    ]
)
