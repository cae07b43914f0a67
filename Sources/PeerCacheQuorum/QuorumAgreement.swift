package import PeerCacheEngine

/// Suspends a strict cache while any member knows its name with other quorum sizes, or as a primary-backup cache
/// (`protocol.md, "Changing the options of a strict cache"`).
///
/// Such a member does not keep this cache's writes, and its own writes bypass this cache's quorums. No stored value can be trusted
/// afterwards, so the cache resumes empty.
package final class QuorumAgreement: Plugin {
    /// How one member has registered a cache.
    private enum Declaration: Equatable {
        case primaryBackup
        case strict(QuorumSizes)
    }

    /// A declaration is sent as a quorum read under this placement, on which no peer votes. Older versions therefore ignore it.
    private static let declarationPlacement: UInt64 = 0
    /// A member cannot register more caches than this.
    private static let declarationsPerMemberMax = 4_096

    private let cluster: Cluster
    private let caches: CacheRegistry
    private let minimumPeers: Int
    /// Each member's declarations, by the `publicHash` of the cache's name. The lock also serializes the changes of a cache's suspension.
    private let declarations = Lock<[PeerID: [UInt64: Declaration]]>([:])

    package init(cluster: Cluster, caches: CacheRegistry, minimumPeers: Int) {
        self.cluster = cluster
        self.caches = caches
        self.minimumPeers = minimumPeers
    }

    package func handle(_ event: PluginEvent) {
        switch event {
        case .connectionOpened(let connection):
            for cache in caches.all where cache.descriptor.isStrict {
                declare(cache.descriptor, to: connection)
            }
        case .didChangePlacement(let routing, _, _):
            forgetFormerMembers(of: routing)
            for cache in caches.all {
                updateSuspension(of: cache)
            }
        default:
            break
        }
    }

    // MARK: Sending declarations

    /// Tells the members about a cache that this peer has just registered or begun to host, if it is strict here or on any of them.
    package func cacheAdded(_ cache: UntypedCache) {
        updateSuspension(of: cache)
        guard cache.descriptor.isStrict || isStrictElsewhere(cache.name) else { return }
        for connection in cluster.directory.all() {
            declare(cache.descriptor, to: connection)
        }
    }

    private func isStrictElsewhere(_ name: String) -> Bool {
        let nameHash = publicHash(name)
        let declared: [Declaration] = declarations.withLock { byMember in
            byMember.values.compactMap { $0[nameHash] }
        }
        return declared.contains { $0 != .primaryBackup }
    }

    private func declare(_ cache: CacheDescriptor, to connection: PeerConnection) {
        guard !cluster.isObserver, connection.role == .peer else { return }
        connection.post(cache.message(.quorumRead(cache.quorumSizes, placement: Self.declarationPlacement, value: .none)))
    }

    // MARK: Receiving declarations

    package func handleRequest(_ message: IncomingMessage) -> Bool {
        guard case .quorumRead(let sizes, let placement, _) = message.request, placement == Self.declarationPlacement else { return false }
        let connection = message.reply.connection
        if let sizes {
            record(.strict(sizes), of: message.cache, from: connection, replacesEarlier: true)
            // The sender may not know that this peer hosts the cache, because hosted caches are announced only on new connections.
            if let cache = caches[message.cache], !cache.descriptor.isStrict {
                declare(cache.descriptor, to: connection)
            }
        } else {
            record(.primaryBackup, of: message.cache, from: connection, replacesEarlier: false)
        }
        message.reply.reject(.abstained)
        return true
    }

    /// Records that a member has announced a primary-backup cache.
    package func recordAnnouncement(of cache: WireCache, from connection: PeerConnection) {
        cache.name.withUnsafeBytes { name in
            record(.primaryBackup, of: name, from: connection, replacesEarlier: !cache.isRelayed)
        }
    }

    /// - Parameter replacesEarlier: Pass `false` if the member may only host the cache. A message about a hosted cache can arrive after
    ///   the declaration of the strict cache that has replaced it.
    private func record(_ declaration: Declaration, of name: UnsafeRawBufferPointer, from connection: PeerConnection, replacesEarlier: Bool)
    {
        guard connection.role == .peer else { return }
        let nameHash = publicHash(name)
        let member = connection.peer
        declarations.withLock { byMember in
            let isNew = byMember[member]?[nameHash] == nil
            let count = byMember[member]?.count ?? 0
            let isAccepted = isNew ? count < Self.declarationsPerMemberMax : replacesEarlier
            if isAccepted {
                byMember[member, default: [:]][nameHash] = declaration
            }
        }
        if let cache = caches[name] {
            updateSuspension(of: cache)
        }
    }

    /// A dead member's declarations are kept, because it may return. A new member's declarations arrive before its record.
    private func forgetFormerMembers(of routing: Routing) {
        declarations.withLock { byMember in
            for member in Array(byMember.keys) {
                if routing.view?.member(member) == nil, cluster.directory.connection(to: member) == nil {
                    byMember[member] = nil
                }
            }
        }
    }

    // MARK: Suspending

    private func updateSuspension(of cache: UntypedCache) {
        // An observer does not receive all declarations. The voters refuse its calls instead.
        guard let sizes = cache.descriptor.quorumSizes, !cluster.isObserver else { return }
        let nameHash = publicHash(cache.name)
        declarations.withLock { byMember in
            let members = cluster.routing.reachableMembers
            for member in members {
                if let declared = byMember[member]?[nameHash], declared != .strict(sizes) {
                    suspend(cache, becauseOf: member)
                    return
                }
            }
            // A smaller group may only be cut off from the members that disagree.
            if members.count + 1 >= minimumPeers {
                resume(cache)
            }
        }
    }

    private func suspend(_ cache: UntypedCache, becauseOf member: PeerID) {
        guard !cache.descriptor.isSuspended else { return }
        cache.descriptor.setSuspended(true)
        cluster.logger.warning(
            "Strict cache is suspended, because a peer has other `copies`, `readFrom` or `ackedBy`; use the same options on all peers",
            metadata: [LogKey.cache.rawValue: "\(cache.name)", LogKey.peer.rawValue: "\(member)"]
        )
    }

    private func resume(_ cache: UntypedCache) {
        guard cache.descriptor.isSuspended else { return }
        cache.bulkRemover.clearLocally(upTo: cluster.makeStamp(above: .zero))
        cache.descriptor.setSuspended(false)
        cluster.logger.notice(
            "Strict cache resumes empty, because all peers now have the same options",
            metadata: [LogKey.cache.rawValue: "\(cache.name)"]
        )
    }
}
