package import PeerCacheCore
package import PeerCacheMembership

/// The operation that a request asks for. The raw values are sent on the wire, so they can be added but never changed.
/// `code-map.md, "Adding a request type"` lists the files to change for a new kind.
package enum RequestKind: UInt32, Sendable {
    /// Reads one key. The owner loads it on a miss.
    case get = 1
    /// Reads several keys from one owner. The payload is a ``WireKeys``, and the response is a ``WireItems`` that omits large values.
    case getMany = 2
    /// Stores a value. The owner creates the stamp.
    case set = 3
    /// Removes a key. The owner creates the stamp.
    case remove = 4
    /// Replicates a value or tombstone from the owner, with its stamp.
    case replicate = 5
    /// Returns the receiver's clock reading, which the first round of `removeAll` needs. It also returns the receiver's replication
    /// progress, which the caller's journal needs. The request has no side effects, so it is also used to probe an unresponsive peer.
    case readClock = 6
    /// Raises a cache's watermark to the stamp, in the second round of `removeAll`.
    case clear = 7
    /// Returns the metadata of a key's entry, without reading or loading the value.
    case inspect = 8
    /// Asks for a report on slots that the sender owns, is gaining or has lost. The payload is a `SlotReportRequest`. The response is a `SlotReportResponse`.
    case slotReport = 9
    /// Fetches a transfer batch of some slots. The payload is a `Pull`, and the response is a `TransferBatch`.
    case pull = 10
    /// Asks which buckets differ. The payload is a `Compare`, and the response is a `Compare` that lists only the differing buckets.
    case compare = 11
    /// Asks a voter to stop voting under all earlier placements. The payload is a `Seal`, and the response is a `SealResponse`.
    case seal = 12
    /// Reads a key of a strict cache from one voter. The response counts as a vote only for the placement that the request names.
    case quorumRead = 13
    /// Stores a strict cache's write at one voter. The response counts as a vote only for the placement that the request names.
    case quorumStore = 14
    /// Sends the owner a value that the caller loaded under a lease. The stamp identifies the old value that came with the lease.
    case endLease = 21
    /// Removes a key's entry if it is older than the stamp. The stamp belongs to a write that a former owner acknowledged, but may not have
    /// replicated before it died.
    case removeOlder = 20
    /// Reads a key's entry and latest known stamp from its owner, without loading it.
    case readForUpdate = 24
    /// Sets or removes a key, provided that it has not changed since the caller's `readForUpdate` request. The `tombstone` flag selects a removal.
    case compareAndSet = 25
    /// Lists a cache's keys. The request and the response both carry a ``WireListing``.
    case listKeys = 26
    /// Announces the sender's caches in a ``WireCaches``. A receiver that has not registered them starts storing and serving their values.
    case announceCaches = 28
    /// Returns the peer's status as JSON for admin pages. It is only displayed, and peers do not act on it.
    case status = 30
    /// Tells the owner that another region has written a key. The owner removes its value unless the value matches `digest`. A digest of
    /// zero means that the write was a removal. The request works differently if `expectedStamp` is set. The owner then checks that the key
    /// still has that stamp, and if so stores the request's value, if there is one.
    case invalidateFromRegion = 31
    /// Invalidates buckets that another region has written to. The payload is a ``BucketSet``.
    case invalidateBuckets = 32
    /// Passes on the bucket invalidations that a leaving peer has not sent yet. The payload is a ``BucketSet``. The `cache` field names the
    /// region that must receive them.
    case handOffDirtyBuckets = 33

    /// Sets several keys, or removes them if the `tombstone` flag is set. The payload is a ``WirePairs``. The response has the first
    /// write's stamp and one byte per key. A byte of 1 means that the key must be retried individually.
    case writeMany = 34
    /// Compares the stamps of an `Everywhere` value. If the receiver's value is newer, the receiver returns it. If it is older, the
    /// receiver catches up before it responds.
    case compareEverywhere = 35
    /// Renews the sender's ``OwnershipLease``. The receiver responds with `notOwner` if it has declared the sender dead.
    case renewLease = 50
    /// Tells a replica which keys have been read at the owner. The payload contains the key hashes of a ``RecentReads/Notice``.
    case reportReads = 51
    /// Renews the sender's near-cache entries. The payload is a ``NearRenewal``, and the response is a ``NearConfirmation``.
    case renewNear = 52
    /// Removes the values that have any of the given tags. The payload is a ``WireTagRemovals``.
    case removeTags = 60
    /// Locks and reads the keys in a ``WireKeys`` for a transaction. `updateLock` is the transaction's ID, or zero to read without locking.
    /// `ttlMilliseconds` is the caller's timeout. The request can have the `wantsValue` and `readOnly` flags. The response is a `LockReply`,
    /// which may stop before the end of the key list.
    case lock = 80
    /// Releases the locks of the transaction whose ID is in `updateLock`. The payload is a ``WireKeys``.
    case unlock = 81
    /// Responds with `conflict` if one of the ``WireKeys`` is locked for writing, or has been written since `expectedStamp`.
    case validate = 82
    /// Counts a request against a rate limit at the key's owner. The payload is a `RateLimitRequest`, and the response a `RateLimitAnswer`.
    case takeFromRateLimit = 90
    /// Delivers a channel's message, or a notice about the sender's messages. The payload is a `ChannelPacket`. No response is sent.
    case publish = 91

    /// Whether the request's payload is an application value.
    package var carriesValue: Bool {
        switch self {
        case .set, .replicate, .quorumStore, .endLease, .compareAndSet:
            true
        default:
            false
        }
    }
}

