import NIOCore
import PeerCache
import PeerCacheCore
import PeerCacheStore
import Testing

@testable import PeerCacheRedis
import PeerCacheTestTraits

/// Tests expiry rounding and the distinction between default and explicit TTLs.
@Suite(.realTime, .serialized) struct ExpiryTests {
    @Test func keysNeverExpireEarly() async throws {
        try await withPorts(2) { _, ports in
            try await withClients(4, of: ports) { index, client in
                for round in 0..<5 {
                    let key = "k\(index)-\(round)"
                    let start = ContinuousClock.now
                    try await client.expect("SET \(key) 1 NX PX 50", .ok)
                    try await eventually("the key expires") { try await client.execute("SET \(key) 1 NX") == .ok }
                    // A slow machine can only increase this duration, so the check is not flaky.
                    #expect(start.duration(to: .now) >= .milliseconds(50))
                }
            }
        }
    }

    @Test(arguments: [1, 2]) func expireConditionsIgnoreDefaultTTL(peers: Int) async throws {
        try await withPorts(peers, options: .reloadable(ttl: .seconds(3600))) { _, ports in
            try await withClients(1, of: ports) { _, client in
                func expectTTL(_ key: String, _ seconds: Int64) async throws {
                    guard case .integer(let ttl) = try await client.execute("TTL \(key)") else { throw RespClient.ConnectionClosed() }
                    #expect(seconds - 30...seconds ~= ttl, "\(key)")
                }
                for key in (0..<6).map({ "k\($0)" }) {
                    try await client.check(["INCR \(key)": ":1|", "INCR \(key)": ":2|", "EXPIRE \(key) 9 XX": ":0|"])
                    try await expectTTL(key, 3600)
                    try await client.check(["EXPIRE \(key) 60 NX": ":1|", "INCR \(key)": ":3|", "EXPIRE \(key) 900 NX": ":0|"])
                    try await expectTTL(key, 60)
                    try await client.check(["SET \(key) 1": "+OK|", "RENAME \(key) r": "+OK|", "EXPIRE r 7200 NX": ":1|"])
                    // These expiries are equal to or close to the default TTL of one hour. They must still be treated as expiries that the
                    // client has set.
                    for milliseconds in [3_600_000, 3_600_400, 3_602_000] {
                        try await client.check([
                            "SET \(key) 1 PX \(milliseconds)": "+OK|", "EXPIRE \(key) 9 NX": ":0|", "INCR \(key)": ":2|",
                            "EXPIRE \(key) 9 NX": ":0|",
                        ])
                    }
                    try await client.check([
                        "PERSIST \(key)": ":1|", "INCR \(key)": ":3|", "SET \(key) 1 KEEPTTL": "+OK|", "RENAME \(key) r": "+OK|",
                        "TTL r": ":-1|", "PERSIST r": ":0|",
                    ])
                }
            }
        }
    }

    /// A counter starts with an explicit TTL that is longer than the default TTL. The counter is written every 50 ms, while its remaining
    /// TTL counts down past the default TTL.
    @Test func explicitExpiryIsNeverMistakenForDefault() {
        let policy = ExpiryPolicy(defaultTTL: .seconds(10))
        let value = ByteBuffer(string: "1")
        var entry = ByteCache.Entry(value: value, ttl: .seconds(20))
        for step in 1..<400 {
            let now = Stamp(clock: ClockReading(at: WallTime(milliseconds: UInt64(step * 50))), origin: 0)
            let left = Duration.milliseconds(20_000 - step * 50)
            entry.ttl = left
            #expect(!policy.value(entry, readAt: now).hasDefaultTTL, "\(left)")
            if case .store(_, let ttl, let tags) = policy.change(.replace(value), of: entry, hasDefaultTTL: false) {
                #expect(ttl == left)
                entry.tags = tags
            }
            entry.stamp = now
        }
        #expect(entry.tags.isEmpty)
    }
}
