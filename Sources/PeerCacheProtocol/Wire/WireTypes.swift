package import PeerCacheCore
package import PeerCacheMembership

/// The operation that a request asks for. The raw values are sent on the wire, so they can be added but never changed.
/// `Working.md, "Adding a request type"` lists the files to change for a new kind.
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
    case apply = 5
    /// Returns the peer's clock and replication progress. The first round of `removeAll` needs the clock, and the caller's journal needs
    /// the progress. The request has no side effects, so it also serves as a probe for an unresponsive peer.
    case readClock = 6
    /// Raises a cache's watermark to the stamp, in the second round of `removeAll`. Commit a5176cb sends it with `tags` to remove tags.
    case clearCache = 7
    /// Returns the metadata of a key's entry, without reading or loading the value.
    case inspect = 8
    /// Asks for a report on slots that the sender owns, is gaining or has lost. The payload is a `Claim`, and the response a `ClaimAnswer`.
    case claim = 9
    /// Fetches a transfer batch of some slots. The payload is a `Pull`, and the response is a `Page`.
    case pull = 10
    /// Asks which buckets differ. The payload is a `Compare`, and the response is a `Compare` that lists only the differing buckets.
    case compare = 11
    /// Asks a voter of strict caches to leave all earlier placements. The payload is a `Seal`, and the response is a `SealAnswer`.
    case seal = 12
    /// Reads a key of a strict cache from one voter under `placement`.
    case read = 13
    /// Stores a stamped write of a strict cache at one voter. Its acknowledgement counts as a vote under `placement`.
    case store = 14
    /// Delivers a load's result from the caller that holds the lease. The stamp identifies the old value that was sent with the lease.
    case fill = 21
    /// Removes a key's entry if it is older than the stamp. The stamp belongs to a write that a former owner acknowledged, but may not have
    /// replicated before it died.
    case removeOlder = 20
    /// Reads a key's entry and latest known stamp from its owner, without loading it.
    case look = 24
    /// Like `set`, or `remove` with the `tombstone` flag, but only if the key's latest known stamp is still the one that `look` returned.
    case change = 25
    /// Lists a cache's keys. The request and the response both carry a ``WireListing``.
    case keys = 26
    /// Announces the sender's caches in a ``WireCaches``. A receiver that has not registered them starts storing and serving their values.
    case introduce = 28
    /// Returns the peer's status as JSON for admin pages. It is only displayed, and peers do not act on it.
    case status = 30
    /// Removes a key that another region has written, unless the local value matches `digest`, which is zero for a removal.
    /// If `expectedStamp` is set, the request is a conditional write instead: its value is stored if the key still has that stamp. If such
    /// a request has no value, it only checks the stamp.
    case outdate = 31
    /// Invalidates buckets that another region has written to. The payload is a ``BucketSet``.
    case outdateBuckets = 32
    /// Hands off a leaving peer's unsent bucket invalidations. The payload is a ``BucketSet``, and `cache` names their target region.
    case owe = 33

    /// Sets several keys, or removes them with the `tombstone` flag. The payload is a ``WirePairs``. The response has the first write's
    /// stamp, and one byte per key, which is 1 if that key must be retried individually.
    case setMany = 34
    /// Compares stamps of an `Everywhere` value. If the receiver's value is newer, it returns the value. If older, it catches up first.
    case everywhere = 35
    /// Renews the sender's ``OwnershipLease``. The receiver responds with `notOwner` if it has declared the sender dead.
    case renewLease = 50
    /// Notifies a replica of the keys that the owner has served. The payload is the hashes of a ``RecentReads/Notice``.
    case noteReads = 51
    /// Removes the values that have any of the given tags. The payload is a ``WireTagRemovals``.
    case removeTags = 60
    /// Locks and reads keys for the transaction whose ID is in `updateLock`. If that is zero, the keys are only read. The payload is a
    /// ``WireKeys``, `ttlMilliseconds` is the caller's timeout, and the `value` and `readOnly` flags apply. The response is a `LockReply`,
    /// which may cover only the first keys.
    case lock = 80
    /// Releases the locks of the transaction `updateLock`. The payload is a ``WireKeys``.
    case unlock = 81
    /// Responds with `overtaken` if one of the ``WireKeys`` is locked for writing, or has been written since `expectedStamp`.
    case validate = 82

    /// Whether the request's payload is an application value.
    package var carriesValue: Bool {
        switch self {
        case .set, .apply, .store, .fill, .change: true
        default: false
        }
    }
}

