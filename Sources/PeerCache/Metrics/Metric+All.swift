internal import PeerCacheEngine
internal import PeerCacheAdmin
internal import PeerCacheRegions

extension Metric {
    /// All metrics, in the order in which `/metrics` lists them.
    static let all = caches + peers + traffic + membership + process

    // MARK: Caches

    private static let caches: [Metric] = [
        Metric(
            name: "hits_total",
            kind: .counter,
            help: "Reads served by the near cache, the local store or another peer, even if that peer had to load the value",
            label: "served",
            source: .caches([("near", .nearHits), ("own", .ownHits), ("peer", .peerHits)])
        ),
        Metric(
            name: "misses_total",
            kind: .counter,
            help: "Reads that found no cached value and were loaded locally or returned nothing, by reason",
            label: "reason",
            source: .caches(MissReason.allCases.map { ($0.rawValue, $0.wire.counter) } + [("unknown", .missedUntold)])
        ),
        cache("loads_total", "Loader calls on this peer", .loads),
        cache("load_errors_total", "Loader calls that threw", .loadErrors),
        perCache(loadDuration, .histogram, "Loader duration in seconds") {
            .histogram($0.statistics.metrics.loadDuration.durations.reading(.all))
        },
        cache("coalesced_waits_total", "Reads that waited for another read's load", .coalescedWaits),
        cache(
            "loads_refused_total",
            "Reads rejected because of too many running loaders or too many callers waiting for one",
            .loadsRefused
        ),
        cache("fallback_loads_total", "Loads that ran locally because no replica responded; their results are not stored", .fallbackLoads),
        cache("served_requests_total", "Reads served for other peers", .served),
        cache("sets_total", "Set operations issued by this process", .sets),
        cache("removes_total", "Remove operations issued by this process", .removes),
        Metric(
            name: "operation_errors_total",
            kind: .counter,
            help: "Failed operations in this process, by error code",
            label: "code",
            source: .read { stats in
                stats.caches.flatMap { cache in
                    ErrorKind.operationErrors.map { kind in
                        MetricSample(cache.statistics.metrics.labels, "\(kind)", .count(cache.statistics.errors.value(kind)))
                    }
                }
            }
        ),
        cache("decode_failures_total", "Stored values that the codec could not decode", .decodeFailures),
        cache("fills_forgotten_total", "Loaded values discarded because of a newer write or removal", .fillsForgotten),
        cache("values_too_large_total", "Loaded values too large to store", .valuesTooLarge),
        Metric(
            name: "uncached_loads_total",
            kind: .counter,
            help: "Loader calls on this peer whose results could not be cached, by reason",
            label: "reason",
            source: .caches([
                ("nil", .uncachedNils), ("too_many_tags", .uncachedForTags), ("too_large", .uncachedForSize),
                ("not_stored", .uncachedByRequest),
            ])
        ),
        cache("nil_hits_total", "Reads that this peer answered with a cached nil; their readers count them as misses", .nilHits),
        cache("expired_hits_total", "Reads served a stale value because the loader failed or was slow", .expiredHits),
        Metric(
            name: "tier_reads_total",
            kind: .counter,
            help: "Keys looked up in the backing store because no peer had them",
            label: "result",
            source: .caches([("hit", .tierHits), ("miss", .tierMisses)])
        ),
        cache("near_samples_total", "Near-cache hits checked against the owner", .nearSamples),
        cache("near_stale_total", "Checked near-cache hits that were stale", .nearStale),
        cache("audits_total", "Cached values that an audit compared with the data source", .audits),
        cache("audit_stale_total", "Audited values that differed from the data source and were removed", .auditStale),
        Metric(
            name: "operation_duration_seconds",
            kind: .histogram,
            help: "Duration of this process's operations, excluding near-cache hits",
            label: "op",
            source: .read { stats in
                stats.caches.flatMap { cache in
                    let metrics = cache.statistics.metrics
                    return CacheMetrics.Operation.allCases.map { operation in
                        MetricSample(metrics.labels, "\(operation)", .histogram(metrics.operations.reading(operation)))
                    }
                }
            }
        ),
        perCache("cache_bytes", .gauge, "Bytes used by a cache in this peer's store, including overhead") {
            .gauge(Double($0.statistics.usage.bytes))
        },
        perCache("cache_evictions_total", .counter, "Entries of a cache that this peer evicted because memory was full") {
            .count($0.statistics.evictions)
        },
        perCache("cache_entries", .gauge, "Entries of a cache in this peer's store") {
            .gauge(Double($0.statistics.usage.entries))
        },
    ]

    // MARK: The peer

