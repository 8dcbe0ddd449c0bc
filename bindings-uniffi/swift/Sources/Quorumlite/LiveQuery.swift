// On Linux, Observation may need a linker flag, which Package.swift sets only before Swift 6.2.
#if canImport(Darwin) || compiler(<6.2)
    import Observation

    /// The newest result of a live query, for a SwiftUI view:
    ///
    /// ```swift
    /// @State private var notes = LiveQuery<Note>()
    ///
    /// var body: some View {
    ///     List(notes.rows) { Text($0.title) }
    ///         .task { await notes.observe(node, "SELECT id, title FROM notes ORDER BY id") }
    /// }
    /// ```
    ///
    /// Rows are decoded as in `Row.decode`, off the main actor. On earlier systems, use
    /// `Database.watch`.
    @available(iOS 17, macOS 14, tvOS 17, watchOS 10, *)
    @MainActor
    @Observable
    public final class LiveQuery<Element: Decodable & Sendable> {
        /// The newest rows. They stay after an error, and while another query is loading.
        public private(set) var rows: [Element] = []
        /// The `QuorumliteError` or `DecodingError` that ended the observation.
        public private(set) var error: (any Error)?
        /// Whether the query has yet to give its first result or an error.
        public private(set) var isLoading = true

        @ObservationIgnored private var current: Task<Void, Never>?

        public init() {}

        /// Updates the properties after each write, on any node, that changes the result. Returns when
        /// the task is cancelled, after an error, or when a later call replaces the query. With
        /// parameters that change, call it in `.task(id:)`.
        public func observe(_ database: Database, _ sql: String, _ params: Params = []) async {
            guard !Task.isCancelled else { return }
            current?.cancel()
            (error, isLoading) = (nil, true)
            let task = Task { await follow(database.watch(sql, params)) }
            current = task
            await withTaskCancellationHandler {
                await task.value
            } onCancel: {
                task.cancel()
            }
        }

        private nonisolated func follow(_ watch: Watch) async {
            do {
                for try await rows in watch { await publish(.success(try rows.decode())) }
            } catch {
                await publish(.failure(error))
            }
        }

        private func publish(_ result: Result<[Element], any Error>) {
            // A replaced query must not overwrite its successor's result.
            guard !Task.isCancelled else { return }
            switch result {
            case .success(let newest): rows = newest
            case .failure(let failure): error = failure
            }
            isLoading = false
        }
    }
#endif
