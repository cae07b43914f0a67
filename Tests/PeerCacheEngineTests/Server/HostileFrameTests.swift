import Foundation
import PeerCache
import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheTransport
import PeerCacheWireSamples
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

private let requestedFrames = ProcessInfo.processInfo.environment["PEERCACHE_HOSTILE_FRAMES"].flatMap { Int($0) }

/// Sends random and mutated frames to a peer over a real socket. Each connection must get a response or be closed, and the peer must keep
/// serving.
///
/// `PEERCACHE_HOSTILE_FRAMES` sets the number of frames. The test assumes that no other tests run in the process, and also
/// checks the process's memory use. For example: `PEERCACHE_HOSTILE_FRAMES=100000 swift test -c release --filter Hostile`.
///
/// The peer needs minutes to declare the frames' fake members dead, so the test runs only on request and in CI.
@Suite(.realTime, .serialized, .timeLimit(.minutes(40))) struct HostileFrameTests {
    static let cluster = "hostile"
    /// The number of concurrent connections.
    static let lanes = 8
    static let residentGrowthMax = 32 << 20

    private var frames: Int { requestedFrames ?? 0 }
    private let rounds = 10

    @Test(
        .enabled(if: requestedFrames != nil, "Set PEERCACHE_HOSTILE_FRAMES."),
        arguments: Seeds.chosen(1...1)
    )
    func framesAreAnsweredOrCloseTheConnection(seed: UInt64) async throws {
        print("hostile frames: \(frames), PEERCACHE_SEED=\(seed)")
        try await withCluster(
            of: 1,
            configure: { configuration in
                configuration.cluster = Self.cluster
                configuration.security = .insecure
                configuration.requestTimeout = .milliseconds(200)
            }
        ) { peers in
            let attack = try Attack(on: peers[0])
            var totals = Attack.Totals()
            var resident: Int?
            for round in 0..<rounds {
                try await attack.run(frames: frames / rounds, seed: seed &* 1000 &+ UInt64(round), into: &totals)
                try await attack.expectService()
                // Take the baseline once the store and the allocator have warmed up.
                if round == rounds / 5 {
                    resident = residentBytes()
                }
            }
            print("hostile frames: \(totals), resident at the start \(resident ?? 0), at the end \(residentBytes() ?? 0)")
            #expect(totals.hung == 0, "PEERCACHE_SEED=\(seed)")
            #expect(totals.refused == 0, "PEERCACHE_SEED=\(seed)")
            #expect(totals.frames >= frames / 10 * 9)
            if let resident, let now = residentBytes() {
                #expect(now - resident < Self.residentGrowthMax, "from \(resident) to \(now) bytes, PEERCACHE_SEED=\(seed)")
            }
            try await attack.expectRecovery()
        }
    }
}

/// Sends hostile frames to one peer over several concurrent connections.
struct Attack: Sendable {
    struct Totals: Sendable {
        var frames = 0
        var connections = 0
        var answered = 0
        var closed = 0
        var hung = 0
        var refused = 0
    }

    private let peer: CachePeer
    private let cache: Cache<Int, String>
    private let port: Int
    private let settings: SettingsFingerprint

    init(on peer: CachePeer) throws {
        self.peer = peer
        cache = peer.cache("rows", key: Int.self, value: String.self) { "row \($0)" }
        // This cache has no loader, and no other peer accepts its replicated writes.
        _ = peer.cache("plain", key: Int.self, value: [UInt8].self, options: .reloadable())
        let address = try #require(peer.address.flatMap { PeerAddress($0) })
        port = Int(address.port)
        settings = SettingsFingerprint(hashKey: try HashKey(nil, security: .insecure, cluster: HostileFrameTests.cluster).fingerprint)
    }