    private static let peers: [Metric] = [
        gauge("ready", "1 if the peer is ready, otherwise 0") { $0.unreadyReasons.all.isEmpty ? 1 : 0 },
        gauge("sick_peers", "Other peers that this peer finds slow, stalled or unreachable", counting: .sickPeer),
        gauge("process_stalled", "1 if this process or its thread pool is stalling, otherwise 0", counting: .stalledProcess),
        gauge("lease_lapsed", "1 if this peer is outside the group that serves, otherwise 0", counting: .lapsedLease),
        gauge("in_doubt", "1 if this peer is alone and cannot reach the peers that discovery lists, otherwise 0", counting: .inDoubt),
        gauge("takeover_waiting", "1 if a takeover of keys is waiting for other peers, otherwise 0", counting: .waitingTakeover),
        Metric(
            name: "load_outlier",
            kind: .gauge,
            help: "1 for each peer whose loads of this peer's keys fail or are slow while those of another peer succeed",
            label: "peer",
            source: .read { stats in
                let outliers = stats.conditions.filter { $0.kind == .loadOutlier }
                // A restarted peer can briefly share its address with its predecessor.
                let addresses = Set(outliers.flatMap(\.addresses)).sorted()
                return addresses.prefix(Condition.countMax).map { MetricSample(stats.labels, $0, .gauge(1)) }
            }
        ),
        gauge("members", "Peers that store keys, including this one") { Double($0.routing.view?.placed.count ?? 1) },
        gauge("owned_slots", "Slots owned by this peer, out of 16384") { stats in
            Double(stats.routing.myIndex.map { stats.routing.placement.ownedSlotCounts[$0] } ?? 0)
        },
        gauge("placement_digest", "Low 32 bits of the member list's digest; equal on all peers that agree on the membership") {
            Double(UInt32(truncatingIfNeeded: $0.routing.digest))
        },
        Metric(
            name: "pending_slots",
            kind: .gauge,
            help: "Slots with unfinished work, by state. unsettled: not fetched yet. owed: kept for a new owner. "
                + "dirty: a replica missed a write. silent: not served for strict caches yet",
            label: "state",
            source: .read { stats in
                let counts = [
                    ("unsettled", stats.slots.unsettled), ("owed", stats.slots.pendingHandoffs), ("dirty", stats.slots.dirty),
                    ("silent", stats.nonVotingSlots),
                ]
                return counts.map { MetricSample(stats.labels, $0, .gauge(Double($1))) }
            }
        ),
        gauge("store_bytes", "Bytes used by the store, including overhead") { Double($0.memory.usedBytes) },
        gauge("store_limit_bytes", "Capacity of the store in bytes") { Double($0.memory.limit) },
        Metric(
            name: "hit_ratio",
            kind: .gauge,
            help: "This process's hit ratio in the last minute, with estimates for half and double the memory. "
                + "A read served by another peer counts as a hit, even if that peer had to load the value",
            label: "memory",
            source: .read { stats in
                guard let ratios = stats.hitRatios else { return [] }
                return [
                    MetricSample(stats.labels, "half", .gauge(ratios.half)),
                    MetricSample(stats.labels, "present", .gauge(ratios.now)),
                    MetricSample(stats.labels, "double", .gauge(ratios.double)),
                ]
            }
        ),
        gauge("store_entries", "Entries in the store") { Double($0.memory.entries) },
        counter("evictions_total", "Entries evicted because memory was full") { UInt64($0.memory.evictions) },
        counter("expiries_total", "Entries that expired") { UInt64($0.memory.expiries) },
        Metric(
            name: "dropped_values_total",
            kind: .counter,
            help: "Values that the store dropped or did not store, by reason",
            label: "reason",
            source: .read { stats in
                let counts = stats.memory.droppedValues
                return RemovalCause.allCases.map { MetricSample(stats.labels, $0.name, .count(UInt64(counts[$0]))) }
            }
        ),
        gauge("near_entries", "Near-cache entries") { Double($0.nearEntries) },
        Metric(
            name: "everywhere_age_seconds",
            kind: .gauge,
            help: "Seconds since an everywhere value was loaded",
            label: "value",
            source: .read { stats in
                stats.everywhereValues.compactMap { value in
                    value.age.map { MetricSample(stats.labels, value.name, .gauge($0.seconds)) }
                }
            }
        ),
        Metric(
            name: "everywhere_decode_failures_total",
            kind: .counter,
            help: "Everywhere values from other instances that the codec could not decode",
            label: "value",
            source: .read { stats in
                stats.everywhereValues.map { MetricSample(stats.labels, $0.name, .count($0.decodeFailureCount)) }
            }
        ),
        gauge("loaders_running", "Running loaders of all caches, including those whose callers stopped waiting") {
            Double($0.loadersRunning)
        },
        gauge("journal_entries", "This process's acknowledged writes that are not replicated yet") { Double($0.journalEntries) },
        gauge("invalidations_waiting", "Unacknowledged key and tag invalidations that this process is retrying") {
            Double($0.pendingRemovals)
        },
        gauge("tier_up", "1 if the backing store responds, or 0 if it is down or not configured") { $0.tier?.isUp == true ? 1 : 0 },
        gauge("tier_pending_writes", "Changed keys not yet written to the backing store") { Double($0.tier?.pendingCount ?? 0) },
        region("region_reached", "1 if the other region acknowledges writes, otherwise 0") { $0.isReachable ? 1 : 0 },
        region("region_behind_seconds", "Age of the oldest write that the other region has not acknowledged") { $0.lag.seconds },
        region("region_waiting_keys", "Keys queued for the other region") { Double($0.waiting) },
        peer("journal_overflows_total", "Acknowledged writes that did not fit in the journal", .journalOverflows),
        peer("journal_replays_total", "Acknowledged writes replayed to a dead owner's successor", .journalReplays),
        peer("pulled_bytes_total", "Bytes fetched from other peers during takeovers", .bytesPulled),
        peer("lost_values_total", "Cache-only and strict values that a handoff or a replica could not keep", .valuesLost),
        peer("warm_hits_total", "Reads served by the previous owner during a takeover", .warmHits),
        peer("buckets_repaired_total", "Buckets repaired against another replica", .bucketsRepaired),
        peer("entries_shipped_total", "Entries sent for bucket repairs", .entriesShipped),
        peer("write_backs_total", "Voters of strict caches updated by read repair", .writeBacks),
    ]

