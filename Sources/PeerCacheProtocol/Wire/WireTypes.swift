package import PeerCacheCore
package import PeerCacheMembership

/// What a request asks for. Numbers are on the wire: added, never changed. `Working.md, "A request between peers"` lists the files that a
/// new one touches.
package enum RequestKind: UInt32, Sendable {
    /// The value of one key: held, or loaded by the owner.
    case get = 1
    /// Values of many keys of one owner; the value is a ``WireKeys``, the answer's value a ``WireItems``, without large values.
    case getMany = 2
    /// Store a value; the owner mints the stamp.
    case set = 3
    /// Remove a key; the owner mints the stamp.
    case remove = 4
    /// A copy from the owner: value or tombstone with its stamp.
    case apply = 5
    /// Changes nothing. The answer brings the peer's clock, for the first round of `removeAll`, and says up to which clock its writes have
    /// copies, for the caller's journal. Also asked of a peer that has been silent: any answer shows that it is alive.
    case readClock = 6
    /// Second round of `removeAll`: raise the floor of the cache to the stamp. With `tags`, it is the `removeTags` of commit a5176cb.
    case clearCache = 7
    /// What the peer holds for a key, without value and without loading.
    case inspect = 8
    /// The sender owns or gains slots under `placement`, or has lost them; the value is a `Claim`, the answer's value a `ClaimAnswer`.
    case claim = 9
    /// What is held of some slots; the value is a `Pull`, the answer's value a `Page`.
    case pull = 10
    /// Which buckets differ; the value is a `Compare`, the answer's value `Differences`.
    case compare = 11
    /// Strict caches: leave the placements of before; the value is a `Seal`, the answer's value a `SealAnswer`.
    case seal = 12
    /// Strict caches: what a voter knows of a key under `placement`.
    case read = 13
    /// Strict caches: take the content in with its stamp, and count as a voter under `placement`.
    case store = 14
    /// A caller that holds the lease to load a key says what it loaded. The stamp is that of the value it was told.
    case fill = 21
    /// Remove a key if what is held is older than the stamp: its former owner had acknowledged that and may have died before it had a copy.
    case removeOlder = 20
    /// What the owner of a key holds, with the key's guard. Loads nothing.
    case look = 24
    /// As `set`, or `remove` with the flag `tombstone`, but only if the key's guard is still the one that `look` told.
    case change = 25
    /// Keys of a cache; the value is a ``WireListing``, and so is that of the answer.
    case keys = 26
    /// The sender has these caches; the value is a ``WireCaches``. Whoever does not know them keeps and serves their values from now on.
    case introduce = 28
    /// How the peer is, for admin pages: the answer's value is JSON for people, which peers do not act on.
    case status = 30
    /// Another region has written the key: remove it, unless the held value has the digest `digest`; 0: it was removed there. With a guard nothing is
    /// removed: if the key still has that guard it gets the value, or without one the answer says whether it may.
    case outdate = 31
    /// What is held of some buckets may be outdated by writes in another region. The value is a ``BucketSet``.
    case outdateBuckets = 32
    /// The sender leaves, and another region is still to be told to drop what it has of some buckets. The value is a ``BucketSet``; `cache` is the region.
    case owe = 33

    /// Several `set` or, with the flag `tombstone`, `remove`. The value is a sequence of ``WirePairs``; the answer's value has a byte for each, 1 if it is to be
    /// sent alone, and its stamp is that of the first write.
    case setMany = 34
    /// The sender has the value of this name that every instance has, with this stamp. The answer brings a newer one, or comes when the receiver has it, too.
    case everywhere = 35
    /// Renews the sender's ``OwnershipLease``. The receiver refuses with `notOwner` if it has declared the sender dead.
    case renewLease = 50
    /// Tells a replica which keys the owner has served. The value is the hashes of a ``RecentReads/Notice``.
    case noteReads = 51
    /// Removes the values that have one of some tags. The value is a ``WireTagRemovals``.
    case removeTags = 60
    /// Locks and reads keys for the transaction `turn`; with the turn 0 it only reads them. The value is a ``WireKeys``, `ttlMilliseconds` is how long
    /// the caller waits, and the flags are `value` and `readOnly`. The answer's value is a `LockReply` for a prefix of the keys.
    case lock = 80
    /// Releases the locks of the transaction `turn`. The value is a ``WireKeys``.
    case unlock = 81
    /// Answers `overtaken` if one of the ``WireKeys`` is locked for writing, or has been written since `guardStamp`.
    case validate = 82

    /// The request's value is one of the application's.
    package var bringsValue: Bool {
        switch self {
        case .set, .apply, .store, .fill, .change: true
        default: false
        }
    }
}

