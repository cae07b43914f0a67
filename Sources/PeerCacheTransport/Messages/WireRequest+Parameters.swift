internal import PeerCacheCore
internal import PeerCacheProtocol

/// Converts between a request's wire fields and the parameters of ``Request``.
extension WireRequest {
    func has(_ flag: RequestFlags) -> Bool {
        flags.contains(flag)
    }

    mutating func set(_ flag: RequestFlags, if condition: Bool = true) {
        if condition {
            flags.formUnion(flag)
        }
    }

    var ttlDuration: Duration? {
        get { ttl?.duration }
        set { ttl = newValue.map { TimeToLive(roundingUp: TimeSpan($0)) } }
    }

    var quorumSizes: QuorumSizes? {
        get { QuorumSizes(code: quorumCode) }
        set { quorumCode = newValue?.code ?? 0 }
    }

    var loader: Request.Loader {
        if has(.callerCanLoad) {
            return .caller
        }
        if has(.callerLoadsFirst) {
            return .callersLoader
        }
        return has(.callerLoadsIfOwnerCannot) ? .callerIfOwnerCannot : .owner
    }

    mutating func set(_ loader: Request.Loader) {
        set(.callerCanLoad, if: loader == .caller)
        set(.callerLoadsIfOwnerCannot, if: loader == .callerIfOwnerCannot || loader == .callersLoader)
        set(.callerLoadsFirst, if: loader == .callersLoader)
    }

    var removalScope: RemovalScope { RemovalScope(placement: placement, isFromRegion: has(.fromRegion), confirmsTier: has(.confirmsTier)) }

    mutating func set(_ scope: RemovalScope) {
        placement = scope.placement
        set(.fromRegion, if: scope.isFromRegion)
        set(.confirmsTier, if: scope.confirmsTier)
    }

    var leaseOutcome: Request.LeaseOutcome {
        guard has(.failed) else {
            return has(.unstored) ? .unstored : .loaded
        }
        // A failed load carries the error's description as its value. The other outcomes have no value.
        guard has(.tombstone) else { return .failed }
        if has(.unlessAwaited) {
            return .abandonedUnlessAwaited
        }
        return has(.unstored) ? .tooLarge : .abandoned
    }

    var updateLocking: Request.UpdateLocking {
        guard !has(.readOnly) else { return .never }
        return has(.updateLock) ? .always : .ifContended
    }

    var wantedValue: Request.WantedValue {
        guard has(.wantsValue) else { return .none }
        return has(.onlyIfSmall) ? .ifSmall : .always
    }

    var preservedAttributes: UpdateAction.PreservedAttributes {
        var attributes = UpdateAction.PreservedAttributes(rawValue: 0)
        if has(.preservesExpiry) {
            attributes.formUnion(.expiry)
        }
        if has(.preservesTags) {
            attributes.formUnion(.tags)
        }
        return attributes
    }
}
