// Maps a ``Request`` to the fields of a ``WireRequest`` and back. Several fields mean different things in different requests, because the
// format has to stay compatible with released peers. Code outside this folder does not need to know how the fields are reused.

extension Message {
    package var kind: RequestKind { request.header(isRemoval: content?.isRemoval ?? false).kind }

    package func encode(id: UInt64, timeoutMilliseconds: UInt32, into frames: inout OutboundFrames) {
        var wire = request.header(isRemoval: content?.isRemoval ?? false)
        wire.id = id
        wire.deadlineMilliseconds = timeoutMilliseconds
        wire.type = fingerprint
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
        if flags.contains(.keepExpiry) {
            formUnion(.expiry)
        }
        if flags.contains(.keepTags) {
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
            set(loader == .caller ? .loads : .mayLoad, if: loader != .owner)
            set(.near, if: usesNear)
        case .getReplacement(let stamp, let loader):
            // A peer that does not know this request decodes it as `get`, and returns the same value again.
            wire.stamp = stamp
            wire.expectedStamp = stamp
            set(loader == .caller ? .loads : .mayLoad, if: loader != .owner)
        case .getMany(let usesNear):
            wire.kind = .getMany
            set(.near, if: usesNear)
        case .getFromReplica(let allowsExpired):
            wire.flags = allowsExpired ? [.fallback, .expired] : .fallback
        case .fetch(let allowsExpired, let onlyIfSmall):
            wire.flags = [.fallback, .transfer]
            set(.expired, if: allowsExpired)
            set(.small, if: onlyIfSmall)
        case .refresh(let stamp):
            wire.stamp = stamp
            wire.flags = .refresh
        case .reload(let stamp, let callerCanLoad):
            wire.stamp = stamp
            // A peer that does not know this request decodes it as `getFromReplica`, and responds immediately without loading.
            wire.flags = [.fallback, .refresh]
            set(.loads, if: callerCanLoad)
        case .endLease(let lease, let replaced, let outcome):
            wire.kind = .fill
            wire.lease = lease
            wire.stamp = replaced
            set(.unstored, if: outcome == .unstored || outcome == .tooLarge)
            set(.failed, if: outcome != .loaded && outcome != .unstored)
        case .renewNear:
            wire.kind = .renewNear
        case .inspect:
            wire.kind = .inspect
        case .listKeys(let placement):
            wire.kind = .keys
            wire.placement = placement
        case .write(let start, let fence, let usesNear):
            wire.kind = isRemoval ? .remove : .set
            wire.stamp = start
            wire.expectedStamp = fence
            set(.near, if: usesNear && !isRemoval)
        case .writeMany(let start, let fence, let ttl, let jitter, let isRemoval):
            wire.kind = .setMany
            wire.stamp = start
            wire.expectedStamp = fence
            wire.ttl = ttl
            wire.jitter = jitter
            set(.tombstone, if: isRemoval)
        case .removeOlder(let stamp):
            wire.kind = .removeOlder
            wire.stamp = stamp
        case .readForUpdate(let isReadOnly, let wantsLock):
            wire.kind = .look
            set(.readOnly, if: isReadOnly)
            set(.updateLock, if: wantsLock)
        case .compareAndSet(let start, let expected, let lockToken, let preserved):
            wire.kind = .change
            wire.stamp = start
            wire.expectedStamp = expected
            wire.updateLock = lockToken
            set(.keepExpiry, if: preserved.contains(.expiry))
            set(.keepTags, if: preserved.contains(.tags))
        case .releaseUpdateLock(let lockToken):
            wire.kind = .change
            wire.updateLock = lockToken
            wire.flags = .updateLock
        case .clear(let stamp, let scope):
            wire.kind = .clearCache
            wire.stamp = stamp
            set(scope)
        case .removeTags(let scope):
            wire.kind = .removeTags
            set(scope)
        case .replicate(let stamp):
            wire.kind = .apply
            wire.stamp = stamp
        case .reportReads:
            wire.kind = .noteReads
        case .readClock:
            wire.kind = .readClock
        case .renewLease:
            wire.kind = .renewLease
        case .slotReport(let placement):
            wire.kind = .claim
            wire.placement = placement
        case .pull(let isTakeover, let allowsExpired, let since, let placement):
            wire.kind = .pull
            wire.stamp = Stamp(clock: since, origin: 0)
            wire.placement = placement
            set(.transfer, if: isTakeover)
            set(.expired, if: allowsExpired)
        case .compare:
            wire.kind = .compare
        case .announceCaches:
            wire.kind = .introduce
        case .status:
            wire.kind = .status
        case .compareEverywhere(let stamp, let placement):
            wire.kind = .everywhere
            wire.stamp = stamp
            wire.placement = placement
        case .quorumRead(let sizes, let placement, let value):
            wire.kind = .read
            wire.quorumCode = sizes?.code ?? 0
            wire.placement = placement
            set(.value, if: value != .none)
            set(.small, if: value == .ifSmall)
        case .quorumStore(let sizes, let placement, let stamp):
            wire.kind = .store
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
            set(.value, if: wantsValues)
        case .unlock(let token):
            wire.kind = .unlock
            wire.updateLock = token
        case .validate(let stamp):
            wire.kind = .validate
            wire.expectedStamp = stamp
        case .invalidateFromRegion(let digest, let expected):
            wire.kind = .outdate
            wire.digest = digest
            wire.expectedStamp = expected
        case .invalidateBuckets(let placement):
            wire.kind = .outdateBuckets
            wire.placement = placement
        case .handOffDirtyBuckets:
            wire.kind = .owe
        case .takeFromRateLimit:
            wire.kind = .take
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
        let usesNear = has(.near) && role == .peer
        var scope: RemovalScope { RemovalScope(placement: wire.placement, isFromRegion: has(.fromRegion)) }
        var sizes: QuorumSizes? { QuorumSizes(code: wire.quorumCode) }
        var loader: Loader { has(.loads) ? .caller : has(.mayLoad) ? .callerIfOwnerCannot : .owner }
        self =
            switch wire.kind {
            case .get where has(.fallback) && has(.transfer):
                .fetch(allowsExpired: has(.expired), onlyIfSmall: has(.small))
            case .get where has(.fallback) && has(.refresh):
                .reload(replacing: wire.stamp, callerCanLoad: has(.loads))
            case .get where has(.fallback):
                .getFromReplica(allowsExpired: has(.expired))
            case .get where has(.refresh):
                .refresh(above: wire.stamp)
            case .get where wire.expectedStamp != .zero:
                .getReplacement(of: wire.expectedStamp, loadedBy: loader)
            case .get:
                .get(loadedBy: loader, known: wire.stamp, usesNear: usesNear)
            case .getMany:
                .getMany(usesNear: usesNear)
            case .fill where !has(.failed):
                .endLease(wire.lease, replacing: wire.stamp, has(.unstored) ? .unstored : .loaded)
            case .fill:
                .endLease(wire.lease, replacing: wire.stamp, !has(.tombstone) ? .failed : has(.unstored) ? .tooLarge : .abandoned)
            case .renewNear:
                .renewNear
            case .inspect:
                .inspect
            case .keys:
                .listKeys(placement: wire.placement)
            case .set, .remove:
                .write(start: wire.stamp, fence: wire.expectedStamp, usesNear: usesNear)
            case .setMany:
                .writeMany(start: wire.stamp, fence: wire.expectedStamp, ttl: wire.ttl, jitter: wire.jitter, isRemoval: has(.tombstone))
            case .removeOlder:
                .removeOlder(than: wire.stamp)
            case .look:
                .readForUpdate(isReadOnly: has(.readOnly), wantsUpdateLock: has(.updateLock))
            case .change where has(.updateLock):
                .releaseUpdateLock(wire.updateLock)
            case .change:
                .compareAndSet(
                    start: wire.stamp,
                    expected: wire.expectedStamp,
                    updateLock: wire.updateLock,
                    preserving: UpdateAction.PreservedAttributes(flags: wire.flags)
                )
            case .clearCache:
                .clear(upTo: wire.stamp, scope)
            case .removeTags:
                .removeTags(scope)
            case .apply:
                .replicate(wire.stamp)
            case .noteReads:
                .reportReads
            case .readClock:
                .readClock
            case .renewLease:
                .renewLease
            case .claim:
                .slotReport(placement: wire.placement)
            case .pull:
                .pull(isTakeover: has(.transfer), allowsExpired: has(.expired), since: wire.stamp.clock, placement: wire.placement)
            case .compare:
                .compare
            case .introduce:
                .announceCaches
            case .status:
                .status
            case .everywhere:
                .compareEverywhere(wire.stamp, placement: wire.placement)
            case .read:
                .quorumRead(sizes, placement: wire.placement, value: !has(.value) ? .none : has(.small) ? .ifSmall : .always)
            case .store:
                .quorumStore(sizes, placement: wire.placement, wire.stamp)
            case .seal:
                .seal(placement: wire.placement)
            case .lock:
                .lock(
                    token: wire.updateLock,
                    waitMilliseconds: wire.ttlMilliseconds ?? 0,
                    isReadOnly: has(.readOnly),
                    wantsValues: has(.value),
                    quorumSizes: sizes
                )
            case .unlock:
                .unlock(token: wire.updateLock)
            case .validate:
                .validate(since: wire.expectedStamp)
            case .outdate:
                .invalidateFromRegion(digest: wire.digest, expected: wire.expectedStamp)
            case .outdateBuckets:
                .invalidateBuckets(placement: wire.placement)
            case .owe:
                .handOffDirtyBuckets
            case .take:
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
        } else if wire.kind == .fill, let ttl = wire.ttl {
            self = .absence(ttl: ttl)
        } else if wire.kind == .apply || wire.kind == .store, WireAbsence.isAbsence(by: wire.value) {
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
