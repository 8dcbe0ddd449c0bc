import SwiftUI
import TodoData

/// Tap an item to check it, and swipe to remove it.
struct TodoList: View {
    let store: TodoStore
    @State private var todos: [Todo] = []
    @State private var sync: SyncState?
    @State private var input = ""
    @State private var failure: String?

    var body: some View {
        List {
            Section { status }
            TextField("New item", text: $input).onSubmit {
                let text = input
                input = ""
                if !text.isEmpty { attempt { try await store.add(text) } }
            }
            ForEach(todos) { todo in
                Button(todo.text, systemImage: todo.done ? "checkmark.circle" : "circle") {
                    attempt { try await store.setDone(todo.id, !todo.done) }
                }
                .swipeActions {
                    Button("Remove") { attempt { try await store.remove(todo.id) } }.tint(.red)
                }
            }
        }
        .task { await showFailure { for try await latest in store.todos { todos = latest } } }
        .task { for await latest in store.syncState { sync = latest } }
    }

    @ViewBuilder private var status: some View {
        if let sync {
            Text("\(sync.connected ? "Online" : "Offline"), \(sync.pending) pending")
            if !sync.rejected.isEmpty {
                Button("Rejected: \(sync.rejected.joined(separator: "; ")) (tap to dismiss)") {
                    attempt { try await store.dismissRejected() }
                }
            }
        }
        if let failure { Text(failure).foregroundStyle(.red) }
    }

    private func attempt(_ work: @escaping @MainActor () async throws -> Void) {
        Task { await showFailure(of: work) }
    }

    private func showFailure(of work: @MainActor () async throws -> Void) async {
        do {
            try await work()
        } catch {
            if !Task.isCancelled { failure = error.localizedDescription }
        }
    }
}