/// The bits of `Request.flags`. Their meaning depends on the kind of request.
package struct RequestFlags: OptionSet, Sendable {
    package let rawValue: UInt32
    package init(rawValue: UInt32) { self.rawValue = rawValue }

    /// The empty set. It is cheaper than the literal `[]`, which calls an unspecialized initializer at every use.
    package static var none: RequestFlags { RequestFlags(rawValue: 0) }
    /// The owner is unresponsive, so a replica serves the read from its store and never loads.
    package static let fallback = RequestFlags(rawValue: 1)
    /// The write is a removal.
    package static let tombstone = RequestFlags(rawValue: 2)
    /// For `apply`, the value came from a loader and is subject to the admission policy.
    package static let fill = RequestFlags(rawValue: 4)
    /// With `fallback`, the sender is fetching the slot and wants the key's entry, or its latest known stamp if there is no entry. For
    /// `pull`, the transfer is for primary-backup caches, so slots that are stored only for strict caches count as absent.
    package static let transfer = RequestFlags(rawValue: 8)
    /// For `read` and `lock`, the response should include the value.
    package static let value = RequestFlags(rawValue: 16)
    /// For `get`, `getMany` and `set`, the caller wants to keep a near-cache entry, provided that it will receive invalidations.
    package static let near = RequestFlags(rawValue: 1 << 16)
    /// Include the value only if it fits in the response's frame. The caller fetches a larger value later, from the newest replica.
    package static let small = RequestFlags(rawValue: 1 << 17)
    /// For `pull`, and for `get` with `fallback`, include expired values. The sender keeps them for as long as the receiver does.
    package static let expired = RequestFlags(rawValue: 1 << 18)
    /// For `get` in a strict cache, asks for a refresh of the value with this stamp, which the caller has just read. No response is sent.
    package static let refresh = RequestFlags(rawValue: 1 << 19)
    /// For `get`, the caller can load the key itself, so the response may be `load`.
    package static let loads = RequestFlags(rawValue: 1 << 20)
    /// For `fill`, pass the value to the waiters without storing it. With `failed`, a value was loaded but is too large to send.
    package static let unstored = RequestFlags(rawValue: 1 << 21)
    /// For `fill`, the loader threw and the payload describes the error. With `tombstone`, the caller has abandoned the load.
    package static let failed = RequestFlags(rawValue: 1 << 22)
    /// For `change`, the new value keeps the expiry of the old one.
    package static let keepExpiry = RequestFlags(rawValue: 1 << 24)
    /// For `look`, wait for the key's update lock, because the caller lost a conflict. For `change`, release the lock without writing.
    package static let updateLock = RequestFlags(rawValue: 1 << 25)
    /// For `read`, `get` and `look`, include the value's tags. Only peers of commit a5176cb need the flag; newer peers always send tags.
    package static let tags = RequestFlags(rawValue: 1 << 26)
    /// Like `loads`, but applies only if the owner has no loader.
    package static let mayLoad = RequestFlags(rawValue: 1 << 27)
    /// For `change`, the new value keeps the tags of the old one.
    package static let keepTags = RequestFlags(rawValue: 1 << 28)
    /// For `clearCache`, the request comes from another region, which notifies the remaining regions itself.
    package static let fromRegion = RequestFlags(rawValue: 1 << 29)
    /// For `look`, no write follows, so the caller does not wait for the update lock. Older versions may grant the lock anyway.
    package static let readOnly = RequestFlags(rawValue: 1 << 30)
    /// All flags that this version knows.
    package static let all: RequestFlags = [
        .fallback, .tombstone, .fill, .transfer, .value, .near, .small, .expired, .refresh, .loads, .unstored, .failed,
        .keepExpiry, .updateLock, .tags, .mayLoad, .keepTags, .fromRegion, .readOnly,
    ]
}

/// The outcome of a request. The raw values are sent on the wire, so they can be added but never changed.
package enum ResponseStatus: UInt32, Sendable {
    /// The value was found, or the write was stored.
    case ok = 1
    /// The key has no value. Either the loader found none, or the key is not cached and cannot be loaded.
    case absent = 2
    /// The receiver is not the owner under its own `placement`. If the digests are equal, it does not serve the slot yet.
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
    /// For `apply`, the receiver already has a newer entry.
    case superseded = 12
    /// For `apply`, the receiver did not keep the entry, but its eviction watermark rejects older writes.
    case forgotten = 13
    /// For `apply`, the receiver does not store the slot.
    case notHolder = 14
    case clockSkew = 15
    case shuttingDown = 16
    /// The deadline passed at the receiver.
    case timedOut = 17
    case malformed = 18
    /// For `read` and `store`, the receiver is not voting on the slot yet.
    case abstained = 19
    /// For `read`, the value exists but was not sent.
    case held = 20
    /// For `read`, the entry is a tombstone or has expired.
    case removed = 21
    /// The `set` or `remove` was not applied, because its deadline had passed. A caller that is still waiting retries.
    case tooLate = 22
    /// The caller of a `get` with `loads` should load the key under `lease`, and send the result in a `fill`. If the response has a time to
    /// live, it carries the old value.
    case load = 23
    /// The `change` was not applied, because the key's latest known stamp has changed.
    case overtaken = 24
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
    /// Like ``frameBytesTarget``, but counts items. Receivers reject frames that exceed ``itemsMax`` or need too much memory to decode.
    package static let frameItemsTarget = 1024
}