extension RequestKind: CustomStringConvertible {
    /// The operation's name in traces. Users search for these names, so they do not follow the names of the cases.
    package var description: String {
        switch self {
        case .get:
            "get"
        case .getMany:
            "getMany"
        case .set:
            "set"
        case .remove:
            "remove"
        case .replicate:
            "apply"
        case .readClock:
            "readClock"
        case .clear:
            "clearCache"
        case .inspect:
            "inspect"
        case .slotReport:
            "claim"
        case .pull:
            "pull"
        case .compare:
            "compare"
        case .seal:
            "seal"
        case .quorumRead:
            "read"
        case .quorumStore:
            "store"
        case .endLease:
            "fill"
        case .removeOlder:
            "removeOlder"
        case .readForUpdate:
            "look"
        case .compareAndSet:
            "change"
        case .listKeys:
            "keys"
        case .announceCaches:
            "introduce"
        case .status:
            "status"
        case .invalidateFromRegion:
            "outdate"
        case .invalidateBuckets:
            "outdateBuckets"
        case .handOffDirtyBuckets:
            "owe"
        case .writeMany:
            "setMany"
        case .compareEverywhere:
            "everywhere"
        case .renewLease:
            "renewLease"
        case .reportReads:
            "noteReads"
        case .renewNear:
            "renewNear"
        case .removeTags:
            "removeTags"
        case .lock:
            "lock"
        case .unlock:
            "unlock"
        case .validate:
            "validate"
        case .takeFromRateLimit:
            "take"
        case .publish:
            "publish"
        }
    }
}

