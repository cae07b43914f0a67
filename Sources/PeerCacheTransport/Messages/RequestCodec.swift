internal import NIOCore
internal import PeerCacheCore
package import PeerCacheProtocol
internal import PeerCacheStore

// Maps a ``Request`` to the fields of a ``WireRequest`` and back. Several fields mean different things in different requests, because the
// format has to stay compatible with released peers. Code outside this folder does not need to know how the fields are reused.

extension Message {
    package var kind: RequestKind { request.header(isRemoval: content?.isRemoval ?? false).kind }

    package func encode(id: UInt64, timeoutMilliseconds: UInt32, into frames: inout OutboundFrames) {
        var wire = request.header(isRemoval: content?.isRemoval ?? false)
        wire.id = id
        wire.deadlineMilliseconds = timeoutMilliseconds
        wire.fingerprint = fingerprint
        func append(_ value: UnsafeRawBufferPointer, tags: ValueTags = .empty) {
            cache.withUnsafeBytes { cache in
                key.withUnsafeBytes { key in
                    tags.bytes.withUnsafeBytes { tags in
                        wire.cache = cache
                        wire.key = key
                        wire.value = value
                        wire.tags = tags
                        frames.append(wire)
                    }
                }
            }
        }
        switch content {
        case nil:
            body.withUnsafeBytes { append($0) }
        case .tombstone(let version):
            wire.flags.formUnion(.tombstone)
            if let version {
                withUnsafeBytes(of: version.bigEndian) { append($0) }
            } else {
                append(.empty)
            }
        case .absence(let ttl):
            wire.flags.formUnion(.tombstone)
            wire.ttl = ttl
            WireAbsence.value.withUnsafeBytes { append($0) }
        case .value(let value, let ttl, let isFill, let tags):
            if isFill {
                wire.flags.formUnion(.fill)
            }
            wire.ttl = ttl
            if content?.large != nil {
                wire.chunkedBytes = UInt64(value.readableBytes)
            }
            value.withUnsafeReadableBytes { append(wire.chunkedBytes > 0 ? .empty : $0, tags: tags) }
        }
    }
}

extension UpdateAction.PreservedAttributes {
    fileprivate init(flags: RequestFlags) {
        self.init(rawValue: 0)
        if flags.contains(.preservesExpiry) {
            formUnion(.expiry)
        }
        if flags.contains(.preservesTags) {
            formUnion(.tags)
        }
    }
}

