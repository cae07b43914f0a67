internal import NIOCore
internal import PeerCacheAdmin
internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheProtocol
internal import PeerCacheTransport

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// Asks all members how they are, for those who look at the pages: once a second at most, however many look.
final class ClusterCollector: Sendable {
    private struct State {
        var latest: (status: ClusterStatus, nanoseconds: Int64)?
        var waiting: [CheckedContinuation<ClusterStatus, Never>] = []
    }
    private let state = Lock(State())
    private static let patience = Patience(.milliseconds(800))
    /// An answer has up to 256 KiB.
    private static let askedAtOnceMax = 64

    func status(_ core: LocalPeer, _ transport: PeerTransport) async -> ClusterStatus {
        await withCheckedContinuation { continuation in
            let now = ClusterClock.monotonicNanoseconds
            let (fresh, begins): (ClusterStatus?, Bool) = state.withLock { state in
                if let latest = state.latest, now - latest.nanoseconds < 1_000_000_000 { return (latest.status, false) }
                state.waiting.append(continuation)
                return (nil, state.waiting.count == 1)
            }
            if let fresh { return continuation.resume(returning: fresh) }
            guard begins else { return }
            let started = core.tasks.start { self.answer(await Self.collect(core, transport)) }
            if started == nil { answer(Self.status(core, transport, [:])) }
        }
    }

    private func answer(_ status: ClusterStatus) {
        let waiting = state.withLock { state in
            state.latest = (status, ClusterClock.monotonicNanoseconds)
            defer { state.waiting = [] }
            return state.waiting
        }
        for one in waiting { one.resume(returning: status) }
    }

    private static func collect(_ core: LocalPeer, _ transport: PeerTransport) async -> ClusterStatus {
        let answers = await withTaskGroup(of: (PeerID, PeerStatus?).self) { group in
            var rest = core.table.routing.present.makeIterator(), answers: [PeerID: PeerStatus] = [:]
            func askNext() { if let other = rest.next() { group.addTask { (other, await ask(other, core)) } } }
            for _ in 0..<askedAtOnceMax { askNext() }
            while let (other, answer) = await group.next() {
                answers[other] = answer
                askNext()
            }
            return answers
        }
        return status(core, transport, answers)
    }

    private static func ask(_ other: PeerID, _ core: LocalPeer) async -> PeerStatus? {
        guard let response = await core.request(.status, to: other, patience), response.status == .ok,
            let status = try? JSONDecoder().decode(PeerStatus.self, from: Data(response.value.readableBytesView))
        else { return nil }
        return status.bounded
    }

    private static func status(
        _ core: LocalPeer, _ transport: PeerTransport, _ answers: [PeerID: PeerStatus]
    ) -> ClusterStatus {
        let routing = core.table.routing, owned = routing.placement.slotCounts(rank: 0), now = core.clock.reading() >> 16
        func seconds(since clock: UInt64) -> Int? { clock == 0 ? nil : Int(clamping: (now - min(now, clock >> 16)) / 1000) }
        let members = (routing.view?.members ?? []).compactMap { member -> ClusterStatus.Member? in
            let gone = member.status.isPresent ? nil : seconds(since: member.since) ?? .max
            if let gone, gone > ClusterStatus.goneSecondsMax { return nil }
            let isMe = member.record.id == core.me
            return ClusterStatus.Member(
                id: member.record.id.description, name: member.record.name, address: member.record.address.description,
                zone: member.record.zone, status: member.status, cause: member.cause, goneSeconds: gone,
                seconds: seconds(since: member.record.started),
                ownedSlots: routing.placement.index(of: member.record.id).map { owned[$0] } ?? 0,
                told: isMe ? core.metrics.recent.status(core, transport) : answers[member.record.id])
        }
        return ClusterStatus(
            cluster: core.configuration.cluster, me: core.me.description, isObserver: core.isObserver, members: members,
            silenced: Set(core.configuration.silencedAdvice.compactMap { AdviceKind(rawValue: $0.rawValue) }),
            memorySetting: core.configuration.names.memory,
            observerRedisClients: core.isObserver ? core.metrics.redisPorts.recent : nil)
    }
}
