/// What one peer asks of another.
///
/// A ``Message`` adds the cache, the key, and a content or a body if the request has one. Each case names the ``Response`` that reports
/// success. `RequestCodec.swift` maps the cases to the wire format.
package enum Request: Sendable {
    // MARK: Reads

    /// Reads a key at its owner, which loads it if necessary. Returns `value`, `absent`, `noLoader` or `load`.
    /// - Parameter known: In a strict cache, the latest stamp that the voters have reported.
    case get(loadedBy: Loader, known: Stamp = .zero, keepsNear: Bool = false)
    /// Reads the ``WireKeys`` of the body at their owner. Returns `values`.
    case getMany(keepsNear: Bool)
    /// Reads a key at a replica because the owner is unresponsive. Returns `value` or `absent`.
    case getFromReplica(allowsExpired: Bool)
    /// Returns whatever the receiver has stored, even if its replica is out of sync, as `value` or `absent`.
    case fetch(allowsExpired: Bool, onlyIfSmall: Bool)
    /// Asks the owner of a strict cache's key to load it again. It has no response.
    case refresh(above: Stamp)
    /// Reports how a caller's load has ended. The content is the value, or the text of the error. Returns `ok`, or a stale `value`.
    case endLease(UInt64, replacing: Stamp, LeaseOutcome)
    /// Returns the metadata of a key as `inspected`.
    case inspect
    /// Lists keys. The body and the response's `body` are a ``WireListing``.
    case listKeys(placement: UInt64)

    // MARK: Writes

    /// Stores the content at the key's owner, which mints its stamp. Returns `written` or `superseded`.
    /// - Parameter fence: The time at which the caller's last unanswered write began.
    case write(begun: Stamp, fence: Stamp, keepsNear: Bool)
    /// Writes the ``WirePairs`` of the body. Returns `writtenMany`.
    case writeMany(begun: Stamp, fence: Stamp, ttl: Duration?, jitter: Jitter, isRemoval: Bool)
    /// Removes a key if it is older than a write that its previous owner has acknowledged. Returns `written`.
    case removeOlder(than: Stamp)
    /// Reads a key without loading it, usually to update it. Returns `look`.
    case look(isReadOnly: Bool, wantsTurn: Bool)
    /// Stores the content if the key's latest stamp is still `expected`. Returns `written` or `superseded`.
    case change(begun: Stamp, expected: Stamp, turn: UInt64, keeps: Change.Kept)
    /// Gives up a turn without writing. It has no response.
    case endTurn(UInt64)
    /// Empties the cache up to a stamp. Returns `ok`.
    case clear(upTo: Stamp, RemovalScope)
    /// Applies the ``WireTagRemovals`` of the body. Returns `ok`.
    case removeTags(RemovalScope)
    /// Removes tags in the form that peers of commit a5176cb use. Returns `ok`.
    case removeLegacyTags(ValueTags, upTo: Stamp, RemovalScope)

    // MARK: Replication

    /// Stores the content at a replica, under the owner's stamp. Returns `applied`.
    case replicate(Stamp)
    /// Tells a replica which keys the owner has served. The body is the hashes of a ``RecentReads/Notice``.
    case noteReads
    /// Changes nothing. Returns `clock`, after the receiver has handled all earlier requests.
    case readClock
    /// Renews the sender's ``OwnershipLease``. Returns `ok`.
    case renewLease
    /// Asks for a report on slots, or says that the receiver has missed writes. The bodies are those of ``PageWriter``, as in the next two.
    case claim(placement: UInt64)
    /// Asks for a transfer batch. A takeover only gets slots of primary-backup caches, and only under its placement.
    case pull(isTakeover: Bool = false, allowsExpired: Bool = false, since: UInt64 = 0, placement: UInt64 = 0)
    /// Asks which buckets differ.
    case compare

    // MARK: Plug-ins

    /// Announces the ``WireCaches`` of the body. Returns `ok`.
    case introduce
    /// Returns the receiver's status for the admin page, as a JSON `body`.
    case status
    /// Offers the stamp of an `Everywhere` value. Returns `everywhere`.
    case compareEverywhere(Stamp, placement: UInt64)
    /// Asks a voter what it knows of a key. Returns `value` or `vote`. The scheme is nil if the sender's is invalid.
    case quorumRead(QuorumScheme?, placement: UInt64, value: WantedValue)
    /// Stores the content at a voter. Returns `applied`.
    case quorumStore(QuorumScheme?, placement: UInt64, Stamp)
    /// Makes a voter leave its earlier placements. The bodies are those of ``PageWriter``.
    case seal(placement: UInt64)
    /// Locks and reads the ``WireKeys`` of the body for a transaction. With the token 0, it only reads them.
    case lock(token: UInt64, waitMilliseconds: UInt64, isReadOnly: Bool, wantsValues: Bool = false, scheme: QuorumScheme? = nil)
    /// Releases a transaction's locks on the ``WireKeys`` of the body.
    case unlock(token: UInt64)
    /// Returns `ok` if none of the ``WireKeys`` of the body is locked for writing or has been written since the stamp.
    case validate(since: Stamp)
    /// Reports a write in another region. The key is removed unless its value has the digest. If `expected` is not zero, the content is
    /// stored instead, provided that the key still has that stamp. Returns `outdated`.
    case outdate(digest: UInt64, expected: Stamp)
    /// Drops the entries of the ``BucketSet`` in the body, because another region may have written them. Returns `ok`.
    case outdateBuckets(placement: UInt64)
    /// Hands over the ``BucketSet`` that a leaving peer still has to report. The message's cache name is the region. Returns `ok`.
    case owe

    /// Who runs the loader if the key is missing.
    package enum Loader: Sendable { case owner, callerIfOwnerCannot, caller }

    /// How a load at a caller has ended. An `unstored` result goes only to the readers that wait for it.
    package enum LeaseOutcome: Sendable { case loaded, unstored, failed, tooLong, abandoned }

    package enum WantedValue: Sendable { case none, ifSmall, always }
}

/// The circumstances of a removal that goes to all members.
package struct RemovalScope: Sendable {
    /// The removal is acknowledged only under this placement. Zero accepts any.
    package let placement: UInt64
    /// Another region has sent the removal, and tells the remaining regions itself.
    package let isFromRegion: Bool

    package init(placement: UInt64 = 0, isFromRegion: Bool = false) { (self.placement, self.isFromRegion) = (placement, isFromRegion) }
}

/// A request together with what it refers to, ready to be sent.
package struct Message: Sendable {
    package let request: Request
    package let cache: [UInt8]
    /// The fingerprint of the cache's types, or zero if they are not to be checked.
    package let fingerprint: UInt32
    package let key: [UInt8]
    package let content: Content?
    package let body: [UInt8]

    package init(
        _ request: Request, cache: [UInt8] = [], fingerprint: UInt32 = 0, key: [UInt8] = [], content: Content? = nil, body: [UInt8] = []
    ) {
        (self.request, self.cache, self.fingerprint) = (request, cache, fingerprint)
        (self.key, self.content, self.body) = (key, content, body)
    }
}