    func run(frames: Int, seed: UInt64, into totals: inout Totals) async throws {
        let parts = try await withThrowingTaskGroup(of: Totals.self) { group in
            for lane in 0..<HostileFrameTests.lanes {
                group.addTask {
                    try await run(lane: lane, frames: frames / HostileFrameTests.lanes, seed: seed &* 100 &+ UInt64(lane))
                }
            }
            return try await group.reduce(into: []) { $0.append($1) }
        }
        for part in parts {
            totals.frames += part.frames
            totals.connections += part.connections
            totals.answered += part.answered
            totals.closed += part.closed
            totals.hung += part.hung
            totals.refused += part.refused
        }
    }

    private func run(lane: Int, frames: Int, seed: UInt64) async throws -> Totals {
        let me = PeerID(high: 0xBAD, low: UInt64(1 + lane))
        let targets = [PeerID(peer.id)].compactMap { $0 } + (1...6).map { PeerID(high: 0xA0, low: $0) }
        var source = HostileFrames(seed: seed, caches: ["rows", "plain"], memberIDs: targets, addresses: ClosedPorts.all)
        var totals = Totals()
        while totals.frames < frames {
            let batch = source.batch(framesMax: frames - totals.frames)
            let outcome = try await converse(as: me, batch.bytes + HostileFrames.last, endsConnection: batch.endsConnection)
            totals.frames += batch.frameCount
            totals.connections += 1
            switch outcome {
            case .closed:
                totals.closed += 1
            case .answered:
                totals.answered += 1
            case .hung:
                totals.hung += 1
            case .refused:
                totals.refused += 1
            }
        }
        return totals
    }

    /// Connects as a member with weight 0. The member never answers requests, so it must not own keys.
    private func converse(
        as me: PeerID,
        _ bytes: [UInt8],
        endsConnection: Bool,
        lastID: UInt64 = HostileFrames.lastID
    ) async throws -> Conversation.Outcome {
        let configuration = try HandshakeConfiguration(cluster: HostileFrameTests.cluster, security: .insecure, me: me)
        var record = MemberRecord(id: me, address: ClosedPorts.first)
        record.weight = 0
        return try await Conversation.run(
            with: port,
            as: configuration,
            script: SampleFrame.bytes(of: [.hello(record, settings)]) + bytes,
            endsConnection: endsConnection,
            lastID: lastID
        )
    }

    /// Checks that a valid `get` works, both as a local call and over a new connection. The hostile frames can add fake members, so the
    /// peer may answer that it is not the key's owner.
    func expectService() async throws {
        try await cache.expect(7, "row 7")
        let outcome = try await get()
        #expect([.answered(.ok), .answered(.notOwner)].contains(outcome))
    }

    /// Waits until the fake members are declared dead and the peer serves normally again.
    func expectRecovery() async throws {
        // Do not rely on `memberCount`, because it omits members that have no slots. A takeover also waits for those members.
        try await eventually("the fake members are gone", seconds: 360) {
            peer.snapshot().members.count { !["dead", "left"].contains($0.status) } == 1
        }
        // When the fake members died, the peer lost its majority. It resumes serving only after discovery allows it. Do not send a `get`
        // before then. The connection that sends the `get` would join as another unresponsive member, and the peer would have to wait for
        // that member before taking over the slots.
        try await eventually("the peer is ready", seconds: 120) { peer.readiness.isReady }
        try await eventually("a get is answered") { try await get() == .answered(.ok) }
        try await eventually("no load is running") { peer.snapshot().caches.values.allSatisfy { $0.loadsRunning == 0 } }
    }

    private func get() async throws -> Conversation.Outcome {
        var request = OwnedRequest(kind: .get)
        request.id = 9
        request.cache = Array("rows".utf8)
        request.key = withUnsafeBytes(of: Int64(7).bigEndian) { Array($0) }
        return try await converse(
            as: PeerID(high: 0x900D, low: 0x77),
            SampleFrame.bytes(of: [.request(request)]),
            endsConnection: false,
            lastID: 9
        )
    }
}

extension PeerID {
    /// Parses an ID from 32 hexadecimal digits.
    init?(_ text: String) {
        guard text.count == 32, let high = UInt64(text.prefix(16), radix: 16), let low = UInt64(text.suffix(16), radix: 16) else {
            return nil
        }
        self.init(high: high, low: low)
    }
}
