import XCTest

@testable import Quorumlite

#if os(iOS)
    import UIKit
#endif

final class NodeLifecycleTests: NodeTestCase {
    private func replica() async throws -> Node {
        let (address, secret) = (try freeAddresses(1)[0], "a secret for tests")
        let server = try await open(Config(directory: directory(), listen: address, secret: secret))
        try await server.execute("CREATE TABLE t(x)")
        return try await open(
            Config(directory: directory(), join: [address], secret: secret, role: .learner))
    }

    func testSendsTheOutboxBeforeSuspendingAndResumesInTheForeground() async throws {
        let node = try await replica()
        try await Task { @MainActor in
            var backgroundTasks = 0
            let hooks = NodeLifecycle(node, isInForeground: true) {
                backgroundTasks += 1
                return { backgroundTasks -= 1 }
            }
            _ = try await node.outbox.add(
                """
                WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 300000)
                INSERT INTO t SELECT max(i) FROM n
                """)
            for changes in [[false], [true], [false, true], [false, true, false]] {
                for change in changes { hooks.isInForeground = change }
                XCTAssertGreaterThan(backgroundTasks, 0)
                await hooks.latestUpdate?.value
                let pending = try await node.outbox.pending()
                XCTAssertEqual([pending.count, backgroundTasks], [0, 0])
                XCTAssertEqual(try node.status().suspended, !hooks.isInForeground)
            }
        }.value
    }

    func testOnlyBackgroundWorkResumesTheNodeInTheBackground() async throws {
        let node = try await replica()
        try await Task { @MainActor in
            let hooks = NodeLifecycle(node, isInForeground: false) { {} }
            for network in ["wifi", "cellular"] { hooks.network = network }
            await hooks.latestUpdate?.value
            XCTAssertTrue(try node.status().suspended)
            _ = try await hooks.keepResumed { try await node.execute("INSERT INTO t VALUES (1)") }
            await hooks.latestUpdate?.value
            XCTAssertTrue(try node.status().suspended)
        }.value
    }

    func testReconnectsOnAnotherNetwork() async throws {
        let node = try await replica()
        let (events, reconnected) = (try node.events(), expectation(description: "reconnected"))
        Task { @MainActor in
            let hooks = NodeLifecycle(node, isInForeground: true) { {} }
            for network in ["wifi", "cellular"] { hooks.network = network }
            for await event in events where event.kind == "connected" { reconnected.fulfill() }
        }
        await fulfillment(of: [reconnected], timeout: 30)
    }

    #if os(iOS)
        func testFollowsTheNotificationsOfUIKit() async throws {
            let node = try await replica()
            try await Task { @MainActor in
                let hooks = NodeLifecycle(node)
                for (name, isSuspended) in [
                    (UIApplication.didEnterBackgroundNotification, true),
                    (UIApplication.willEnterForegroundNotification, false),
                ] {
                    NotificationCenter.default.post(name: name, object: nil)
                    await hooks.latestUpdate?.value
                    XCTAssertEqual(try node.status().suspended, isSuspended)
                }
            }.value
        }
    #endif
}
