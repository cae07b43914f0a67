import PeerCacheCore
import PeerCacheProtocol
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct WireListingTests {
    private func read(_ bytes: [UInt8]) throws -> WireListing {
        try bytes.withUnsafeBytes { try WireListing($0) }
    }

    @Test func listingRoundTrips() throws {
        var slots = SlotSet()
        for listing in [WireListing(next: 0), WireListing(next: BucketIndex.count, keys: [1, 0, 7])] {
            #expect(try read(listing.bytes) == listing)
        }
        slots.insert(Slot(hash: .max))
        let listing = WireListing(next: 131_071, slots: slots, keys: [UInt8](repeating: 0, count: 100_000))
        #expect(try read(listing.bytes) == listing)
    }

    @Test func malformedListingIsRejected() {
        let tooFar = WireListing(next: BucketIndex.count + 1).bytes
        for bytes in [tooFar, [0x12, 3, 1, 2, 3], [0x1A, 200], [0xFF]] as [[UInt8]] {
            #expect(throws: WireError.self) { try read(bytes) }
        }
    }
}
