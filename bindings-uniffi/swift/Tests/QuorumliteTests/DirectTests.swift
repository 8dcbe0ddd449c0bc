import Foundation
import XCTest

import enum QuorumliteFFI.DirectRequest
import struct QuorumliteFFI.FfiConverterTypeDirectRequest
import struct QuorumliteFFI.ReadOptions
import enum QuorumliteFFI.SqlCall
import struct QuorumliteFFI.TransactionOptions
import struct QuorumliteFFI.WriteOptions

@testable import Quorumlite

/// The package's own code for the buffers of direct calls.
final class DirectTests: NodeTestCase {
    private func assertWrites(
        _ request: DirectRequest, line: UInt = #line, _ write: Direct.Writer
    ) {
        var generated: [UInt8] = []
        FfiConverterTypeDirectRequest.write(request, into: &generated)
        XCTAssertEqual(Request.withBytes(of: write) { Array($0) }, generated, line: line)
    }

    private func assertStarts(
        _ call: SqlCall, as kind: Request.Call, line: UInt = #line,
        _ arguments: Direct.Writer = { _ in }
    ) {
        assertWrites(.startAwaitable(call: call), line: line) {
            $0.put(.startAwaitable)
            $0.put(kind)
            arguments(&$0)
        }
    }

    func testStatementsHaveTheGeneratedFormat() {
        let read = ReadOptions(maxStaleness: 1, timeout: 2, confirmed: true)
        let write = WriteOptions(timeout: 3, key: "k")
        let values: Params = [nil, -1, 0.5, "é\0", "", Data(), Data([0, 255])]
        // These outgrow the first buffer at each of the last few fields.
        let long = (980...1030).map { Params([String(repeating: "x", count: $0)]) }
        for params in [[], values, ["name": 1], [Data(count: 100_000)]] + long {
            let statement = Statement("SELECT ?", params)
            let native = statement.native
            assertStarts(.query(statement: native, options: read), as: .query) {
                $0.put(statement)
                $0.put(read)
            }
            assertStarts(.execute(statement: native, options: write), as: .execute) {
                $0.put(statement)
                $0.put(write)
            }
        }
    }

    func testRequestsHaveTheGeneratedNumbers() {
        assertStarts(.nextRows, as: .nextRows)
        assertStarts(.commitTransaction, as: .commitTransaction)
        assertStarts(.rollBackTransaction, as: .rollBackTransaction)
        assertStarts(.prepareRetry, as: .prepareRetry)
        assertStarts(.beginSavepoint, as: .beginSavepoint)
        assertWrites(.beginAgain) { $0.put(.beginAgain) }
        assertWrites(.commitIndex) { $0.put(.commitIndex) }
        assertWrites(.release) { $0.put(.release) }
    }

    func testAQueryForOneRowStopsThere() async throws {
        let node = try await standalone()
        let numbers =
            "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT x FROM c"
        let first = try await node.queryValue(numbers, as: Int.self)
        let second = try await node.transaction(readOnly: true) { try await $0.queryOne(numbers) }
        XCTAssertEqual(first, 1)
        XCTAssertEqual(second?.values, [1])
    }
}
