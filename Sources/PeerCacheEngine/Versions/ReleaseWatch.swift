/// Empties a reloadable cache once the last process with an outdated definition of it has gone (`protocol.md, "Versions"`).
///
/// A release may change a cache's fields or shorten its `ttl` without giving it a new version. Its predecessor's values would then outlast
/// the deploy. Emptying the cache earlier would not help, because the predecessor keeps storing values.
package final class ReleaseWatch: Plugin {
    /// A definition that other processes have announced.
    private struct Sighting {
        let definition: ReleaseDefinition
        let mayHaveValues: Bool
        /// The open connections that have announced the definition. Their order does not matter.
        var connections: Set<ObjectIdentifier> = []
        /// The time at which a connection last closed. Once none is left, no value of this definition has a higher stamp.
        var closedAt = Stamp.zero

        var isPresent: Bool { !connections.isEmpty }
    }

    private static let sightingsPerCacheMax = 64
    /// A store has no room for more caches than this.
    private static let cachesMax = 4096

    private let cluster: Cluster
    private let caches: CacheRegistry
    private let removalRetrier: RemovalRetrier
    /// The sightings by the cache's name, oldest first. A definition that this process shares is left out.
    private let sightings = Lock<[String: [Sighting]]>([:])
    /// Whether the peer was running at the last tick.
    private let wasRunning = Atomic(false)

    package init(_ engine: Engine) {
        cluster = engine.cluster
        caches = engine.caches
        removalRetrier = engine.removalRetrier
    }

    /// The base names of the caches that a running process fills with other fields than this one's.
    package var cachesWithOtherFields: [String] {
        let all = sightings.withLock { $0 }
        return all.keys.sorted().compactMap { name in
            guard let cache = caches[name], cache.descriptor.types.isDeclared else { return nil }
            let own = ReleaseDefinition(cache)
            let differs = all[name, default: []].contains { $0.isPresent && $0.mayHaveValues && own.hasOtherFields(than: $0.definition) }
            return differs ? cache.baseName : nil
        }
    }

    /// Returns the hosted caches whose format leaves with this connection, each with the format of a process that remains.
    package func formats(remainingAfter connection: PeerConnection) -> [(cache: UntypedCache, format: ValueFormat)] {
        let id = ObjectIdentifier(connection)
        let affected = sightings.withLock { sightings in
            sightings.filter { entry in entry.value.contains { $0.connections.contains(id) } }
        }
        return affected.keys.sorted().compactMap { name in
            guard let cache = caches[name], cache.descriptor.types.isHosted else { return nil }
            let writers = affected[name, default: []].filter { $0.mayHaveValues && !$0.connections.isSubset(of: [id]) }
            let formats = writers.compactMap { $0.definition.format(ofTypes: cache.descriptor.typeFingerprint) }
            guard let format = formats.last, !formats.contains(where: { $0 == cache.descriptor.format }) else { return nil }
            return (cache: cache, format: format)
        }
    }

    // MARK: Recording

    /// Records another process's announcement. The cache is emptied before this returns if that process must not read its values.
    package func record(_ announced: WireCache, named name: String, from connection: PeerConnection) {
        // An observer receives few announcements, and its connections do not show which processes are running.
        guard !cluster.isObserver, !announced.isRelayed, announced.hostOptions.kind != .cacheOnly else { return }
        guard announced.hostOptions.format != nil || !announced.fields.isEmpty else { return }
        let sighting = Sighting(definition: ReleaseDefinition(announced), mayHaveValues: announced.mayHaveValues)
        sightings.withLock { sightings in
            guard sightings[name] != nil || sightings.count < Self.cachesMax else { return }
            Self.add(sighting, from: ObjectIdentifier(connection), to: &sightings[name, default: []])
        }
        review(name)
    }

    private static func add(_ sighting: Sighting, from connection: ObjectIdentifier, to known: inout [Sighting]) {
        // A process only adds to its definition, so the announcement replaces its earlier ones.
        for index in known.indices {
            known[index].connections.remove(connection)
        }
        known.removeAll { !$0.isPresent && ($0.closedAt == .zero || !$0.mayHaveValues) }
        if let index = known.firstIndex(where: { $0.definition == sighting.definition && $0.mayHaveValues == sighting.mayHaveValues }) {
            known[index].connections.insert(connection)
            return
        }
        if known.count >= sightingsPerCacheMax {
            // The instances of one release differ in the types that they have come across, and one can stand for another.
            let similar = known.firstIndex { !sighting.definition.outdates($0.definition) }
            known.remove(at: similar ?? 0)
        }
        var added = sighting
        added.connections = [connection]
        known.append(added)
    }

    package func handle(_ event: PluginEvent) {
        switch event {
        case .connectionClosed(let connection):
            recordClose(of: ObjectIdentifier(connection))
            reviewDepartures()
        case .cacheAdded(let cache):
            review(cache.name)
        case .tick:
            noteStoredValues()
            let isRunning = cluster.lifecycle.isRunning
            let hasJustJoined = !wasRunning.exchange(isRunning, ordering: .relaxed) && isRunning
            if hasJustJoined {
                reviewDepartures()
            }
        default:
            break
        }
    }

    private func recordClose(of connection: ObjectIdentifier) {
        guard sightings.withLock({ !$0.isEmpty }) else { return }
        let now = cluster.makeStamp(above: .zero)
        sightings.withLock { sightings in
            for name in Array(sightings.keys) {
                sightings[name] = sightings[name]?.compactMap { sighting in
                    guard sighting.connections.contains(connection) else { return sighting }
                    var closed = sighting
                    closed.connections.remove(connection)
                    closed.closedAt = now
                    return closed.isPresent || closed.mayHaveValues ? closed : nil
                }
            }
        }
    }

    /// A process without a loader may only invalidate, perhaps with arbitrary options. Its exit must not empty the cache.
    private func noteStoredValues() {
        for cache in caches.all where cache.descriptor.types.isDeclared && !cache.fields.mayHaveValues {
            guard cache.descriptor.isReloadable || !cache.fields.definitions.isEmpty else { continue }
            let counters = cache.statistics.counters
            if counters.value(.loads) > 0 || counters.value(.sets) > 0 || counters.value(.tierHits) > 0 {
                cache.fields.noteValues()
            }
        }
    }

    // MARK: Emptying

    private func reviewDepartures() {
        let names = sightings.withLock { sightings in
            sightings.filter { !$0.value.allSatisfy(\.isPresent) }.keys.sorted()
        }
        names.forEach(review)
    }

    /// Forgets the sightings that no longer matter, and empties the cache if it may hold outdated values. Call it after this
    /// process has come across another type.
    package func review(_ name: String) {
        guard sightings.withLock({ $0[name] != nil }) else { return }
        guard let cache = caches[name], cache.descriptor.failure == nil else {
            // A strict cache is not hosted, but may be registered later. A version that this peer does not know has been retired.
            if CacheName.isVersion(name.utf8) {
                sightings.withLock { $0[name] = nil }
            }
            return
        }
        let own = cache.descriptor.types.isDeclared ? ReleaseDefinition(cache) : nil
        let clearedAt = cache.entries.store.clearWatermark(cache.index)
        // A peer that stops loses its connections too, although the other releases keep running.
        let mayClear = cache.descriptor.isReloadable && cluster.lifecycle.isRunning

        let mustClear = sightings.withLock { sightings in
            var known = sightings[name] ?? []
            defer { sightings[name] = known.isEmpty ? nil : known }
            known.removeAll { !$0.isPresent && $0.closedAt <= clearedAt }
            if let own {
                // This process must stand for those values in the next deploy, even if it stores none itself.
                if known.contains(where: { $0.mayHaveValues && own.includes($0.definition) }) {
                    cache.fields.noteValues()
                }
                known.removeAll { own.includes($0.definition) }
            }
            guard mayClear, Self.hasOutdatedValues(known, own: own, mayHaveOwnValues: cache.fields.mayHaveValues) else { return false }
            known.removeAll { !$0.isPresent }
            return true
        }
        if mustClear {
            clear(cache)
        }
    }

    /// Whether a running process outdates the definition of a departed one, and no process of that release is left.
    private static func hasOutdatedValues(_ known: [Sighting], own: ReleaseDefinition?, mayHaveOwnValues: Bool) -> Bool {
        let present = known.filter(\.isPresent)
        var readers = present.map(\.definition)
        var writers = present.filter(\.mayHaveValues).map(\.definition)
        if let own {
            readers.append(own)
            if mayHaveOwnValues {
                writers.append(own)
            }
        }
        for departed in known where !departed.isPresent {
            for reader in readers where reader.outdates(departed.definition) {
                let isReleaseRunning = writers.contains { reader.outdates($0) && !$0.outdates(departed.definition) }
                if !isReleaseRunning {
                    return true
                }
            }
        }
        return false
    }

    private func clear(_ cache: UntypedCache) {
        cache.bulkRemover.queueClear()
        cache.derivedValues.queueRemovalOfDerivedValues(of: .all)
        // Observers and the tier keep the values until the queued removal has run.
        removalRetrier.tick()
        cluster.logger.notice(
            "Emptying a cache, because a release with different fields or a longer `ttl` has stopped",
            metadata: [LogKey.cache.rawValue: "\(cache.baseName)"]
        )
    }
}