extension Request {
    fileprivate func header(isRemoval: Bool) -> WireRequest {
        var wire = WireRequest(kind: .get, cache: .empty)
        func set(_ flag: RequestFlags, if condition: Bool = true) {
            if condition {
                wire.flags.formUnion(flag)
            }
        }
        func set(_ scope: RemovalScope) {
            wire.placement = scope.placement
            set(.fromRegion, if: scope.isFromRegion)
        }
        switch self {
        case .get(let loader, let known, let usesNear):
            wire.stamp = known
            set(loader == .caller ? .callerLoads : .callerLoadsIfOwnerCannot, if: loader != .owner)
            set(.usesNear, if: usesNear)
        case .getReplacement(let stamp, let loader):
            // A peer that does not know this request decodes it as `get`, and returns the same value again.
            wire.stamp = stamp
            wire.expectedStamp = stamp
            set(loader == .caller ? .callerLoads : .callerLoadsIfOwnerCannot, if: loader != .owner)
        case .getMany(let usesNear):
            wire.kind = .getMany
            set(.usesNear, if: usesNear)
        case .getFromReplica(let allowsExpired):
            wire.flags = allowsExpired ? [.fallback, .allowsExpired] : .fallback
        case .fetch(let allowsExpired, let onlyIfSmall):
            wire.flags = [.fallback, .transfer]
            set(.allowsExpired, if: allowsExpired)
            set(.onlyIfSmall, if: onlyIfSmall)
        case .refresh(let stamp):
            wire.stamp = stamp
            wire.flags = .refresh
        case .reload(let stamp, let callerCanLoad):
            wire.stamp = stamp
            // A peer that does not know this request decodes it as `getFromReplica`, and responds immediately without loading.
            wire.flags = [.fallback, .refresh]
            set(.callerLoads, if: callerCanLoad)
        case .endLease(let lease, let replaced, let outcome):
            wire.kind = .endLease
            wire.lease = lease
            wire.stamp = replaced
            set(.unstored, if: outcome == .unstored || outcome == .tooLarge)
            set(.failed, if: outcome != .loaded && outcome != .unstored)
        case .renewNear:
            wire.kind = .renewNear
        case .inspect:
            wire.kind = .inspect
        case .listKeys(let placement):
            wire.kind = .listKeys
            wire.placement = placement
        case .write(let start, let fence, let usesNear):
            wire.kind = isRemoval ? .remove : .set
            wire.stamp = start
            wire.expectedStamp = fence
            set(.usesNear, if: usesNear && !isRemoval)
        case .writeMany(let start, let fence, let ttl, let jitter, let isRemoval):
            wire.kind = .writeMany
            wire.stamp = start
            wire.expectedStamp = fence
            wire.ttl = ttl
            wire.jitter = jitter
            set(.tombstone, if: isRemoval)
        case .removeOlder(let stamp):
            wire.kind = .removeOlder
            wire.stamp = stamp
        case .readForUpdate(let isReadOnly, let wantsLock):
            wire.kind = .readForUpdate
            set(.readOnly, if: isReadOnly)
            set(.updateLock, if: wantsLock)
        case .compareAndSet(let start, let expected, let lockToken, let preserved):
            wire.kind = .compareAndSet
            wire.stamp = start
            wire.expectedStamp = expected
            wire.updateLock = lockToken
            set(.preservesExpiry, if: preserved.contains(.expiry))
            set(.preservesTags, if: preserved.contains(.tags))
        case .releaseUpdateLock(let lockToken):
            wire.kind = .compareAndSet
            wire.updateLock = lockToken
            wire.flags = .updateLock
        case .clear(let stamp, let scope):
            wire.kind = .clear
            wire.stamp = stamp
            set(scope)
        case .removeTags(let scope):
            wire.kind = .removeTags
            set(scope)
        case .replicate(let stamp):
            wire.kind = .replicate
            wire.stamp = stamp
        case .reportReads:
            wire.kind = .reportReads
        case .readClock:
            wire.kind = .readClock
        case .renewLease:
            wire.kind = .renewLease
        case .slotReport(let placement):
            wire.kind = .slotReport
            wire.placement = placement
        case .pull(let isTakeover, let allowsExpired, let since, let placement):
            wire.kind = .pull
            wire.stamp = Stamp(clock: since, origin: 0)
            wire.placement = placement
            set(.transfer, if: isTakeover)
            set(.allowsExpired, if: allowsExpired)
        case .compare:
            wire.kind = .compare
        case .announceCaches:
            wire.kind = .announceCaches
        case .status:
            wire.kind = .status
        case .compareEverywhere(let stamp, let placement):
            wire.kind = .compareEverywhere
            wire.stamp = stamp
            wire.placement = placement
        case .quorumRead(let sizes, let placement, let value):
            wire.kind = .quorumRead
            wire.quorumCode = sizes?.code ?? 0
            wire.placement = placement
            set(.wantsValue, if: value != .none)
            set(.onlyIfSmall, if: value == .ifSmall)
        case .quorumStore(let sizes, let placement, let stamp):
            wire.kind = .quorumStore
            wire.quorumCode = sizes?.code ?? 0
            wire.placement = placement
            wire.stamp = stamp
        case .seal(let placement):
            wire.kind = .seal
            wire.placement = placement
        case .lock(let token, let wait, let isReadOnly, let wantsValues, let sizes):
            wire.kind = .lock
            wire.updateLock = token
            wire.ttlMilliseconds = wait
            wire.quorumCode = sizes?.code ?? 0
            set(.readOnly, if: isReadOnly)
            set(.wantsValue, if: wantsValues)
        case .unlock(let token):
            wire.kind = .unlock
            wire.updateLock = token
        case .validate(let stamp):
            wire.kind = .validate
            wire.expectedStamp = stamp
        case .invalidateFromRegion(let digest, let expected):
            wire.kind = .invalidateFromRegion
            wire.digest = digest
            wire.expectedStamp = expected
        case .invalidateBuckets(let placement):
            wire.kind = .invalidateBuckets
            wire.placement = placement
        case .handOffDirtyBuckets:
            wire.kind = .handOffDirtyBuckets
        case .takeFromRateLimit:
            wire.kind = .takeFromRateLimit
        case .publish:
            wire.kind = .publish
        }
        return wire
    }

