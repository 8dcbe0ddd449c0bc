#if os(Linux)
    import Foundation
    import XCTest

    @testable import Quorumlite

    /// Memory and file descriptors do not leak. Longer: QUORUMLITE_LEAK_OPENS=10000
    /// QUORUMLITE_LEAK_CALLS=100000.
    final class LeakTests: NodeTestCase {
        // With the default 64 MiB log, memory use would grow for about 200,000 writes.
        private static let smallLog: UInt64 = 2 << 20

        private struct ResourceUsage: Codable {
            let rssKiB: Int
            /// Without the pages of mapped files, such as the database's.
            let anonKiB: Int
            let threads: Int
            let descriptors: Int
        }

        private func measure() throws -> ResourceUsage {
            let status = try String(contentsOfFile: "/proc/self/status", encoding: .utf8)
            func field(_ name: String) -> Int {
                let line = status.split(separator: "\n").first { $0.hasPrefix(name + ":") }
                return Int(line?.filter(\.isNumber) ?? "") ?? -1
            }
            let descriptors = try FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd")
            return ResourceUsage(
                rssKiB: field("VmRSS"), anonKiB: field("RssAnon"), threads: field("Threads"),
                descriptors: descriptors.count)
        }

        /// Runs `step` `count` times and measures after each third; the first is warm-up. Leaking
        /// one descriptor or a few KiB per step would far exceed the limits.
        private func checkLeaks(
            _ name: String, count: Int, allowKiB: Int, step: (Int) async throws -> Void
        ) async throws {
            let began = Date()
            var samples: [ResourceUsage] = []
            for third in 0..<3 {
                for i in count * third / 3..<count * (third + 1) / 3 {
                    try await step(i)
                }
                samples.append(try measure())
            }
            let (seconds, start, end) = (Date().timeIntervalSince(began), samples[0], samples[2])
            print("\(name): \(count) in \(String(format: "%.1f", seconds)) s")
            for each in samples { print("  \(each)") }
            XCTAssertLessThan(end.rssKiB - start.rssKiB, allowKiB, name)
            XCTAssertLessThan(end.descriptors - start.descriptors, 20, name)
            XCTAssertLessThan(end.threads - start.threads, 40, name)
        }

        func testOpensAndCloses() async throws {
            let dir = try directory()
            let count = setting("QUORUMLITE_LEAK_OPENS", default: 300)
            try await checkLeaks("opens", count: count, allowKiB: 20_000) { i in
                let node = try await Quorumlite.open(
                    Config(directory: "\(dir)/n\(i % 4)", maxLogBytes: Self.smallLog))
                if i % 3 == 0 { _ = try await node.query("SELECT 1") }
                try await node.shutdown()
            }
        }

        func testCalls() async throws {
            let config = Config(
                directory: try directory() + "/n", timeout: 30, maxLogBytes: Self.smallLog)
            let node = try await open(config)
            try await node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, a, b)")
            let count = setting("QUORUMLITE_LEAK_CALLS", default: 20_000)
            let blob = Data(repeating: 7, count: 2000)
            // Twenty calls a step, at the same time.
            try await checkLeaks("calls", count: count / 20, allowKiB: 30_000) { i in
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for j in 0..<20 {
                        group.addTask {
                            switch j % 5 {
                            case 0:
                                try await node.execute(
                                    "INSERT OR REPLACE INTO t VALUES (?, ?, ?)", [j, "text", blob])
                            case 1:
                                _ = try await node.query("SELECT * FROM t WHERE id < ?", [20])
                            case 2:
                                _ = try? await node.query("SELEKT")
                            case 3:
                                try await node.executeBatch([
                                    Statement("UPDATE t SET a = ? WHERE id = 0", [i]), "SELECT 1",
                                ])
                            default:
                                let call = Task { try await node.query("SELECT count(*) FROM t") }
                                call.cancel()
                                _ = await call.result
                            }
                        }
                    }
                    try await group.waitForAll()
                }
            }
        }
    }
#endif
