internal import Synchronization

/// Relaxed atomic loads and stores on the store's memory, which compile to plain moves on x86-64 and arm64. Lock-free readers race with
/// writers, so every word that a reader can reach must be written through this type.
enum RelaxedAtomics {
    static let wordBytes = 8

    static func load(_ address: UnsafeRawPointer) -> UInt64 {
        address.assumingMemoryBound(to: Atomic<UInt64>.self).pointee.load(ordering: .relaxed)
    }

    static func load32(_ address: UnsafeRawPointer) -> UInt32 {
        address.assumingMemoryBound(to: Atomic<UInt32>.self).pointee.load(ordering: .relaxed)
    }

    static func store(_ address: UnsafeMutableRawPointer, _ word: UInt64) {
        address.assumingMemoryBound(to: Atomic<UInt64>.self).pointee.store(word, ordering: .relaxed)
    }

    static func store32(_ address: UnsafeMutableRawPointer, _ word: UInt32) {
        address.assumingMemoryBound(to: Atomic<UInt32>.self).pointee.store(word, ordering: .relaxed)
    }

    /// Copies whole words. Both addresses must be aligned to 8 bytes.
    static func copy(to target: UnsafeMutableRawPointer, from source: UnsafeRawPointer, bytes: Int) {
        var offset = 0
        while offset < bytes {
            store(target + offset, load(source + offset))
            offset &+= wordBytes
        }
    }
}