/// The bits of `Request.flags`. Their meaning depends on the kind of request.
package struct RequestFlags: OptionSet, Sendable {
    package let rawValue: UInt32

    package init(rawValue: UInt32) {
        self.rawValue = rawValue
    }

    // Other modules would call the unspecialized versions of these methods that `OptionSet` provides.
    package func contains(_ flags: RequestFlags) -> Bool {
        rawValue & flags.rawValue == flags.rawValue
    }

    package mutating func formUnion(_ flags: RequestFlags) {
        self = RequestFlags(rawValue: rawValue | flags.rawValue)
    }

    /// The empty set. It is cheaper than the literal `[]`, which calls an unspecialized initializer at every use.
    package static var none: RequestFlags { RequestFlags(rawValue: 0) }
    /// The owner is unresponsive, so the receiving replica should answer the read from its store, without loading.
    package static let fallback = RequestFlags(rawValue: 1)
    /// The write is a removal.
    package static let tombstone = RequestFlags(rawValue: 2)
    /// In a `replicate` request, means that the value came from a loader and is subject to the admission policy.
    package static let fill = RequestFlags(rawValue: 4)
    /// Marks a request that is part of a slot transfer. A `get` that also has the `fallback` flag returns the key's entry, or the latest
    /// known stamp if there is no entry. A `pull` treats a slot as absent if the receiver stores it only for strict caches.
    package static let transfer = RequestFlags(rawValue: 8)
    /// In a `quorumRead` or `lock` request, asks the receiver to include the value.
    package static let wantsValue = RequestFlags(rawValue: 16)
    /// In a `get`, `getMany` or `set` request, means that the caller wants to keep a near-cache entry and receive invalidations for it.
    package static let usesNear = RequestFlags(rawValue: 1 << 16)
    /// Asks for the value only if it fits in the response's frame. The caller fetches a larger value later, from an up-to-date replica.
    package static let onlyIfSmall = RequestFlags(rawValue: 1 << 17)
    /// In a `pull` or a `fallback` read, asks for expired values too. The sender keeps them for the same time as the receiver.
    package static let allowsExpired = RequestFlags(rawValue: 1 << 18)
    /// In a strict cache's `get` request, asks the owner to refresh the value that has the request's stamp. No response is sent.
    package static let refresh = RequestFlags(rawValue: 1 << 19)
    /// In a `get` request, means that the caller can load the key itself. The owner may then respond with the status `load`.
    package static let callerLoads = RequestFlags(rawValue: 1 << 20)
    /// In an `endLease` request, asks the owner to pass the value to the waiters without storing it. If `failed` and `tombstone` are also set,
    /// the caller loaded a value that is too large to send.
    package static let unstored = RequestFlags(rawValue: 1 << 21)
    /// In an `endLease` request, means that the loader threw the error that the payload describes. If `tombstone` is also set, the caller has
    /// abandoned the load instead.
    package static let failed = RequestFlags(rawValue: 1 << 22)
    /// In a `compareAndSet` request, means that the new value keeps the expiry of the old one.
    package static let preservesExpiry = RequestFlags(rawValue: 1 << 24)
    /// In a `readForUpdate` request, means that the caller lost a conflict and wants to wait for the key's update lock. In a `compareAndSet` request, means
    /// that the caller releases the lock without writing.
    package static let updateLock = RequestFlags(rawValue: 1 << 25)
    // Do not reuse bit 26, which commit 2917800d sets.
    /// In a `get` request, means that the caller can load the key itself, but wants to do so only if the owner has no loader.
    package static let callerLoadsIfOwnerCannot = RequestFlags(rawValue: 1 << 27)
    /// In a `compareAndSet` request, means that the new value keeps the tags of the old one.
    package static let preservesTags = RequestFlags(rawValue: 1 << 28)
    /// In a `clear` request, means that the sender is in another region. The sender notifies all other regions itself.
    package static let fromRegion = RequestFlags(rawValue: 1 << 29)
    /// In a `readForUpdate` request, means that the caller will not write the key afterwards. The owner therefore responds without waiting for the
    /// key's update lock. An owner running an older version may grant the lock anyway.
    package static let readOnly = RequestFlags(rawValue: 1 << 30)
    /// All flags that this version knows.
    package static let all: RequestFlags = [
        .fallback, .tombstone, .fill, .transfer, .wantsValue, .usesNear, .onlyIfSmall, .allowsExpired, .refresh, .callerLoads, .unstored,
        .failed,
        .preservesExpiry, .updateLock, .callerLoadsIfOwnerCannot, .preservesTags, .fromRegion, .readOnly,
    ]
}