/// Bits of `Request.flags`.
package struct RequestFlags: OptionSet, Sendable {
    package let rawValue: UInt32
    package init(rawValue: UInt32) { self.rawValue = rawValue }

    /// No bit. Cheaper than the literal `[]`, which calls an unspecialised initialiser at every use.
    package static var none: RequestFlags { RequestFlags(rawValue: 0) }
    /// The owner does not answer: a holder answers what it holds and never loads.
    package static let fallback = RequestFlags(rawValue: 1)
    /// `apply`: the content is a tombstone.
    package static let tombstone = RequestFlags(rawValue: 2)
    /// `apply`: the content came from a loader and competes for admission.
    package static let fill = RequestFlags(rawValue: 4)
    /// With `fallback`: the asker gathers the slot, so whatever is held is of use, and so is the stamp of what was dropped or removed. `pull`:
    /// for fast caches; slots that are held for strict ones alone are not held.
    package static let gathering = RequestFlags(rawValue: 8)
    /// `read`: the value itself is wanted.
    package static let value = RequestFlags(rawValue: 16)
    /// `get`, `getMany`, `set`: the caller keeps a near copy, if it will be told of changes.
    package static let near = RequestFlags(rawValue: 1 << 16)
    /// With `value`: only if it fits the answer's frame. A large one is asked for by itself when it is known who has the newest.
    package static let small = RequestFlags(rawValue: 1 << 17)
    /// `pull`, and `get` with `fallback`: the asker also wants values that are over their time to live, and holds them as long as the answering
    /// peer does.
    package static let expired = RequestFlags(rawValue: 1 << 18)
    /// `get` in strict caches, without an answer: the caller has read the value with this stamp, and it is time to load it again.
    package static let refresh = RequestFlags(rawValue: 1 << 19)
    /// `get`: if the key has to be loaded, the caller can do that: the answer may be `load`.
    package static let loads = RequestFlags(rawValue: 1 << 20)
    /// `fill`: the value is for those who wait. With `failed`: there is one, and it is too long to be sent.
    package static let unstored = RequestFlags(rawValue: 1 << 21)
    /// `fill`: the loader threw, and the value describes the error; with `tombstone`: the caller has given up.
    package static let failed = RequestFlags(rawValue: 1 << 22)
    /// `change`: the value ends when the one that it replaces would have.
    package static let sameEnd = RequestFlags(rawValue: 1 << 24)
    /// `look`: the caller was overtaken, and waits until it may change the key next. `change`: it does not want to any more, and nothing is
    /// written.
    package static let turn = RequestFlags(rawValue: 1 << 25)
    /// `read`, `get` and `look`: the caller also wants the value's tags. Only peers of commit a5176cb need it, because later ones always send them.
    package static let tags = RequestFlags(rawValue: 1 << 26)
    /// `get`: as `loads`, but only if the owner has no loader.
    package static let mayLoad = RequestFlags(rawValue: 1 << 27)
    /// `change`: the value gets the tags of the one that it replaces.
    package static let sameTags = RequestFlags(rawValue: 1 << 28)
    /// `clearCache`: another region asks for it, and tells its other regions itself.
    package static let elsewhere = RequestFlags(rawValue: 1 << 29)
    /// `look`: no change follows, so the caller waits for no turn. An owner of an earlier version may give it one all the same.
    package static let readOnly = RequestFlags(rawValue: 1 << 30)
    /// Every bit this version knows.
    package static let all: RequestFlags = [
        .fallback, .tombstone, .fill, .gathering, .value, .near, .small, .expired, .refresh, .loads, .unstored, .failed,
        .sameEnd, .turn, .tags, .mayLoad, .sameTags, .elsewhere, .readOnly,
    ]
}

/// How a request ended. Numbers are on the wire: added, never changed.
package enum ResponseStatus: UInt32, Sendable {
    /// A value, or: stored.
    case ok = 1
    /// The key has no value: the loader says that it does not exist, or nothing is held and nothing can load.
    case absent = 2
    /// The receiver is not the owner in its own placement, whose digest is `placement`, or with the same digest not yet.
    case notOwner = 3
    /// The owner has no loader for this cache.
    case noLoader = 4
    /// The owner's loader threw; `message` describes the error.
    case loadFailed = 5
    case overloaded = 6
    /// Key type, value type or codec differ under one cache name.
    case incompatible = 7
    /// A kind this version does not know.
    case unsupported = 8
    // 9 and 11 meant something to earlier versions.
    case valueTooLarge = 10
    /// `apply`: something newer is held, or only a floor stands against it.
    case superseded = 12
    case forgotten = 13
    /// `apply`: the slot is not held here.
    case notHolder = 14
    case clockSkew = 15
    case shuttingDown = 16
    /// The deadline passed at the receiver.
    case timedOut = 17
    case malformed = 18
    /// `read` and `store`: the receiver does not vote on the slot yet.
    case abstained = 19
    /// `read`: a value is held, and not sent; or a tombstone, or an entry that has expired.
    case held = 20
    case removed = 21
    /// `set` and `remove`: its turn came after its deadline, so it was not done. Whoever still waits asks again.
    case tooLate = 22
    /// `get` with `loads`: the caller is to load the key under the `lease`, and to say so with `fill`. The value is the one that is replaced, if there is
    /// a time to live.
    case load = 23
    /// `change`: the key has another guard by now, so nothing was done.
    case overtaken = 24
}