    // MARK: Between peers

    private static let traffic: [Metric] = [
        peer("peer_requests_total", "Requests to other peers", .peerRequests),
        peer("peer_errors_total", "Requests to other peers that received no response", .peerErrors),
        Metric(
            name: "rpc_duration_seconds",
            kind: .histogram,
            help: "Duration of requests to other peers",
            label: "kind",
            source: .read { stats in
                CallKind.allCases.map { MetricSample(stats.labels, "\($0)", .histogram(stats.callDurations.reading($0))) }
            }
        ),
        link("link_calls_total", "Requests to a peer since its connection opened") { .count($0.calls) },
        link("link_call_seconds_total", "Total duration of requests to a peer since its connection opened") {
            .nanoseconds($0.callTime.nanoseconds)
        },
        link("link_sent_bytes_total", "Bytes sent to a peer since its connection opened") { .count($0.sentBytes) },
        link("link_received_bytes_total", "Bytes received from a peer since its connection opened") { .count($0.receivedBytes) },
        peer("copies_sent_total", "Writes sent to replicas", .copiesSent),
        peer("copies_dropped_total", "Writes that could not be sent to a replica, which fetches them later", .copiesDropped),
        peer("near_renewals_total", "Requests sent to owners to renew near-cache entries", .nearRenewals),
        peer("invalidations_sent_total", "Near-cache invalidations sent, in keys", .invalidationsSent),
        peer("invalidations_received_total", "Near-cache invalidations received, in keys", .invalidationsReceived),
        peer("invalidation_gaps_total", "Gaps detected in the near-cache invalidations received", .invalidationGaps),
        peer(
            "sharers_displaced_total",
            "Keys dropped from other peers' near caches because the owner had no room to track them",
            .sharersDisplaced
        ),
        peer("clock_skews_total", "Writes from other peers rejected because their stamp was too far in the future", .clockSkew),
        gauge("connections", "Currently connected peers") { Double($0.connections.count) },
        gauge("connections_plain", "Unencrypted connections, including those of observers") { Double($0.plainConnections) },
        counter("connections_opened_total", "Connections opened to and from other peers") { $0.transportCounts.connectionsOpened },
        counter("handshakes_refused_total", "Handshakes rejected because too many arrived") { $0.transportCounts.handshakesRefused },
        counter("frames_refused_total", "Frames that violated the protocol") { $0.transportCounts.framesRefused },
    ]

    // MARK: Membership