/// The outcome of a request. The raw values are sent on the wire, so they can be added but never changed.
package enum ResponseStatus: UInt32, Sendable {
    /// The value was found, or the write was stored.
    case ok = 1
    /// The key has no value. Either the loader found none, or the key is not cached and cannot be loaded.
    case absent = 2
    /// The receiver does not serve the key. If both peers have the same placement, the receiver is still taking the slot over.
    case notOwner = 3
    /// The owner has no loader for this cache.
    case noLoader = 4
    /// The owner's loader threw an error, which `message` describes.
    case loadFailed = 5
    case overloaded = 6
    /// The two peers use different key types, value types or codecs for this cache.
    case incompatible = 7
    /// The receiver does not know this kind of request.
    case unsupported = 8
    // Do not reuse 9 and 11, which older versions send.
    case valueTooLarge = 10
    /// The `replicate` request had no effect, because the receiver already has a newer entry.
    case superseded = 12
    /// The receiver of a `replicate` request did not keep the entry, but its eviction watermark now rejects older writes.
    case discarded = 13
    /// The receiver of a `replicate` request does not store the slot.
    case notReplica = 14
    case clockSkew = 15
    case shuttingDown = 16
    /// The deadline passed at the receiver.
    case timedOut = 17
    case malformed = 18
    /// The receiver of a `quorumRead` or `quorumStore` request is not voting on the slot yet.
    case abstained = 19
    /// The receiver of a `quorumRead` request has a value, but did not send it.
    case valueOmitted = 20
    /// The receiver of a `quorumRead` request has a tombstone or an expired entry.
    case removed = 21
    /// The `set` or `remove` was not applied, because its deadline had passed. A caller that is still waiting retries.
    case tooLate = 22
    /// The owner asks the caller to load the key and to send the result in an `endLease` request. The `lease` field holds the lease. Only a
    /// `get` with the `callerLoads` flag receives this status. If the response has a time to live, it also carries the old value.
    case load = 23
    /// The `compareAndSet` was not applied, because the key's latest known stamp has changed.
    case conflict = 24
}

extension ResponseStatus: CustomStringConvertible {
    /// The status's name in traces and error messages. Users search for these names, so they do not follow the names of the cases.
    package var description: String {
        switch self {
        case .ok:
            "ok"
        case .absent:
            "absent"
        case .notOwner:
            "notOwner"
        case .noLoader:
            "noLoader"
        case .loadFailed:
            "loadFailed"
        case .overloaded:
            "overloaded"
        case .incompatible:
            "incompatible"
        case .unsupported:
            "unsupported"
        case .valueTooLarge:
            "valueTooLarge"
        case .superseded:
            "superseded"
        case .discarded:
            "forgotten"
        case .notReplica:
            "notHolder"
        case .clockSkew:
            "clockSkew"
        case .shuttingDown:
            "shuttingDown"
        case .timedOut:
            "timedOut"
        case .malformed:
            "malformed"
        case .abstained:
            "abstained"
        case .valueOmitted:
            "held"
        case .removed:
            "removed"
        case .tooLate:
            "tooLate"
        case .load:
            "load"
        case .conflict:
            "overtaken"
        }
    }
}

/// The limits that both ends of a connection must agree on. Sizes are checked before any memory is allocated.
package enum WireLimits {
    /// The maximum size of a frame's payload.
    package static let frameBytesMax = 320 * 1024
    /// Larger values are sent in chunks of this size.
    package static let chunkBytes = 256 * 1024
    package static let keyBytesMax = 1024
    /// Callers stop waiting for a peer that has been unresponsive for this long, even if their deadline is later.
    package static let unresponsiveMilliseconds: UInt64 = 2_500
    package static let cacheNameBytesMax = 128
    package static let messageBytesMax = 1024
    /// A larger trace context is omitted by the sender and ignored by the receiver.
    package static let traceBytesMax = 1024
    /// The maximum number of items in a repeated field.
    package static let itemsMax = 4096
    /// The maximum number of keys in a `getMany` request.
    package static let keysMax = 1024
    package static let membersMax = 4096
    /// The upper bound for the configurable value size limit.
    package static let valueBytesCeiling = 64 * 1024 * 1024
    /// Once a frame reaches this size, the next item starts a new frame.
    package static let frameBytesTarget = 64 * 1024
    /// The number of items at which a frame is full. Receivers reject frames that exceed ``itemsMax`` or need too much memory to decode.
    package static let frameItemsTarget = 1024
}

