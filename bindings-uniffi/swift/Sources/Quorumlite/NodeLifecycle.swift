import Foundation

#if os(iOS)
    import Network
    import UIKit
#endif

/// Suspends a node while an iOS application is in the background, resumes it in the foreground,
/// and reconnects when the network changes. Before a suspension, the outbox gets up to five
/// seconds to send its writes.
///
/// Create one for each node and keep it: it works until it is released.
@MainActor
public final class NodeLifecycle {
    private let node: Node
    /// Asks the system for time in the background, until the returned function is called.
    private let requestTime: @MainActor () -> @MainActor () -> Void
    private var holds = 0
    private var mustReconnect = false
    private var cleanUp: (@Sendable () -> Void)?
    private(set) var latestUpdate: Task<Void, Never>?

    var isInForeground: Bool { didSet { update() } }

    /// Identifies the current network. The first report is not a change.
    var network: String? {
        didSet {
            guard oldValue != nil, oldValue != network else { return }
            mustReconnect = true
            if isNeeded { update() }
        }
    }

    private var isNeeded: Bool { isInForeground || holds > 0 }

    init(
        _ node: Node, isInForeground: Bool,
        requestTime: @escaping @MainActor () -> @MainActor () -> Void
    ) {
        self.node = node
        self.isInForeground = isInForeground
        self.requestTime = requestTime
        update()
    }

    deinit { cleanUp?() }

    /// Runs `work` with the node resumed even in the background, for example in an app refresh task.
    public func keepResumed<T: Sendable>(_ work: @MainActor () async throws -> T) async rethrows
        -> T
    {
        holds += 1
        defer {
            holds -= 1
            update()
        }
        update()
        await latestUpdate?.value
        return try await work()
    }

    private func update() {
        let previous = latestUpdate
        previous?.cancel()
        let finish = requestTime()
        latestUpdate = Task {
            defer { finish() }
            await previous?.value
            if !isNeeded { try? await node.outbox.flush(timeout: 5) }
            if Task.isCancelled && !isNeeded { return }
            // A cancelled call would continue in the core, and could overtake the next one.
            await Task { try? await transition() }.value
        }
    }

    private func transition() async throws {
        if mustReconnect || !isNeeded {
            mustReconnect = false
            try await node.suspend()
        }
        if isNeeded { try await node.resume() }
    }
}

#if os(iOS)
    @available(iOSApplicationExtension, unavailable)
    extension NodeLifecycle {
        /// Starts to follow the state of the application and its network.
        public convenience init(_ node: Node) {
            self.init(node, isInForeground: UIApplication.shared.applicationState != .background) {
                let time = BackgroundTime()
                return { time.end() }
            }
            // The center removes these observers when this object is released.
            for (name, selector) in [
                (UIApplication.willEnterForegroundNotification, #selector(enterForeground)),
                (UIApplication.didBecomeActiveNotification, #selector(enterForeground)),
                (UIApplication.didEnterBackgroundNotification, #selector(enterBackground)),
            ] {
                NotificationCenter.default.addObserver(
                    self, selector: selector, name: name, object: nil)
            }
            let monitor = NWPathMonitor()
            monitor.pathUpdateHandler = { [weak self] path in
                guard let self else { return }
                let interface = path.availableInterfaces.first?.name ?? ""
                let network = "\(path.status) \(interface) \(path.gateways)"
                MainActor.assumeIsolated { self.network = network }
            }
            monitor.start(queue: .main)
            cleanUp = { monitor.cancel() }
        }

        @objc private func enterForeground() { isInForeground = true }
        @objc private func enterBackground() { isInForeground = false }
    }

    /// iOS terminates an application that does not end an expired background task.
    @available(iOSApplicationExtension, unavailable)
    @MainActor
    private final class BackgroundTime {
        private var id = UIBackgroundTaskIdentifier.invalid

        init() {
            id = UIApplication.shared.beginBackgroundTask(withName: "Quorumlite") { self.end() }
        }

        func end() {
            if id != .invalid { UIApplication.shared.endBackgroundTask(id) }
            id = .invalid
        }
    }
#endif