/// The reason for a miss. The raw values are sent on the wire, so they can be added but never changed.
package enum WireMiss: UInt32, Sendable, CaseIterable {
    case neverHeld = 1, expired, evicted, removed, removedByTag, undecodable, ownerLost
}

/// A request in its wire form. Its pointers are valid only during the call that receives it, and must not be stored.
package struct WireRequest {
    package var id: UInt64 = 0
    package var kind: RequestKind
    package var deadlineMilliseconds: UInt32 = 0
    package var cache: UnsafeRawBufferPointer
    package var type: UInt32 = 0
    package var key = UnsafeRawBufferPointer(start: nil, count: 0)
    package var value = UnsafeRawBufferPointer(start: nil, count: 0)
    /// The time to live, or `nil` if the entry does not expire.
    package var ttlMilliseconds: UInt64?
    /// For `set`, `remove` and `change`, this is the caller's clock reading when it sent the request.
    package var stamp = Stamp.zero
    /// For `change`, `outdate` and `validate`, the stamp to compare with. For `set`, `remove` and `setMany`, the time at which the caller's
    /// last unanswered write began.
    package var expectedStamp = Stamp.zero
    package var flags = RequestFlags.none
    /// The size of a value that follows in chunks, or zero if the value is inline.
    package var chunkedBytes: UInt64 = 0
    /// The digest of the sender's placement.
    package var placement: UInt64 = 0
    /// For `change`, the update lock token from `look`. It shares the `placement` field, where peers of commit a5176cb expect it.
    package var updateLock: UInt64 {
        get { placement }
        set { placement = newValue }
    }
    /// For `outdate`, the digest of the value that may be kept. It shares the `placement` field.
    package var digest: UInt64 {
        get { placement }
        set { placement = newValue }
    }
    /// For `setMany`, the jitter that shortens each value's time to live. It shares the `placement` field.
    package var jitter: Jitter {
        get { Jitter(scaledFraction: placement) }
        set { placement = newValue.scaledFraction }
    }
    /// For `fill`, the lease under which the caller loaded the key.
    package var lease: UInt64 = 0
    /// The N, R and W of a strict cache (``QuorumSizes/code``), or zero for other caches.
    package var quorumCode: UInt32 = 0
    /// The caller's trace context, as a sequence of null-terminated names and values.
    package var trace = UnsafeRawBufferPointer(start: nil, count: 0)
    /// The value's tags (``ValueTags/bytes``). If there are any, the request has a value even if the `tombstone` flag is set.
    package var tags = UnsafeRawBufferPointer(start: nil, count: 0)

    /// The time until which the caller waits, in milliseconds since 1970 by the caller's clock. `UInt64.max` means no limit.
    ///
    /// This can be before the deadline, because a caller gives up early on an unresponsive owner, except when sending a chunked value.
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
    /// For `look`, it is the caller's update lock token instead, because peers of commit a5176cb expect the token here. For `outdate`, it
    /// is 1 if the key may have been written in the receiver's region too.
    package var near: UInt64 = 0
    /// For the status `load`, the caller's lease to load the key.
    package var lease: UInt64 = 0
    /// The responding peer has replicated all its writes up to this clock reading.
    package var replicatedThrough: UInt64 = 0
    /// Why the key was not cached when the request arrived, even if `get` then loaded it. If `inspect` finds no value, `ttlMilliseconds` is
    /// the time since the value was dropped, and `stamp` is that of its removal.
    package var miss: WireMiss?
    /// The entry's source version, in caches that have them.
    package var sourceVersion: UInt64 = 0
    /// The value's tags. Peers of commit a5176cb send them only if the request has the `tags` flag.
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
    /// The weight of the sender's time (``ClusterTime/weight(members:at:)``).
    package var clockWeight = 0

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

    package init(hashKey: UInt64) { self.hashKey = hashKey }
}

/// One item of a frame.
package enum WireMessage {
    case hello(WireHello)
    case request(WireRequest)
    /// A request of a kind that this version does not know. Respond to it with `unsupported`.
    case unknownRequest(id: UInt64)
    case response(WireResponse)
    case chunk(id: UInt64, isResponse: Bool, bytes: UnsafeRawBufferPointer)
    /// The sender acknowledges this many chunks.
    case chunksAcknowledged(chunks: Int)
    case cancel(id: UInt64)
    case invalidation(WireInvalidation)
    case gossip(GossipMessage)
    case goodbye(Goodbye)
}

/// The reason why a frame was rejected. The connection that carried it is closed.
package enum WireError: Error, Hashable, Sendable {
    case frameTooLong, undecodable, tooManyItems, keyTooLong, nameTooLong, badMember, misplacedHello, badChunk
    /// An observer sent a message that only members may send.
    case forbidden
    /// An encrypted frame was modified, forged, replayed or dropped in transit, or has an invalid length.
    case notAuthentic
}
