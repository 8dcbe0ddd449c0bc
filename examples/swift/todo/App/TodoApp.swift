import Quorumlite
import SwiftUI
import TodoData

/// Asks for a token once, then shows the list.
@main
struct TodoApp: App {
    @AppStorage("servers") private var servers = "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103"
    // A real application keeps its token in the keychain.
    @AppStorage("token") private var token = ""
    @State private var store: TodoStore?
    @State private var lifecycle: NodeLifecycle?
    @State private var failure = ""

    var body: some Scene {
        WindowGroup {
            if let store {
                TodoList(store: store)
            } else {
                Form {
                    TextField("Servers", text: $servers)
                    SecureField("Device token", text: $token)
                    Button("Connect") { Task { await connect() } }
                    Text(failure).foregroundStyle(.red)
                }
                .task { if !token.isEmpty { await connect() } }
            }
        }
    }

    private func connect() async {
        do {
            let opened = try await TodoStore(
                directory: directory(), servers: servers.components(separatedBy: ","), token: token)
            lifecycle = NodeLifecycle(opened.node)
            store = opened
        } catch {
            failure = error.localizedDescription
        }
    }

    private func directory() throws -> String {
        var url = URL.applicationSupportDirectory.appending(path: "todo")
        try FileManager.default.createDirectory(at: url, withIntermediateDirectories: true)
        // A restored backup would give two devices the same outbox.
        var values = URLResourceValues()
        values.isExcludedFromBackup = true
        try url.setResourceValues(values)
        return url.path(percentEncoded: false)
    }
}
