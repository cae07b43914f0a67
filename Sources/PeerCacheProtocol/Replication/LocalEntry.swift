internal import PeerCacheCore
internal import PeerCacheStore

/// A snapshot of a local entry, taken when a transfer batch arrives.
struct LocalEntry {
    let id: KeyID
    let key: OwnedKey
    let stamp: Stamp
    let isRemoval: Bool
}