/// Sizes that both sides must agree on, checked before anything is allocated.
package enum WireLimits {
    /// Payload of one frame.
    package static let frameBytesMax = 320 * 1024
    /// A value above this travels in chunks of this size.
    package static let chunkBytes = 256 * 1024
    package static let keyBytesMax = 1024
    /// A peer that says nothing for so long is waited for no more, whatever the deadline.
    package static let silentMilliseconds: UInt64 = 2_500
    package static let cacheNameBytesMax = 128
    package static let messageBytesMax = 1024
    /// Of a trace; what is longer is left out, and ignored.
    package static let traceBytesMax = 1024
    /// Items of one repeated field.
    package static let itemsMax = 4096
    /// Keys of one `getMany`.
    package static let keysMax = 1024
    package static let membersMax = 4096
    /// Upper bound of the value limit that can be configured.
    package static let valueBytesCeiling = 64 * 1024 * 1024
    /// A frame whose items have reached this size is closed and the next item begins a new one.
    package static let frameBytesTarget = 64 * 1024
    /// As ``frameBytesTarget``, for small items: a receiver refuses frames of more than ``itemsMax``, and of such that decode into too much.
    package static let frameItemsTarget = 1024
}

/// Why a key had no value. Numbers are on the wire: added, never changed.
package enum WireMiss: UInt32, Sendable, CaseIterable {
    case neverHeld = 1, expired, evicted, removed, removedByTag, undecodable, ownerLost
}

/// A request as it is on the wire. The pointers are borrowed: valid during the call that got the value, never stored.
package struct WireRequest {
    package var id: UInt64 = 0
    package var kind: RequestKind
    package var deadlineMilliseconds: UInt32 = 0
    package var cache: UnsafeRawBufferPointer
    package var type: UInt32 = 0
    package var key = UnsafeRawBufferPointer(start: nil, count: 0)
    package var value = UnsafeRawBufferPointer(start: nil, count: 0)
    /// Nil: the entry does not expire.
    package var ttlMilliseconds: UInt64?
    /// Of `set`, `remove` and `change`: the caller's clock when it asked.
    package var stamp = Stamp.zero
    /// For `change`, `outdate` and `validate`, the stamp to compare with. For `set`, `remove` and `setMany`, the time at which the caller's
    /// last unanswered write began.
    package var guardStamp = Stamp.zero
    package var flags = RequestFlags.none
    /// Bytes of the value that follows in chunks; 0: the value is here.
    package var chunkedBytes: UInt64 = 0
    /// Digest of the sender's placement.
    package var placement: UInt64 = 0
    /// Of `change`: the turn that `look` told. Peers of commit 923598c have it in this field.
    package var turn: UInt64 {
        get { placement }
        set { placement = newValue }
    }
    /// Of `outdate`: digest of the value that may stay, in the same field.
    package var digest: UInt64 {
        get { placement }
        set { placement = newValue }
    }
    /// Of `setMany`: shortens the time to live of each value, in the same field.
    package var jitter: Jitter {
        get { Jitter(share: placement) }
        set { placement = newValue.share }
    }
    /// Of `fill`: the lease to load that the caller has held.
    package var lease: UInt64 = 0
    /// N, R and W of a strict cache (``QuorumScheme/code``); 0: none.
    package var scheme: UInt32 = 0
    /// What the caller's tracer hands on: names and values, each ended by a zero byte.
    package var trace = UnsafeRawBufferPointer(start: nil, count: 0)
    /// Of the value: see ``ValueTags/bytes``. Peers of commit 923598c set the flag `tombstone` with them, though there is a value.
    package var tags = UnsafeRawBufferPointer(start: nil, count: 0)

    /// Until when its caller waits, by the caller's clock: milliseconds since 1970. The highest: for ever.
    ///
    /// For an owner that says nothing it waits less than its deadline, and soon writes elsewhere; only long values take their time.
    package var limitMilliseconds: UInt64 {
        guard deadlineMilliseconds > 0, stamp.clock > 0 else { return .max }
        let deadline = UInt64(deadlineMilliseconds)
        return stamp.milliseconds + (value.count > WireLimits.chunkBytes ? deadline : min(deadline, WireLimits.silentMilliseconds))
    }

    package init(kind: RequestKind, cache: UnsafeRawBufferPointer) {
        self.kind = kind
        self.cache = cache
    }
}

