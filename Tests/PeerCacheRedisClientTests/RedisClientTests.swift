import NIOCore
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheRedisClient
@testable import PeerCacheTier
import PeerCacheTestTraits

@Suite(.parallel) struct RedisClientTests {
    @Test func urlsAreParsed() throws {
        let plain = try RedisAddress("redis://cache.local")
        #expect(plain.host == "cache.local")
        #expect(plain.port == 6379)
        #expect(plain.user == nil)
        #expect(plain.password == nil)
        #expect(plain.database == 0)
        let full = try RedisAddress("redis://user:p%40ss%3A%25:word@[::1]:6380/3")
        #expect(full.host == "::1")
        #expect(full.port == 6380)
        #expect(full.user == "user")
        #expect(full.password == "p@ss:%:word")
        #expect(full.database == 3)
        #expect(try RedisAddress("VALKEY://:secret@10.0.0.1/").password == "secret")
        #expect(try RedisAddress("redis://secret@h").password == "secret")
    }

    @Test func emptyPasswordWithoutAUserMeansNoLogin() throws {
        for url in ["redis://:@h", "redis://@h:6379/0"] {
            #expect(try RedisAddress(url) == RedisAddress("redis://h"))
        }
        let named = try RedisAddress("redis://user:@h")
        #expect(named.user == "user")
        #expect(named.password == "")
    }

    @Test(arguments: [
        ("127.0.0.1:6379", "scheme"), ("rediss://", "no host"), ("redis+sentinel://h", "Sentinel"), ("redis-cluster://h", "cluster"),
        ("redis://a,b", "several"), ("redis://", "no host"), ("redis://h:0", "port"), ("redis://h:x", "port"), ("redis://h/x", "database"),
        ("redis://h?db=1", "options"), ("redis://:hunter2%@h", "%25"), ("redis://[::1", "bracket"), ("redis://:hunter2@h:99999", "port"),
        ("unix:///run/redis", "socket"), ("redis://user:x/hunter2", "database"), (":hunter2@redis://h", "scheme"),
    ])
    func invalidURLIsRejectedWithAReason(url: String, reason: String) throws {
        var configuration = CachePeerConfiguration(cluster: "c")
        configuration.tier = .redis(url)
        let error = #expect(throws: PeerCacheError.self) { try CachePeer(configuration: configuration) }
        let text = try #require(error).description
        #expect(text.contains("tier: the URL"), "\(text)")
        #expect(text.contains(reason), "\(text)")
        #expect(!text.contains("hunter2"), "\(text)")
    }

    @Test func repliesAreParsedAtAnyChunkSize() throws {
        let text = "+OK\r\n$5\r\na\r\nb\r\r\n:-7\r\n$-1\r\n$0\r\n\r\n-ERR no\r\n_\r\n"
        let bytes = RedisReply.bytes(Array("a\r\nb\r".utf8))
        let expected: [RedisReply] = [.status("OK"), bytes, .integer(-7), .null, .bytes([]), .error("ERR no"), .null]
        for size in 1...text.utf8.count {
            var input = ByteBuffer()
            var replies: [RedisReply] = []
            var rest = Array(text.utf8)[...]
            while !rest.isEmpty {
                input.writeBytes(rest.prefix(size))
                rest = rest.dropFirst(size)
                while let reply = try RedisReplyParser(bytesMax: 5).next(&input) {
                    replies.append(reply)
                }
            }
            #expect(replies == expected, "chunk size \(size)")
            #expect(input.readableBytes == 0, "chunk size \(size)")
        }
    }

