internal import CPeerCacheXXHash

/// The 192-byte secret with which a cache hashes its keys. It is derived from the cluster's hash key and the cache's name. The secret
/// prevents an attacker from choosing keys that collide or that all belong to one peer.
package struct HashSecret: Sendable, CustomStringConvertible, CustomReflectable {
    package static let byteCount = 192
    private let memory: Memory

    private final class Memory: Sendable {
        // This is safe because the memory is only written in `init`, and lives as long as this object.
        nonisolated(unsafe) let start: UnsafeMutableRawPointer

        init(_ bytes: [UInt8]) {
            start = .allocate(byteCount: bytes.count, alignment: 64)
            bytes.withUnsafeBytes { UnsafeMutableRawBufferPointer(start: start, count: bytes.count).copyMemory(from: $0) }
        }

        deinit {
            start.deallocate()
        }
    }

    package init?(_ bytes: [UInt8]) {
        guard bytes.count == Self.byteCount else { return nil }
        memory = Memory(bytes)
    }

    /// The secret's address, for hot paths that must avoid reference counting. It is valid as long as this value or a copy of it exists.
    package var address: UnsafeRawPointer { UnsafeRawPointer(memory.start) }

    /// The description and the mirror omit the bytes, so that the secret does not appear in logs or crash reports.
    package var description: String { "HashSecret(redacted)" }
    package var customMirror: Mirror { Mirror(self, children: [:]) }

    /// Returns the key's XXH3-64 hash, computed with this secret. This takes linear time and does not allocate.
    package func hash(_ key: UnsafeRawBufferPointer) -> UInt64 {
        Self.hash(key, secretAt: memory.start)
    }

    /// Like ``hash(_:)``, but takes the secret's ``address``.
    package static func hash(_ key: UnsafeRawBufferPointer, secretAt address: UnsafeRawPointer) -> UInt64 {
        peercache_xxh3_64(key.baseAddress, key.count, address)
    }
}

/// Returns an XXH3-64 hash without a secret. Use it for cache names, ring points and digests, but never for users' keys.
package func publicHash(_ bytes: UnsafeRawBufferPointer, seed: UInt64 = 0) -> UInt64 {
    peercache_xxh3_64_seeded(bytes.baseAddress, bytes.count, seed)
}

package func publicHash(_ text: String, seed: UInt64 = 0) -> UInt64 {
    var text = text
    return text.withUTF8 { publicHash(UnsafeRawBufferPointer($0), seed: seed) }
}
