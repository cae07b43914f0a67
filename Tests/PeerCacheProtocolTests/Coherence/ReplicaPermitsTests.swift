import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

@Suite(.parallel) struct ReplicaPermitsTests {
    private let rows = ReplicaInterest(cache: [1], fingerprint: 7, copies: 2, nearFor: .seconds(1), needsReadLease: false)
    private let sessions = ReplicaInterest(cache: [2], fingerprint: 0, copies: 3, nearFor: .milliseconds(400), needsReadLease: true)
    private let checkpoint = Checkpoint(rawValue: 4)

    private func renew(_ lease: inout NearLease, at milliseconds: Int64, wanting interests: [ReplicaInterest]) -> NearRenewal? {
        let now = MonotonicTime(milliseconds: milliseconds)
        lease.addCredit(now: now)
        for interest in interests {
            lease.wantPermit(for: interest)
        }
        return lease.beginRenewal(now: now, interval: .milliseconds(100), placement: 9) { checkpoint }
    }

    @Test func permitCountsFromTheRequest() throws {
        var lease = NearLease()
        _ = renew(&lease, at: 1_000, wanting: [rows, sessions])
        lease.finish(.confirmed(position: 1, readLease: .milliseconds(200), checkpoints: [checkpoint, checkpoint]))
        let permit = try #require(lease.permits.permit(for: rows))
        #expect(permit.expires == MonotonicTime(milliseconds: 2_000))
        #expect(permit.placement == 9)
        #expect(lease.permits.permit(for: sessions)?.expires == MonotonicTime(milliseconds: 1_190))
    }

    @Test(arguments: [[], [Checkpoint.zero]]) func confirmationWithoutACheckpointRevokesThePermit(checkpoints: [Checkpoint]) {
        var lease = NearLease()
        _ = renew(&lease, at: 1_000, wanting: [rows])
        lease.finish(.confirmed(position: 1, checkpoints: [checkpoint]))
        _ = renew(&lease, at: 1_200, wanting: [rows])
        lease.finish(.confirmed(position: 1, checkpoints: checkpoints))
        #expect(lease.permits.permit(for: rows) == nil)
    }

    @Test func renewalsStopAskingForACacheThatIsNoLongerRead() {
        var lease = NearLease()
        let first = renew(&lease, at: 1_000, wanting: [rows])
        #expect(first?.interests == [rows])
        lease.finish(.confirmed(position: 1, checkpoints: [checkpoint]))
        let second = renew(&lease, at: 5_000, wanting: [])
        #expect(second == NearRenewal(position: 1))
    }

    @Test func onlyANewInterestIsRequestedAtOnce() {
        var lease = NearLease()
        _ = renew(&lease, at: 1_000, wanting: [rows])
        lease.finish(.confirmed(position: 1, checkpoints: [checkpoint]))
        let early = renew(&lease, at: 1_010, wanting: [sessions])
        #expect(early?.interests == [rows, sessions])
        lease.finish(.failed)
        let repeated = renew(&lease, at: 1_020, wanting: [rows, sessions])
        #expect(repeated == nil)
    }

    @Test func hotCopyIsReportedOncePerRenewal() {
        var lease = NearLease()
        for milliseconds: Int64 in [1_000, 2_000] {
            let now = MonotonicTime(milliseconds: milliseconds)
            for _ in 0..<100 {
                [UInt8]([5]).withUnsafeBytes { lease.recordCopyRead(of: $0, hash: 5, rows, clock: .zero, now: now) }
            }
            let renewal = renew(&lease, at: milliseconds, wanting: [])
            #expect(renewal?.reads.map(\.clocks.count) == [1])
            lease.finish(.failed)
        }
    }

    @Test func renewalThatPrecedesASuspensionGrantsNoPermit() {
        var lease = NearLease()
        _ = renew(&lease, at: 1_000, wanting: [rows])
        lease.endReadLease()
        lease.finish(.confirmed(position: 1, checkpoints: [checkpoint]))
        #expect(lease.permits.permit(for: rows) == nil)
    }

    @Test func interestsAndCheckpointsAreDecoded() throws {
        var lease = NearLease()
        let request = renew(&lease, at: 1_000, wanting: [rows, sessions])
        let renewal = try #require(request)
        #expect(try renewal.bytes.withUnsafeBytes { try NearRenewal($0) } == renewal)
        let confirmation = NearConfirmation(number: 1, position: 2, checkpoints: [.zero, checkpoint])
        #expect(try confirmation.bytes.withUnsafeBytes { try NearConfirmation($0) } == confirmation)
    }

    @Test func tooManyInterestsOrCheckpointsAreRejected() {
        let count = ReplicaInterest.countMax + 1
        var renewal = NearRenewal(position: 0)
        renewal.interests = Array(repeating: rows, count: count)
        #expect(throws: WireError.self) { try renewal.bytes.withUnsafeBytes { try NearRenewal($0) } }
        let confirmation = NearConfirmation(number: 1, position: 2, checkpoints: Array(repeating: checkpoint, count: count))
        #expect(throws: WireError.self) { try confirmation.bytes.withUnsafeBytes { try NearConfirmation($0) } }
    }
}