/// A response as it is on the wire. The pointers are borrowed like those of ``WireRequest``.
package struct WireResponse {
    package var id: UInt64
    package var status: ResponseStatus
    package var value = UnsafeRawBufferPointer(start: nil, count: 0)
    package var ttlMilliseconds: UInt64?
    package var stamp = Stamp.zero
    package var chunkedBytes: UInt64 = 0
    package var message = UnsafeRawBufferPointer(start: nil, count: 0)
    package var placement: UInt64 = 0
    /// Number of the last invalidation before this answer; 0: no near copy may be kept.
    package var near: UInt64 = 0
    /// Of `look`: the caller's turn to change the key, if others have to wait for it. Peers of commit 923598c have it in this field.
    package var turn: UInt64 {
        get { near }
        set { near = newValue }
    }
    /// Of `outdate`: the key may have been written there, too. In the same field.
    package var isUnsure: Bool {
        get { near != 0 }
        set { near = newValue ? 1 : 0 }
    }
    /// With the status `load`: the caller's lease to load the key.
    package var lease: UInt64 = 0
    /// All writes of the answering peer up to this clock have a copy.
    package var copiedThrough: UInt64 = 0
    /// Why nothing was held when the request came. `get` may have loaded a value then. Of `inspect`, where nothing is held now: `ttlMilliseconds` is how
    /// long ago it went, and the stamp that of its removal.
    package var miss: WireMiss?
    /// Of what is held, in caches that have versions of their source.
    package var sourceVersion: UInt64 = 0
    /// Of the value, for requests with the flag `tags`.
    package var tags = UnsafeRawBufferPointer(start: nil, count: 0)

    package init(id: UInt64, status: ResponseStatus) {
        self.id = id
        self.status = status
    }
}

/// The owner's word that near copies are outdated.
package struct WireInvalidation: Hashable, Sendable {
    package enum Subject: Hashable, Sendable {
        /// Copies of the key with this hash, below the stamp.
        case key(hash: UInt64, below: Stamp)
        /// All copies that the sender answered with.
        case everything
    }
    package var subject: Subject
    /// Of this sender's invalidations to this receiver, without gaps.
    package var number: UInt64

    package init(_ subject: Subject, number: UInt64) {
        self.subject = subject
        self.number = number
    }
}

/// The first frame of either side.
package struct WireHello: Sendable {
    package var record: MemberRecord
    package var settings: SettingsFingerprint
    /// ``ClusterTime/weight(members:at:)``
    package var clockWeight = 0

    package init(record: MemberRecord, settings: SettingsFingerprint) {
        self.record = record
        self.settings = settings
    }
}

/// What must be equal on all peers for keys to land on the same owner.
package struct SettingsFingerprint: Hashable, Sendable {
    package var hashKey: UInt64
    /// Version of the rule that places slots (``Placement``): raised when its result changes.
    package var placementRule: UInt32 = 1
    package var slots = UInt32(Slot.count)
    package var bucketsPerSlot = UInt32(BucketIndex.perSlot)

    package init(hashKey: UInt64) { self.hashKey = hashKey }
}

/// One thing a frame carries.
package enum WireMessage {
    case hello(WireHello)
    case request(WireRequest)
    /// A request of a kind this version does not know: to be answered `unsupported`.
    case unknownRequest(id: UInt64)
    case response(WireResponse)
    case chunk(id: UInt64, isResponse: Bool, bytes: UnsafeRawBufferPointer)
    /// The sender has taken in so many chunks.
    case taken(chunks: Int)
    case cancel(id: UInt64)
    case invalidation(WireInvalidation)
    case gossip(GossipMessage)
    case goodbye(Goodbye)
}

/// Why a frame was refused. The connection that sent it is closed.
package enum WireError: Error, Hashable, Sendable {
    case frameTooLong, undecodable, tooManyItems, keyTooLong, nameTooLong, badMember, misplacedHello, badChunk
    /// An observer said what only a peer may say.
    case forbidden
    /// An encrypted frame that was changed, made up, repeated or left out on the way, or has a length that none has.
    case notAuthentic
}
