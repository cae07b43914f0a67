internal import PeerCacheEngine

/// A diagnostic report of where a key is stored and how fresh its value is, as seen by one peer.
public struct KeyExplanation: Sendable, Hashable, Codable, CustomStringConvertible {
    /// The key's slot, 0..<16,384.
    public var slot: Int
    /// The ID of the key's owner, or nil if no peer holds slots.
    public var owner: String?
    /// The owner's address.
    public var ownerAddress: String?
    /// Whether the peer that made this report owns the key.
    public var isOwnedHere: Bool
    /// The IDs of the key's replicas, starting with the owner.
    public var replicas: [String]
    /// The ID of the replica that answered the query, or nil if none did. Replicas are tried in order, starting with the owner.
    public var answeredBy: String?
    /// Whether the responding peer has a value for the key.
    public var isHeld: Bool
    /// Whether the loader's nil is cached (``CacheOptions/absentFor``). The stamp, the age, the time left and ``hasTag`` then describe it.
    public var hasCachedNil: Bool { !isHeld && stamp != nil }
    /// The value's stamp, which orders writes. It consists of the milliseconds since 1970, a counter and a tag for the writing peer.
    public var stamp: String?
    /// The milliseconds since the value was written or its load began.
    public var ageMilliseconds: Int64?
    /// The milliseconds until the value expires, or nil if there is no value or it never expires. Zero means that it has expired, but may
    /// still be served if the loader fails or is slow (``CacheOptions/staleFor``).
    public var ttlLeftMilliseconds: Int64?
    /// Whether the key is in this process's near cache.
    public var hasNearCopy: Bool
    /// Where this process's last `get` of the key was served from, or nil if there was no recent read. Near-cache hits are not counted.
    public var lastRead: ReadSource?
    /// The last event for the key on the responding peer, or nil if none is known.
    public var lastEvent: KeyEvent?
    /// Why the responding peer dropped the value, or nil if it has a value or no record. This is more specific than ``KeyEvent/loss``, and
    /// matches the `reason` label of `peercache_dropped_values_total`.
    ///
    /// A peer remembers about as many drops as two fifths of its entries. The records do not move when a key gets a new owner.
    public var dropReason: String?
    /// Whether the value has the tag that was passed to ``Cache/explain(_:tag:)``. It is nil without a tag, or without a fresh entry.
    public var hasTag: Bool?

    /// A one-line summary.
    public var description: String {
        var parts = ["slot \(slot)", ownerDescription, "replicas [\(replicas.joined(separator: ", "))]"]
        if hasCachedNil {
            parts.append("nil is cached")
        }
        if isHeld || hasCachedNil {
            parts.append("stamp \(stamp ?? "?"), age \(ageMilliseconds ?? 0) ms")
        } else {
            parts.append("not cached")
            if let lastEvent {
                parts.append(lastEvent.description)
            }
        }
        if let dropReason {
            parts.append("drop reason: \(dropReason)")
        }
        if let ttlLeftMilliseconds {
            parts.append("ttl left \(ttlLeftMilliseconds) ms")
        }
        if let hasTag {
            parts.append(hasTag ? "has the tag" : "does not have the tag")
        }
        if hasNearCopy {
            parts.append("in the local near cache")
        }
        if let lastRead {
            parts.append("last read that missed the near cache: \(lastRead.rawValue)")
        }
        return parts.joined(separator: ", ")
    }

    private var ownerDescription: String {
        let name = "owner \(owner ?? "none")"
        if isOwnedHere {
            return "\(name) (this peer)"
        }
        if answeredBy == owner {
            return name
        }
        return "\(name) (unresponsive; \(answeredBy ?? "no replica") responded)"
    }
}

extension KeyExplanation {
    private static func describe(_ stamp: Stamp) -> String {
        let origin = String(stamp.origin, radix: 16)
        return "\(stamp.time.milliseconds).\(stamp.clock.counter)@\(origin)"
    }

    /// Queries the key's replicas in order, starting with its owner, until one responds.
    /// - Parameter tag: The tag to look for on a cached nil.
    init(of key: HashedKey, in cache: UntypedCache, tag: String? = nil) async throws {
        let cluster = cache.cluster
        let routing = cluster.routing
        let deadline = cluster.makeDeadline()
        let owner = routing.owner(key.hash)
        let replicaIDs = routing.replicas(key.hash, copies: cache.descriptor.options.copies)
        let hasNearCopy = key.withView { view in
            cache.nearCache.near.contains(
                hash: key.hash,
                cache: cache.index.value,
                key: view.bytes,
                now: ClusterClock.monotonicNow.roundedDownToMilliseconds
            )
        }
        self.init(
            slot: key.slot.index,
            owner: owner?.description,
            ownerAddress: owner.flatMap { routing.view?.member($0)?.record.address.description },
            isOwnedHere: owner == routing.me,
            replicas: replicaIDs.map(\.description),
            isHeld: false,
            hasNearCopy: hasNearCopy,
            lastRead: cache.statistics.history.last(key.hash).map(ReadSource.init)
        )
        for replica in replicaIDs where answeredBy == nil {
            let response: Response
            if replica == routing.me {
                response = .inspected(cache.statistics.inspect(key))
            } else {
                let message = cache.descriptor.message(.inspect, key: key.bytes)
                response = await cluster.call(replica, message, timeout: RequestTimeout(deadline))
            }

            switch response {
            case .inspected(.stored(let stamp, let ttl)):
                isHeld = true
                describeEntry(stamp, ttl: ttl, in: cluster)
            case .inspected(.absent(let stamp, let ttl, let tags)):
                describeEntry(stamp, ttl: ttl, in: cluster)
                hasTag = tag.map { tags.tags.contains(cache.descriptor.tagNames.hash($0)) }
            case .inspected(.missing(let miss?, let age, let removal, let cause)):
                dropReason = cause?.name
                let peer: PeerID? =
                    switch miss {
                    case .expired, .evicted:
                        replica
                    case .removed:
                        routing.view?.peer(of: removal)
                    default:
                        nil
                    }
                lastEvent = KeyEvent(loss: MissReason(miss), millisecondsAgo: age?.milliseconds, peer: peer?.description)
            case .unanswered(.cancelled):
                throw CancellationError()
            case .unanswered:
                continue
            default:
                break
            }
            answeredBy = replica.description
        }
    }

    private mutating func describeEntry(_ stamp: Stamp, ttl: TimeToLive?, in cluster: Cluster) {
        self.stamp = Self.describe(stamp)
        ageMilliseconds = (cluster.time - stamp.time).milliseconds
        ttlLeftMilliseconds = ttl.map { Int64(clamping: $0.milliseconds) }
        lastEvent = KeyEvent(loss: nil, millisecondsAgo: ageMilliseconds, peer: cluster.routing.view?.peer(of: stamp)?.description)
    }
}

extension MembershipView {
    /// Returns the peer that issued a stamp. Returns nil if that peer has not been a member within the last day.
    fileprivate func peer(of stamp: Stamp) -> PeerID? {
        guard stamp != .zero else { return nil }
        return members.first { $0.record.id.originTag == stamp.origin }?.record.id
    }
}