    private static let membership: [Metric] = [
        Metric(
            name: "membership_events_total",
            kind: .counter,
            help: "Membership events observed by this peer",
            label: "event",
            source: .read { stats in
                EventName.allCases.map { MetricSample(stats.labels, "\($0)", .count(stats.events.value($0))) }
            }
        ),
        Metric(
            name: "gossip_messages_total",
            kind: .counter,
            help: "Membership messages",
            label: "direction",
            source: .read { stats in
                [
                    MetricSample(stats.labels, "sent", .count(stats.transportCounts.gossipSent)),
                    MetricSample(stats.labels, "received", .count(stats.transportCounts.gossipReceived)),
                ]
            }
        ),
        gauge("gossip_health", "0 when healthy; rises to 7 as this peer misses responses and extends its timeouts") {
            Double($0.healthScore)
        },
        Metric(
            name: "stalled_seconds_total",
            kind: .counter,
            help: "Time for which the process was paused, as seen by the failure detector",
            source: .read { [MetricSample($0.labels, nil, .nanoseconds(UInt64(clamping: $0.transportCounts.stalledTime.nanoseconds)))] }
        ),
        Metric(
            name: "event_loop_delay_seconds",
            kind: .histogram,
            help: "Time that a new task waits for an event loop, sampled on each loop once a second",
            source: .read { [MetricSample($0.labels, nil, .histogram($0.loopDelays))] }
        ),
    ]

    // MARK: The process

    private static let process: [Metric] = [
        process("process_cpu_seconds_total", .counter, "Total user and system CPU time in seconds") { $0.cpuTime.seconds },
        process("process_resident_memory_bytes", .gauge, "Resident memory") { $0.residentBytes.map(Double.init) },
        process("process_open_fds", .gauge, "Open file descriptors") { $0.openFiles.map(Double.init) },
        process("process_max_fds", .gauge, "Maximum number of open file descriptors") { $0.openFilesMax.map(Double.init) },
    ]

    // MARK: Helpers

    private static func cache(_ name: String, _ help: String, _ counter: CacheCounter) -> Metric {
        Metric(name: name, kind: .counter, help: help, source: .caches([(nil, counter)]))
    }

    private static func perCache(
        _ name: String,
        _ kind: Kind,
        _ help: String,
        _ read: @escaping @Sendable (UntypedCache) -> MetricSample.Value
    ) -> Metric {
        Metric(
            name: name,
            kind: kind,
            help: help,
            source: .read { stats in stats.caches.map { MetricSample($0.statistics.metrics.labels, nil, read($0)) } }
        )
    }

    private static func peer(_ name: String, _ help: String, _ counter: PeerCounter) -> Metric {
        Metric(name: name, kind: .counter, help: help, source: .peer(counter))
    }

    private static func gauge(_ name: String, _ help: String, _ read: @escaping @Sendable (PeerStatistics) -> Double) -> Metric {
        Metric(name: name, kind: .gauge, help: help, source: .read { [MetricSample($0.labels, nil, .gauge(read($0)))] })
    }

    private static func gauge(_ name: String, _ help: String, counting kind: Condition.Kind) -> Metric {
        gauge(name, help) { stats in Double(stats.conditions.count { $0.kind == kind }) }
    }

    private static func region(_ name: String, _ help: String, _ read: @escaping @Sendable (RegionLink.Status) -> Double) -> Metric {
        Metric(
            name: name,
            kind: .gauge,
            help: help,
            label: "other_region",
            source: .read { stats in stats.regions.map { MetricSample(stats.labels, $0.name, .gauge(read($0))) } }
        )
    }

    private static func counter(_ name: String, _ help: String, _ read: @escaping @Sendable (PeerStatistics) -> UInt64) -> Metric {
        Metric(name: name, kind: .counter, help: help, source: .read { [MetricSample($0.labels, nil, .count(read($0)))] })
    }

    /// With more connections than this, the per-peer series are omitted. The number of series grows with the square of the cluster size.
    private static let linksMax = 32

    private static func link(_ name: String, _ help: String, _ read: @escaping @Sendable (TrafficCounters) -> MetricSample.Value) -> Metric
    {
        Metric(
            name: name,
            kind: .counter,
            help: help,
            label: "peer",
            source: .read { stats in
                guard stats.connections.count <= linksMax else { return [] }
                // Label each peer by name or address, because its ID changes at every restart.
                var seen: Set<String> = []
                return stats.connections.compactMap { link in
                    let address = link.record.address.description
                    let name = link.record.name
                    let label = name.isEmpty || seen.contains(name) ? address : name
                    let isNewLabel = seen.insert(label).inserted
                    guard isNewLabel else { return nil }
                    return MetricSample(stats.labels, label, read(link.traffic))
                }
            }
        )
    }

    private static func process(
        _ name: String,
        _ kind: Kind,
        _ help: String,
        _ read: @escaping @Sendable (ProcessStatistics) -> Double?
    ) -> Metric {
        Metric(
            name: name,
            kind: kind,
            help: help,
            source: .read { stats in
                guard let process = stats.process, let value = read(process) else { return [] }
                return [MetricSample(MetricLabels([]), nil, .gauge(value))]
            },
            isProcessMetric: true
        )
    }
}