/// The reason for a miss. The raw values are sent on the wire, so they can be added but never changed.
package enum WireMiss: UInt32, Sendable, CaseIterable {
    case neverHeld = 1
    case expired
    case evicted
    case removed
    case removedByTag
    case undecodable
    case ownerLost
}

/// A request in its wire form. Its pointers are valid only during the call that receives it, and must not be stored.
package struct WireRequest {
    package var id: UInt64 = 0
    package var kind: RequestKind
    package var deadlineMilliseconds: UInt32 = 0
    package var cache: UnsafeRawBufferPointer
    package var fingerprint: UInt32 = 0
    package var key = UnsafeRawBufferPointer(start: nil, count: 0)
    package var value = UnsafeRawBufferPointer(start: nil, count: 0)
    /// The time to live, or `nil` if the entry does not expire.
    package var ttlMilliseconds: UInt64?
    /// In a `set`, `remove` or `compareAndSet` request, this is the caller's clock reading when it sent the request.
    package var stamp = Stamp.zero
    /// In a `compareAndSet`, `invalidateFromRegion` or `validate` request, the stamp that the receiver compares with the key's stamp. In a `set`, `remove` or
    /// `writeMany` request, the start time of the caller's last unanswered write. If that older write still arrives, the owner rejects it.
    package var expectedStamp = Stamp.zero
    package var flags = RequestFlags.none
    /// The size of a value that follows in chunks, or zero if the value is inline.
    package var chunkedBytes: UInt64 = 0
    /// The digest of the sender's placement.
    package var placement: UInt64 = 0

    /// The update lock token. `readForUpdate` returns it, and `compareAndSet` sends it back. It is stored in `placement`.
    package var updateLock: UInt64 {
        get { placement }
        set { placement = newValue }
    }

    /// In an `invalidateFromRegion` request, the digest of the value that the receiver may keep. It is stored in the `placement` field.
    package var digest: UInt64 {
        get { placement }
        set { placement = newValue }
    }

    /// In a `writeMany` request, the jitter that shortens each value's time to live. It is stored in the `placement` field.
    package var jitter: Jitter {
        get { Jitter(scaledFraction: placement) }
        set { placement = newValue.scaledFraction }
    }

    /// In an `endLease` request, the lease under which the caller loaded the key.
    package var lease: UInt64 = 0
    /// The quorum sizes of a strict cache (``QuorumSizes/code``), or zero for other caches.
    package var quorumCode: UInt32 = 0
    /// The caller's trace context, as a sequence of null-terminated names and values.
    package var trace = UnsafeRawBufferPointer(start: nil, count: 0)
    /// The value's tags (``ValueTags/bytes``). If there are any, the request has a value even if the `tombstone` flag is set.
    package var tags = UnsafeRawBufferPointer(start: nil, count: 0)

    /// The time at which the caller stops waiting, in milliseconds since 1970 on the caller's clock. `UInt64.max` means no limit.
    ///
    /// Callers give up on an unresponsive owner before their deadline. They wait until the deadline only if the value is sent in chunks.
    package var limitMilliseconds: UInt64 {
        guard deadlineMilliseconds > 0, stamp.clock > 0 else { return .max }
        let deadline = UInt64(deadlineMilliseconds)
        return stamp.milliseconds + (value.count > WireLimits.chunkBytes ? deadline : min(deadline, WireLimits.unresponsiveMilliseconds))
    }

    package init(kind: RequestKind, cache: UnsafeRawBufferPointer) {
        self.kind = kind
        self.cache = cache
    }
}

