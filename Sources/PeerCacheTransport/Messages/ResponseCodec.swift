internal import PeerCacheCore
package import PeerCacheProtocol
internal import PeerCacheStore

extension Response {
    package init(_ result: Result<PeerResponse, PeerCallError>, to kind: RequestKind) {
        switch result {
        case .success(let wire):
            self.init(wire, to: kind)
        case .failure(let error):
            self = .unanswered(error)
        }
    }

    private init(_ wire: PeerResponse, to kind: RequestKind) {
        var found: FoundValue {
            FoundValue(
                bytes: wire.value,
                stamp: wire.stamp,
                ttlMilliseconds: wire.ttlMilliseconds,
                source: .peer,
                isExpired: wire.isExpired,
                tags: wire.tags
            )
        }
        var cause: RemovalCause? { RemovalCause.allCases.first { $0.name == wire.message } }
        self =
            switch (wire.status, kind) {
            case (.ok, .get), (.ok, .quorumRead), (.ok, .endLease):
                .value(found, nearNumber: wire.invalidationNumber, miss: wire.miss)
            case (.ok, .getMany):
                .values(wire.value, nearNumber: wire.invalidationNumber)
            case (.ok, .set), (.ok, .remove), (.ok, .removeOlder), (.ok, .compareAndSet):
                .written(wire.stamp, nearNumber: wire.invalidationNumber)
            case (.ok, .writeMany):
                .writtenMany(skipped: wire.value, firstStamp: wire.stamp)
            case (.ok, .readForUpdate):
                .versionedValue(VersionedValue(found: found, latestKnownStamp: wire.stamp, updateLock: wire.invalidationNumber))
            case (.absent, .readForUpdate):
                .versionedValue(VersionedValue(found: nil, latestKnownStamp: wire.stamp, updateLock: wire.invalidationNumber))
            case (.ok, .inspect):
                .inspected(.stored(wire.stamp, ttlMilliseconds: wire.ttlMilliseconds))
            case (.absent, .inspect):
                .inspected(.missing(wire.miss, millisecondsAgo: wire.ttlMilliseconds, removal: wire.stamp, cause: cause))
            case (.ok, .readClock):
                .clock(replicatedThrough: wire.replicatedThrough)
            case (.ok, .invalidateFromRegion):
                .invalidated(known: wire.stamp, mayConflict: wire.invalidationNumber != 0)
            case (.ok, .compareEverywhere):
                .everywhere(wire.value, wire.stamp, schema: wire.sourceVersion)
            case (.ok, .listKeys), (.ok, .slotReport), (.ok, .pull), (.ok, .compare), (.ok, .seal), (.ok, .status), (.ok, .lock):
                .body(wire.value)
            case (.ok, .takeFromRateLimit), (.ok, .renewNear):
                .body(wire.value)
            case (.absent, .quorumRead):
                .vote(.init(latestKnownStamp: wire.stamp, hasEntry: false))
            case (.valueOmitted, .quorumRead), (.removed, .quorumRead):
                .vote(
                    .init(latestKnownStamp: wire.stamp, hasEntry: true, isTombstone: wire.status == .removed, version: wire.sourceVersion)
                )
            case (.notOwner, _):
                .notOwner(placement: wire.placement)
            case (_, .replicate), (_, .quorumStore):
                .applied(wire.status, wire.stamp)
            case (.ok, _):
                .ok
            case (.absent, _):
                .absent(known: wire.stamp, miss: wire.miss, ttlMilliseconds: wire.ttlMilliseconds)
            case (.noLoader, _):
                .noLoader(miss: wire.miss)
            case (.load, _):
                .load(lease: wire.lease, replacing: wire.ttlMilliseconds == nil ? nil : found, miss: wire.miss)
            case (.superseded, _):
                .superseded(wire.stamp)
            case (.loadFailed, _):
                .loadFailed(wire.message)
            case (.timedOut, _):
                .timedOut(wire.message)
            default:
                .rejected(wire.status)
            }
    }
}
