/// The bits of a request's `flags` field. Their meaning depends on the kind of request.
package struct RequestFlags: OptionSet, Sendable {
    package let rawValue: UInt32

    package init(rawValue: UInt32) {
        self.rawValue = rawValue
    }

    // Other modules would call the unspecialized versions of these methods that `OptionSet` provides.
    package func contains(_ flags: RequestFlags) -> Bool {
        (rawValue & flags.rawValue) == flags.rawValue
    }

    package mutating func formUnion(_ flags: RequestFlags) {
        self = RequestFlags(rawValue: rawValue | flags.rawValue)
    }

    /// The empty set. It is cheaper than the literal `[]`, which calls an unspecialized initializer at every use.
    package static var none: RequestFlags { RequestFlags(rawValue: 0) }
    /// The owner is unresponsive, so the receiving replica should answer the read from its store, without loading.
    package static let fromReplica = RequestFlags(rawValue: 1 << 0)
    /// The write is a removal.
    package static let tombstone = RequestFlags(rawValue: 1 << 1)
    /// In a `replicate` request, means that the value came from a loader and is subject to the admission policy.
    package static let fill = RequestFlags(rawValue: 1 << 2)
    /// In a `pull` request, means that a slot counts as absent if the receiver stores it only for strict caches.
    package static let takeover = RequestFlags(rawValue: 1 << 3)
    /// In a `fromReplica` read, asks for the key's entry, or for the latest known stamp if there is no entry. It shares the bit of
    /// ``takeover``.
    package static let fetch = takeover
    /// In a `quorumRead` or `lock` request, asks the receiver to include the value.
    package static let wantsValue = RequestFlags(rawValue: 1 << 4)
    /// In a `clear` request, asks the receiver to confirm that its tier has an earlier clear. It shares the bit of ``wantsValue``.
    package static let confirmsTier = wantsValue
    /// In a `get` request, means that the sender is taking the key's slot over from the receiver, and wants only a stored value.
    package static let fromSuccessor = RequestFlags(rawValue: 1 << 5)
    /// In a `get` or `getMany` request, means that the caller wants to run its own loader. It accompanies ``callerLoadsIfOwnerCannot``.
    package static let callerLoadsFirst = RequestFlags(rawValue: 1 << 6)
    /// In an `endLease` request that abandons the load, asks to keep the lease if other readers are waiting.
    package static let unlessAwaited = RequestFlags(rawValue: 1 << 7)
    /// In a `get`, `getMany` or `set` request, means that the caller wants to keep a near-cache entry and receive invalidations for it.
    package static let usesNear = RequestFlags(rawValue: 1 << 16)
    /// Asks for the value only if it fits in the response's frame. The caller fetches a larger value later, from an up-to-date replica.
    package static let onlyIfSmall = RequestFlags(rawValue: 1 << 17)
    /// In a `pull` or a `fromReplica` read, asks for expired values too. The sender keeps them for the same time as the receiver.
    package static let allowsExpired = RequestFlags(rawValue: 1 << 18)
    /// In a strict cache's `get` request, asks the owner to refresh the value that has the request's stamp. No response is sent.
    package static let refresh = RequestFlags(rawValue: 1 << 19)
    /// In a `get` request, means that the caller can load the key itself. The owner may then respond with the status `load`.
    /// In a `readForUpdate` request, it lets the owner continue without the tier.
    package static let callerCanLoad = RequestFlags(rawValue: 1 << 20)
    /// In an `endLease` request, asks the owner to pass the value to the waiters without storing it. If `failed` and `tombstone` are also
    /// set, the caller loaded a value that is too large to send.
    package static let unstored = RequestFlags(rawValue: 1 << 21)
    /// In an `endLease` request, means that the loader threw the error that the payload describes. If `tombstone` is also set, the caller
    /// has abandoned the load instead.
    package static let failed = RequestFlags(rawValue: 1 << 22)
    /// In a `compareAndSet` request, means that the new value keeps the expiry of the old one.
    package static let preservesExpiry = RequestFlags(rawValue: 1 << 24)
    /// In a `readForUpdate` request, means that the caller lost a conflict and wants to wait for the key's update lock. In a
    /// `compareAndSet` request, means that the caller releases the lock without writing.
    package static let updateLock = RequestFlags(rawValue: 1 << 25)
    // Bit 26 is retired.
    /// In a `get` request, means that the caller can load the key itself, but wants to do so only if the owner has no loader.
    package static let callerLoadsIfOwnerCannot = RequestFlags(rawValue: 1 << 27)
    /// In a `compareAndSet` request, means that the new value keeps the tags of the old one.
    package static let preservesTags = RequestFlags(rawValue: 1 << 28)
    /// In a `clear` request, means that the sender is in another region. The sender notifies all other regions itself.
    package static let fromRegion = RequestFlags(rawValue: 1 << 29)
    /// In a `readForUpdate` request, means that the caller will not write the key afterwards. The owner therefore responds without waiting
    /// for the key's update lock.
    package static let readOnly = RequestFlags(rawValue: 1 << 30)
    /// All flags that this version knows.
    package static let all: RequestFlags = [
        .fromReplica, .tombstone, .fill, .takeover, .wantsValue, .usesNear, .onlyIfSmall, .allowsExpired, .refresh, .callerCanLoad,
        .unstored, .failed, .preservesExpiry, .updateLock, .callerLoadsIfOwnerCannot, .preservesTags, .fromRegion, .readOnly,
        .fromSuccessor, .callerLoadsFirst, .unlessAwaited,
    ]
}
