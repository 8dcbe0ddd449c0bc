import Foundation
import XCTest

@testable import Quorumlite

#if canImport(FoundationNetworking)
    import FoundationNetworking
#endif

#if !os(iOS)
    /// The option `http`. The API itself is tested in Rust.
    final class HttpTests: NodeTestCase {
        func testANodeServesHttp() async throws {
            let node = try await open(Config(directory: directory() + "/n", http: "127.0.0.1:0"))
            let base = try XCTUnwrap(node.status().httpUrl)
            let url = try XCTUnwrap(URL(string: base + "/db/query?q=SELECT+7"))
            let (data, _) = try await URLSession.shared.data(from: url)
            let body = String(decoding: data, as: UTF8.self)
            XCTAssertTrue(body.contains("[[7]]"), body)
        }
    }
#endif