    init(_ wire: WireRequest, from role: PeerRole) {
        func has(_ flag: RequestFlags) -> Bool {
            wire.flags.contains(flag)
        }
        // Observers do not receive invalidations, so they must not keep near-cache entries.
        let usesNear = has(.usesNear) && role == .peer
        var scope: RemovalScope { RemovalScope(placement: wire.placement, isFromRegion: has(.fromRegion)) }
        var sizes: QuorumSizes? { QuorumSizes(code: wire.quorumCode) }
        var loader: Loader { has(.callerLoads) ? .caller : has(.callerLoadsIfOwnerCannot) ? .callerIfOwnerCannot : .owner }
        self =
            switch wire.kind {
            case .get where has(.fallback) && has(.transfer):
                .fetch(allowsExpired: has(.allowsExpired), onlyIfSmall: has(.onlyIfSmall))
            case .get where has(.fallback) && has(.refresh):
                .reload(replacing: wire.stamp, callerCanLoad: has(.callerLoads))
            case .get where has(.fallback):
                .getFromReplica(allowsExpired: has(.allowsExpired))
            case .get where has(.refresh):
                .refresh(above: wire.stamp)
            case .get where wire.expectedStamp != .zero:
                .getReplacement(of: wire.expectedStamp, loadedBy: loader)
            case .get:
                .get(loadedBy: loader, known: wire.stamp, usesNear: usesNear)
            case .getMany:
                .getMany(usesNear: usesNear)
            case .endLease where !has(.failed):
                .endLease(wire.lease, replacing: wire.stamp, has(.unstored) ? .unstored : .loaded)
            case .endLease:
                .endLease(wire.lease, replacing: wire.stamp, !has(.tombstone) ? .failed : has(.unstored) ? .tooLarge : .abandoned)
            case .renewNear:
                .renewNear
            case .inspect:
                .inspect
            case .listKeys:
                .listKeys(placement: wire.placement)
            case .set, .remove:
                .write(start: wire.stamp, fence: wire.expectedStamp, usesNear: usesNear)
            case .writeMany:
                .writeMany(start: wire.stamp, fence: wire.expectedStamp, ttl: wire.ttl, jitter: wire.jitter, isRemoval: has(.tombstone))
            case .removeOlder:
                .removeOlder(than: wire.stamp)
            case .readForUpdate:
                .readForUpdate(isReadOnly: has(.readOnly), wantsUpdateLock: has(.updateLock))
            case .compareAndSet where has(.updateLock):
                .releaseUpdateLock(wire.updateLock)
            case .compareAndSet:
                .compareAndSet(
                    start: wire.stamp,
                    expected: wire.expectedStamp,
                    updateLock: wire.updateLock,
                    preserving: UpdateAction.PreservedAttributes(flags: wire.flags)
                )
            case .clear:
                .clear(upTo: wire.stamp, scope)
            case .removeTags:
                .removeTags(scope)
            case .replicate:
                .replicate(wire.stamp)
            case .reportReads:
                .reportReads
            case .readClock:
                .readClock
            case .renewLease:
                .renewLease
            case .slotReport:
                .slotReport(placement: wire.placement)
            case .pull:
                .pull(isTakeover: has(.transfer), allowsExpired: has(.allowsExpired), since: wire.stamp.clock, placement: wire.placement)
            case .compare:
                .compare
            case .announceCaches:
                .announceCaches
            case .status:
                .status
            case .compareEverywhere:
                .compareEverywhere(wire.stamp, placement: wire.placement)
            case .quorumRead:
                .quorumRead(sizes, placement: wire.placement, value: !has(.wantsValue) ? .none : has(.onlyIfSmall) ? .ifSmall : .always)
            case .quorumStore:
                .quorumStore(sizes, placement: wire.placement, wire.stamp)
            case .seal:
                .seal(placement: wire.placement)
            case .lock:
                .lock(
                    token: wire.updateLock,
                    waitMilliseconds: wire.ttlMilliseconds ?? 0,
                    isReadOnly: has(.readOnly),
                    wantsValues: has(.wantsValue),
                    quorumSizes: sizes
                )
            case .unlock:
                .unlock(token: wire.updateLock)
            case .validate:
                .validate(since: wire.expectedStamp)
            case .invalidateFromRegion:
                .invalidateFromRegion(digest: wire.digest, expected: wire.expectedStamp)
            case .invalidateBuckets:
                .invalidateBuckets(placement: wire.placement)
            case .handOffDirtyBuckets:
                .handOffDirtyBuckets
            case .takeFromRateLimit:
                .takeFromRateLimit
            case .publish:
                .publish
            }
    }
}

extension ContentView {
    init(_ wire: WireRequest) {
        if !wire.tags.isEmpty || !wire.flags.contains(.tombstone) && wire.kind != .remove {
            self = .value(wire.value, ttl: wire.ttl, wire.flags.contains(.fill) ? .fill : .explicit, tags: wire.tags)
        } else if wire.kind == .endLease, let ttl = wire.ttl {
            self = .absence(ttl: ttl)
        } else if wire.kind == .replicate || wire.kind == .quorumStore, WireAbsence.isAbsence(by: wire.value) {
            self = .absence(ttl: wire.ttl ?? .zero)
        } else {
            self = .tombstone(version: SourceVersion.read(wire.value))
        }
    }
}

extension WireRequest {
    fileprivate var ttl: Duration? {
        get { ttlMilliseconds.map(Duration.init(milliseconds:)) }
        set { ttlMilliseconds = newValue.map { UInt64($0.millisecondsRoundedUp) } }
    }
}

extension UnsafeRawBufferPointer {
    package static var empty: Self { Self(start: nil, count: 0) }
}
