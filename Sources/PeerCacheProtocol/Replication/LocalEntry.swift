internal import PeerCacheCore
internal import PeerCacheStore

/// A snapshot of a local entry, taken when a transfer batch is requested or arrives.
struct LocalEntry {
    let id: KeyID
    let key: OwnedKey
    let stamp: Stamp
    let isRemoval: Bool

    init(_ id: KeyID, _ key: UnsafeRawBufferPointer, _ info: EntryInfo) {
        self.id = id
        self.key = OwnedKey(cache: id.cache, bytes: Array(key))
        stamp = info.stamp
        isRemoval = info.isTombstone && !info.isAbsence
    }
}
