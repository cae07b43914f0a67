import PeerCacheCore
import PeerCacheStore
import Testing

/// The only key of a ``ScriptedQuorum``. Its hash puts it in one of the first slots, which keeps each peer's per-slot tables small.
struct ScriptedKey {
    private static let slotIndex: UInt8 = 48
    private static let bucketIndex: UInt8 = 3

    let bytes = [slotIndex, bucketIndex, 0]
    let id: KeyID

    /// The key's hash. The top 14 bits select the slot, and the next 3 bits select the bucket within that slot.
    let hash: UInt64

    var slot: Slot { id.slot }

    init() throws {
        let secretBytes = (0..<HashSecret.byteCount).map { UInt8(truncatingIfNeeded: $0 &* 37) }
        let secret = try #require(HashSecret(secretBytes))
        let lowBits = bytes.withUnsafeBytes { secret.hash($0) } >> 17
        hash = (UInt64(Self.slotIndex) << 50) | (UInt64(Self.bucketIndex) << 47) | lowBits
        id = KeyID(hash: hash, cache: CacheIndex(0))
    }
}