    @Test(arguments: [
        "$6\r\nabcdef\r\n", "*1\r\n$1\r\na\r\n", "HTTP/1.1 400 Bad Request\r\n", "$-2\r\n", ":x\r\n", "$3\r\nabcde\r\n", "\n", "+a\n",
    ])
    func malformedReplyThrows(text: String) {
        #expect(throws: RedisProtocolError.self) {
            var input = ByteBuffer(string: text)
            _ = try RedisReplyParser(bytesMax: 5).next(&input)
        }
    }

    @Test func overlongLineThrows() throws {
        func reply(to count: Int) throws -> RedisReply? {
            var input = ByteBuffer(repeating: UInt8(ascii: "+"), count: count)
            return try RedisReplyParser(bytesMax: 5).next(&input)
        }
        #expect(try reply(to: 1000) == nil)
        #expect(throws: RedisProtocolError.self) { try reply(to: 70_000) }
    }

    /// ElastiCache Serverless reports `run_id:0` and no replication ID.
    @Test(arguments: ["run_id:0", "run_id:0\r\nredis_mode:cluster\r\ncluster_size:1", "run_id:0000\r\nmaster_replid:0000"])
    func placeholderRunIDIsRejected(fields: String) throws {
        let info = try RedisTierStore.info([.bytes(Array(fields.utf8))])
        let error = try #require(throws: RedisTierStore.ServerError.self) { try RedisTierStore.datasetID(info) }
        #expect(error.description.contains("run_id"))
    }

    @Test(arguments: ["rediss://:hunter2@localhost", "VALKEYS://[::1]:6380/1"]) func tlsURLNeedsTheTrait(url: String) throws {
        #expect(try RedisAddress(url).usesTLS)
        var configuration = CachePeerConfiguration(cluster: "c")
        configuration.tier = .redis(url)
        #if TLS
        #expect(try CachePeer(configuration: configuration).tier != nil)
        #else
        let error = try #require(throws: PeerCacheError.self) { try CachePeer(configuration: configuration) }
        #expect(error.description.contains("traits: [\"TLS\"]"))
        #expect(!error.description.contains("hunter2"))
        #endif
    }

    @Test func replicaActivityIsUnknownIfStatisticsMayBeIncomplete() throws {
        func activity(_ lines: String...) throws -> UInt64? {
            let text = lines.joined(separator: "\r\n")
            return RedisTierStore.replicaActivity(try RedisTierStore.info([.bytes(Array(text.utf8))]))
        }
        let info = "cmdstat_info:calls=1,usec=27,usec_per_call=27.00,rejected_calls=0,failed_calls=0"
        let failover = "cmdstat_failover:calls=1,usec=30,usec_per_call=30.00,rejected_calls=5,failed_calls=0"
        #expect(try activity(info, "master_replid2:0000", "total_net_repl_input_bytes:0") == 0)
        #expect(try activity(info, failover, "master_replid2:8bea") == 31)
        #expect(try activity(info, "redis_mode:cluster", "total_net_repl_input_bytes:337") == 337)
        #expect(try activity(info, "redis_mode:cluster") == nil)
        #expect(try activity(info, "master_replid2:8bea") == nil)
        #expect(try activity("total_net_repl_input_bytes:0") == nil)
    }

    @Test func unsupportedServersAreRejectedWithAReason() throws {
        func state(_ info: String) throws -> String {
            try RedisTierStore.datasetID(RedisTierStore.info([.bytes(Array(info.utf8))]))
        }
        #expect(try state("# Server\r\nredis_mode:standalone\r\nrun_id:abc\r\nrole:master\r\n") == "abc")
        // A server that was temporarily a replica keeps its `run_id`, but may have lost earlier writes.
        let before = try state("run_id:abc\r\nrole:master\r\nmaster_replid:1\r\n")
        #expect(try state("run_id:abc\r\nrole:master\r\nmaster_replid:2\r\n") != before)
        #expect(try state("master_replid:def\r\nrole:master\r\n") == "def")
        for (info, reason) in [
            ("redis_mode:sentinel", "Sentinel"), ("server_mode:cluster", "cluster"), ("run_id:a\r\nrole:slave", "replica"),
            ("role:master", "run_id"),
        ] {
            let error = #expect(throws: RedisTierStore.ServerError.self) { try state(info + "\r\n") }
            #expect("\(try #require(error))".contains(reason))
        }
    }
}
