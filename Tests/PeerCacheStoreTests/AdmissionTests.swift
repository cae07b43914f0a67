import PeerCacheTestTraits
import Testing

@testable import PeerCacheStore

/// Tests how large a session store can be, and still take logins after another cache has grown to its limit.
@Suite(.parallel) struct AdmissionTests {
    private static let storeBytes = 48_000_000
    private static let loginBytes = 2_000

    private func admitsLogin(holdingPercent percent: Int, afterFloodOf flood: Admission, isPreferred: Bool) -> Bool {
        let storeBytes = Self.storeBytes
        let sessionBytes = storeBytes / 100 * percent
        let firstLimit = flood.bytesMax(storeBytes: storeBytes, otherBytes: sessionBytes, wasOverfilled: false, isPreferred: isPreferred)
        let isOverfilled = sessionBytes + firstLimit > Admission.normalBytesMax(storeBytes: storeBytes)
        // A flood that overfills the store can raise its own limit.
        let floodBytes = flood.bytesMax(
            storeBytes: storeBytes,
            otherBytes: sessionBytes,
            wasOverfilled: isOverfilled,
            isPreferred: isPreferred
        )
        let bytesMax = Admission.newKey.bytesMax(
            storeBytes: storeBytes,
            otherBytes: floodBytes,
            wasOverfilled: isOverfilled,
            isPreferred: true
        )
        return sessionBytes + Self.loginBytes <= bytesMax
    }

    @Test(arguments: [Admission.newKey, .growth]) func floodOfAnOrdinaryCacheSparesLogins(flood: Admission) {
        for percent in 0...55 {
            #expect(admitsLogin(holdingPercent: percent, afterFloodOf: flood, isPreferred: false), "\(percent) %")
        }
    }

    @Test(arguments: [Admission.newKey, .growth]) func floodOfAPreferredCacheSparesASmallerOne(flood: Admission) {
        for percent in 0...40 {
            #expect(admitsLogin(holdingPercent: percent, afterFloodOf: flood, isPreferred: true), "\(percent) %")
        }
    }

    @Test(arguments: [false, true]) func floodFromOtherPeersSparesASmallerCache(isPreferred: Bool) {
        for percent in 0...40 {
            #expect(admitsLogin(holdingPercent: percent, afterFloodOf: .essential, isPreferred: isPreferred), "\(percent) %")
        }
    }

    @Test func floodOfMarkersSparesLogins() {
        for percent in 0...29 {
            #expect(admitsLogin(holdingPercent: percent, afterFloodOf: .marker, isPreferred: true), "\(percent) %")
        }
    }
}