/// A response in its wire form. Its pointers are borrowed, like those of ``WireRequest``.
package struct WireResponse {
    package var id: UInt64
    package var status: ResponseStatus
    package var value = UnsafeRawBufferPointer(start: nil, count: 0)
    package var ttlMilliseconds: UInt64?
    package var stamp = Stamp.zero
    package var chunkedBytes: UInt64 = 0
    package var message = UnsafeRawBufferPointer(start: nil, count: 0)
    package var placement: UInt64 = 0
    /// The number of the last invalidation sent before this response. Zero means that the value must not enter the near cache.
    ///
    /// Two responses reuse this field. A `readForUpdate` response stores the caller's update lock token here.
    /// An `invalidateFromRegion` response stores 1 here if the key may have been written in the responding peer's region too.
    package var nearNumber: UInt64 = 0
    /// If the status is `load`, the caller's lease to load the key.
    package var lease: UInt64 = 0
    /// The responding peer has replicated all its writes up to this clock reading.
    package var replicatedThrough: UInt64 = 0
    /// The reason why the key was not cached when the request arrived. It is set even if a `get` then loaded the key. If `inspect` finds no
    /// value, two other fields add detail. `ttlMilliseconds` says how long ago the value was dropped, and `stamp` is the removal's stamp.
    package var miss: WireMiss?
    /// The entry's source version, in caches that have them.
    package var sourceVersion: UInt64 = 0
    /// Whether the value is a stored entry that has expired.
    package var isExpired = false
    /// The value's tags.
    package var tags = UnsafeRawBufferPointer(start: nil, count: 0)

    package init(id: UInt64, status: ResponseStatus) {
        self.id = id
        self.status = status
    }
}

/// An owner's notice that some near-cache entries are stale.
package struct WireInvalidation: Hashable, Sendable {
    package enum Subject: Hashable, Sendable {
        /// The entry for the key with this hash is stale if it is older than the stamp.
        case key(hash: UInt64, below: Stamp)
        /// All entries that came from the sender are stale.
        case everything
    }

    package var subject: Subject
    /// The sequence number. Each sender numbers its invalidations to each receiver consecutively.
    package var number: UInt64

    package init(_ subject: Subject, number: UInt64) {
        self.subject = subject
        self.number = number
    }
}

/// The first message that each side of a connection sends.
package struct WireHello: Sendable {
    package var record: MemberRecord
    package var settings: SettingsFingerprint
    /// The weight of the sender's clock if the two peers disagree about the time (``ClusterTime/weight(members:at:)``).
    package var clockWeight = 0
    /// Identifies the user and the checkout of a peer in development mode. It is nil for other peers, and for those of 2917800d.
    package var developmentScope: UInt64?

    package init(record: MemberRecord, settings: SettingsFingerprint) {
        self.record = record
        self.settings = settings
    }
}

/// The settings that must be equal on all peers, so that they agree on each key's owner.
package struct SettingsFingerprint: Hashable, Sendable {
    package var hashKey: UInt64
    /// The version of the ``Placement`` algorithm. Increase it whenever the algorithm's result changes.
    package var placementRule: UInt32 = 1
    package var slots = UInt32(Slot.count)
    package var bucketsPerSlot = UInt32(BucketIndex.perSlot)

    package init(hashKey: UInt64) {
        self.hashKey = hashKey
    }
}

/// One item of a frame.
package enum WireMessage {
    case hello(WireHello)
    case request(WireRequest)
    /// A request of a kind that this version does not know. Respond to it with `unsupported`.
    case unknownRequest(id: UInt64)
    case response(WireResponse)
    case chunk(id: UInt64, isResponse: Bool, bytes: UnsafeRawBufferPointer)
    case chunksAcknowledged(chunks: Int)
    case cancel(id: UInt64)
    case invalidation(WireInvalidation)
    case gossip(GossipMessage)
    case goodbye(Goodbye)
}

/// The reason why a frame was rejected. The connection that carried it is closed.
package enum WireError: Error, Hashable, Sendable {
    case frameTooLong
    case undecodable
    case tooManyItems
    case keyTooLong
    case nameTooLong
    case badMember
    case misplacedHello
    case badChunk
    /// An observer sent a message that only members may send.
    case forbidden
    /// An encrypted frame was modified, forged, replayed or dropped in transit, or has an invalid length.
    case notAuthentic
}
