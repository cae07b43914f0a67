import PeerCacheCore
import PeerCacheTestTraits
import Testing

@testable import PeerCacheRedis

/// Tests `SELECT` and `CLIENT` inside `MULTI`. These commands must have a lasting effect only if the transaction runs, and `CLIENT LIST`
/// must show the resulting state.
@Suite(.realTime) struct SessionRollbackTests {
    @Test func selectIsUndoneWhenWatchAbortsTheTransaction() async throws {
        try await withMemoryPort { client in
            try await client.check(["WATCH k": "+OK|", "SET k zero": "+OK|", "MULTI": "+OK|", "SELECT 1": "+QUEUED|"])
            // The read is pipelined, so it arrives before the outcome of the transaction is known.
            try await client.send("EXEC\r\nGET k\r\n")
            try await client.expectReply(.nullList)
            try await client.expectReply(.string("zero"))
        }
    }

    @Test func selectIsUndoneWhenExecAnswersTryAgain() async throws {
        let server = RedisServer(databases: (0..<2).map { .init(name: "\($0)", store: MemoryStore(isOwner: false)) }, password: nil)
        try await withMemoryPort(server) { client in
            try await client.expect("SET k zero", .ok)
            await server.commits.close()
            #expect(try await client.transaction("SELECT 1", "SET a 1", "SET b 1") == .error("TRYAGAIN the server is stopping"))
            try await client.expect("GET k", .string("zero"))
        }
    }

    @Test func selectAppliesToCommandsPipelinedAfterSuccessfulExec() async throws {
        try await withMemoryPort { client in
            try await client.check(["MULTI": "+OK|", "SELECT 1": "+QUEUED|", "SET k one": "+QUEUED|"])
            try await client.send("EXEC\r\nGET k\r\n")
            try await client.expectReply(.list([.ok, .ok]))
            try await client.expectReply(.string("one"))
        }
    }

    @Test func discardRestoresClientName() async throws {
        try await withMemoryPort { client in
            try await client.check([
                "CLIENT SETNAME old": "+OK|", "MULTI": "+OK|", "CLIENT SETNAME new": "+QUEUED|", "DISCARD": "+OK|",
                "CLIENT GETNAME": "$3|old|",
            ])
        }
    }

    @Test func resetUpdatesClientList() async throws {
        let server = RedisServer(databases: (0..<2).map { .init(name: "\($0)", store: MemoryStore()) }, password: nil)
        try await withMemoryPort(server) { client in
            try await client.check(["CLIENT SETNAME old": "+OK|", "SELECT 1": "+OK|", "RESET": "+RESET|"])
            // Sending `CLIENT LIST` on this connection would refresh the connection's entry in the list. Read the server's list directly,
            // to check what other clients would see.
            let listed = try #require(server.clients.withLock { $0.values.first })
            #expect(listed.name.isEmpty)
            #expect(listed.database == 0)
        }
    }
}
