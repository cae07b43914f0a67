package import PeerCacheCore

/// The key that a load is for. Callers share a load only if their load keys are equal. This struct owns a copy of the key's bytes.
package struct LoadKey: Hashable, Sendable {
    /// Separates the loads of one key that must not be shared with each other.
    package enum Scope: Hashable, Sendable {
        /// A load whose result is not stored. All callers in this process may share it.
        case local
        /// Like `local`, but one of the callers runs its own closure.
        case localCallers
        /// A load at the key's owner, under the placement with this digest. If the placement changes during the load, the result is not
        /// stored, so later callers must start a new load.
        case placement(UInt64)
        /// The load of the one caller that holds the lease with this number.
        case lease(UInt64)
        /// The load of one audit or one reader, which is identified by a unique clock reading.
        case unshared(ClockReading)
    }

    package var bytes: [UInt8]
    package var scope: Scope
    /// The key's hash, computed with its cache's secret.
    package var hash: UInt64

    package init(bytes: [UInt8], scope: Scope = .local, hash: UInt64 = 0) {
        self.bytes = bytes
        self.scope = scope
        self.hash = hash
    }

    /// The key's bytes have been hashed already, and few loads of one key run at once.
    package func hash(into hasher: inout Hasher) {
        hasher.combine(hash)
    }
}
