import PeerCacheCore
import PeerCacheStore
import PeerCacheTestTraits
import Testing

@testable import PeerCacheProtocol

@Suite(.parallel) struct NearLeaseTests {
    private func read(_ lease: inout NearLease, at now: Int64, key: [UInt8] = [1], cache: [UInt8] = [9]) {
        key.withUnsafeBytes { lease.recordRead(of: $0, in: cache, clock: ClockReading(rawValue: 5), now: MonotonicTime(milliseconds: now)) }
    }

    /// Returns the times at which renewals are sent if each one is confirmed immediately.
    private func renewals(_ lease: inout NearLease, from start: Int64) -> [Int64] {
        var times: [Int64] = []
        for now in stride(from: start, to: start + 20_000, by: 100) {
            if lease.beginRenewal(now: MonotonicTime(milliseconds: now), interval: .milliseconds(300)) != nil {
                times.append(now)
            }
            lease.finish(.confirmed(position: 1))
        }
        return times
    }

    @Test func confirmationCountsFromTheRequest() {
        var lease = NearLease()
        #expect(lease.beginRenewal(now: MonotonicTime(milliseconds: 1000), interval: .milliseconds(300)) == nil)
        for _ in 0..<5 {
            read(&lease, at: 1000)
        }
        #expect(lease.beginRenewal(now: MonotonicTime(milliseconds: 1000), interval: .milliseconds(300))?.position == 0)
        #expect(lease.beginRenewal(now: MonotonicTime(milliseconds: 3000), interval: .milliseconds(300)) == nil)
        #expect(lease.confirmedAt == nil)
        lease.finish(.confirmed(position: 7))
        #expect(lease.confirmedAt == MonotonicTime(milliseconds: 1000))
        #expect(lease.beginRenewal(now: MonotonicTime(milliseconds: 3000), interval: .milliseconds(300)) == NearRenewal(position: 7))
        lease.finish(.failed)
        #expect(lease.confirmedAt == MonotonicTime(milliseconds: 1000))
    }

    @Test func readLeaseCountsFromTheRequestAndEndsWithASuspension() {
        var lease = NearLease()
        read(&lease, at: 1000)
        lease.wantReadLease()
        #expect(lease.beginRenewal(now: MonotonicTime(milliseconds: 1000), interval: .milliseconds(300))?.wantsReadLease == true)
        lease.finish(.confirmed(position: 1, readLease: .seconds(60)))
        #expect(lease.readLeaseEnd == MonotonicTime(milliseconds: 1390))

        #expect(lease.beginRenewal(now: MonotonicTime(milliseconds: 1100), interval: .milliseconds(300)) != nil)
        lease.endReadLease()
        lease.finish(.confirmed(position: 1, readLease: .milliseconds(400)))
        #expect(lease.readLeaseEnd == .distantPast)
    }

    @Test func renewalsStopSoonerAfterFewReads() {
        var lease = NearLease()
        read(&lease, at: 1000)
        #expect(renewals(&lease, from: 1000) == [1000, 1300, 1600, 1900])
        for _ in 0..<100 {
            read(&lease, at: 30_000)
        }
        #expect(renewals(&lease, from: 30_000).last == 39_900)
    }

    @Test(arguments: [1, WireLimits.keyBytesMax]) func fullRenewalIsSentEarlyAndFitsInAFrame(keyBytes: Int) throws {
        var lease = NearLease()
        read(&lease, at: 1000)
        _ = lease.beginRenewal(now: MonotonicTime(milliseconds: 1000), interval: .milliseconds(300))
        lease.finish(.failed)
        for count in 0..<10_000 {
            read(&lease, at: 1000, key: Array(repeating: 1, count: keyBytes), cache: [UInt8(count % 3)])
        }
        let early = lease.beginRenewal(now: MonotonicTime(milliseconds: 1100), interval: .milliseconds(300))
        let renewal = try #require(early)
        #expect(renewal.reads.count == 3)
        #expect(renewal.bytes.count < WireLimits.chunkBytes)
        #expect(try renewal.bytes.withUnsafeBytes { try NearRenewal($0) } == renewal)
    }

    @Test func renewalWithInconsistentReadsIsRejected() {
        let renewal = NearRenewal(reads: [
            .init(cache: [9], keys: [1, 0, 7], clocks: [ClockReading(rawValue: 1), ClockReading(rawValue: 2)])
        ])
        #expect(throws: WireError.self) { try renewal.bytes.withUnsafeBytes { try NearRenewal($0) } }
    }
}

extension NearLease {
    /// Begins the renewal of a reader that is not a replica.
    fileprivate mutating func beginRenewal(now: MonotonicTime, interval: TimeSpan) -> NearRenewal? {
        beginRenewal(now: now, interval: interval, placement: 0) { .zero }
    }
}
