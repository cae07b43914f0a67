internal import PeerCacheEngine
internal import PeerCacheAdmin
internal import PeerCacheRegions

extension Metric {
    /// All metrics, in the order in which `/metrics` lists them.
    static let all = caches + peers + traffic + membership + process

    // MARK: Caches

    private static let caches: [Metric] = [
        Metric(
            name: "hits_total", kind: .counter, help: "Reads that a near copy, the own store or another peer answered", label: "served",
            source: .caches([("near", .nearHits), ("own", .ownHits), ("peer", .peerHits)])),
        Metric(
            name: "misses_total", kind: .counter,
            help: "Reads that no copy answered: loaded here, or without a value; and why nothing was held",
            label: "reason", source: .caches(MissReason.allCases.map { ($0.rawValue, $0.wire.counter) } + [("unknown", .missedUntold)])),
        cache("loads_total", "Loader calls on this peer", .loads),
        cache("load_errors_total", "Loader calls that threw", .loadErrors),
        Metric(
            name: loadDuration, kind: .histogram, help: "Seconds that loader calls took",
            source: .read { source in
                source.caches.map { MetricSample($0.metrics.labels, nil, .histogram($0.metrics.loadDuration.durations.reading(.all))) }
            }),
        cache("coalesced_waits_total", "Readers that shared another's load", .coalescedWaits),
        cache("loads_refused_total", "Reads that failed because too many loaders ran, or too many callers waited for one", .loadsRefused),
        cache("fallback_loads_total", "Loads at the caller because no holder answered; not stored", .fallbackLoads),
        cache("served_requests_total", "Reads of other peers that this peer answered", .served),
        cache("sets_total", "Calls of set", .sets),
        cache("removes_total", "Calls of remove", .removes),
        Metric(
            name: "operation_errors_total", kind: .counter, help: "Operations of this process that threw, by the code of the error",
            label: "code",
            source: .read { source in
                source.caches.flatMap { cache in
                    ErrorKind.ofOperations.map {
                        MetricSample(cache.metrics.labels, "\($0)", .count(cache.errors.value($0)))
                    }
                }
            }),
        cache("decode_failures_total", "Stored values that the codec could not decode", .decodeFailures),
        cache("fills_forgotten_total", "Loaded values that a newer write or removal made void", .fillsForgotten),
        cache("values_too_large_total", "Loaded values above the limit, which are not stored", .valuesTooLarge),
        cache("expired_hits_total", "Reads that an expired value answered, as the loader had failed or was slow", .expiredHits),
        Metric(
            name: "tier_reads_total", kind: .counter, help: "Keys that the tier was asked for, as no peer held them", label: "result",
            source: .caches([("hit", .tierHits), ("miss", .tierMisses)])),
        cache("near_samples_total", "Near hits that were compared with what the owner held", .nearSamples),
        cache("near_stale_total", "Those that were outdated", .nearStale),
        Metric(
            name: "operation_duration_seconds", kind: .histogram,
            help: "Time of operations of this process, without reads that a near copy answered", label: "op",
            source: .read { source in
                source.caches.flatMap { cache in
                    CacheMetrics.Operation.allCases.map {
                        MetricSample(cache.metrics.labels, "\($0)", .histogram(cache.metrics.operations.reading($0)))
                    }
                }
            }),
        Metric(
            name: "cache_bytes", kind: .gauge, help: "Bytes that a cache has in this peer's store, overhead included",
            source: .read { source in
                source.caches.map {
                    MetricSample($0.metrics.labels, nil, .gauge(Double($0.store.usage(of: $0.index).bytes)))
                }
            }),
        Metric(
            name: "cache_evictions_total", kind: .counter, help: "Entries of a cache that this peer dropped for room",
            source: .read { source in
                source.caches.map {
                    MetricSample($0.metrics.labels, nil, .count(UInt64($0.store.evictions(of: $0.index))))
                }
            }),
        Metric(
            name: "cache_entries", kind: .gauge, help: "Entries that a cache has in this peer's store",
            source: .read { source in
                source.caches.map {
                    MetricSample($0.metrics.labels, nil, .gauge(Double($0.store.usage(of: $0.index).entries)))
                }
            }),
    ]

    // MARK: The peer

    private static let peers: [Metric] = [
        gauge("ready", "1: nothing stands against it that this peer takes part") { $0.reasons.isEmpty ? 1 : 0 },
        gauge("members", "Members that hold slots, this peer included") { Double($0.routing.view?.placed.count ?? 1) },
        gauge("owned_slots", "Slots that this peer answers for, of 16384") { source in
            Double(source.routing.myIndex.map { source.routing.placement.slotCounts(rank: 0)[$0] } ?? 0)
        },
        gauge("placement_digest", "Low half of the member list's digest: equal on peers that agree") {
            Double(UInt32(truncatingIfNeeded: $0.routing.digest))
        },
        Metric(
            name: "pending_slots", kind: .gauge,
            help: "Slots to be gathered, kept for their new owner, with a copy that missed a write, and without a vote of this peer",
            label: "state",
            source: .read { source in
                let counts = [
                    ("unsettled", source.slots.unsettled), ("owed", source.slots.owed), ("dirty", source.slots.dirty),
                    ("silent", source.silentSlots),
                ]
                return counts.map { MetricSample(source.labels, $0, .gauge(Double($1))) }
            }),
        gauge("store_bytes", "Bytes that the store holds, overhead included") { Double($0.memory.counted) },
        gauge("store_limit_bytes", "The most it may hold") { Double($0.memory.limit) },
        Metric(
            name: "hit_ratio", kind: .gauge,
            help: "Share of the last minute's reads that hit, with the memory that the peer has, and with half and double of it",
            label: "memory",
            source: .read { source in
                guard let ratios = source.hitRatios else { return [] }
                return [("half", ratios.half), ("present", ratios.now), ("double", ratios.double)].map {
                    MetricSample(source.labels, $0, .gauge($1))
                }
            }),
        gauge("store_entries", "Entries in the store") { Double($0.memory.entries) },
        counter("evictions_total", "Entries dropped for room") { UInt64($0.memory.evictions) },
        counter("expiries_total", "Entries dropped because their time was over") { UInt64($0.memory.expiries) },
        gauge("near_entries", "Near copies") { Double($0.nearEntries) },
        Metric(
            name: "everywhere_age_seconds", kind: .gauge, help: "Seconds since the load of a value that every instance has", label: "value",
            source: .read { source in
                source.everywhereAges.compactMap { value in
                    value.milliseconds.map { MetricSample(source.labels, value.name, .gauge(Double($0) / 1_000)) }
                }
            }),
        gauge("loaders_running", "Loaders of all caches, with those whose callers have given up") { Double($0.loadersRunning) },
        gauge("journal_entries", "Acknowledged writes of this process that their owner has not replicated yet") {
            Double($0.journalEntries)
        },
        gauge("invalidations_waiting", "Invalidated keys and tags of this process that are repeated, as no owner has confirmed them") {
            Double($0.pendingRemovals)
        },
        gauge("tier_up", "1: the tier answers; 0: it does not, or there is none") { $0.tier?.isUp == true ? 1 : 0 },
        gauge("tier_pending_writes", "Keys that have changed and of which the tier has not been told") {
            Double($0.tier?.pendingCount ?? 0)
        },
        region("region_reached", "1: another region confirms what it is told; 0: it does not") { $0.isReached ? 1 : 0 },
        region("region_behind_seconds", "For how long the oldest write waits that another region has not confirmed") {
            Double($0.behind) / 1_000
        },
        region("region_waiting_keys", "Keys that another region is still to be told") { Double($0.waiting) },
        peer(
            "journal_overflows_total", "Acknowledged writes that were not noted for want of room",
            .journalOverflows),
        peer("journal_replays_total", "Acknowledged writes that a dead owner's successor was told of", .journalReplays),
        peer("pulled_bytes_total", "Bytes fetched from others to take over slots", .bytesPulled),
        peer("warm_hits_total", "Reads that the previous owner answered during a takeover", .warmHits),
        peer("buckets_repaired_total", "Parts of slots that were made equal with another holder's", .bucketsRepaired),
        peer("entries_shipped_total", "Entries sent for that", .entriesShipped),
        peer("write_backs_total", "Voters of strict caches that a read brought up to the value it found", .writeBacks),
    ]

    // MARK: Between peers

    private static let traffic: [Metric] = [
        peer("peer_requests_total", "Calls to other peers", .peerRequests),
        peer("peer_errors_total", "Those without an answer", .peerErrors),
        Metric(
            name: "rpc_duration_seconds", kind: .histogram, help: "Time of calls to other peers", label: "kind",
            source: .read { source in
                CallKind.allCases.map { MetricSample(source.labels, "\($0)", .histogram(source.calls.reading($0))) }
            }),
        link("link_calls_total", "Calls to this peer since the connection began") { .count($0.calls) },
        link("link_call_seconds_total", "Their time in all") { .nanoseconds($0.callNanoseconds) },
        link("link_sent_bytes_total", "Bytes sent to this peer since the connection began") { .count($0.sentBytes) },
        link("link_received_bytes_total", "Bytes received from it") { .count($0.receivedBytes) },
        peer("copies_sent_total", "Copies of writes sent to other holders", .copiesSent),
        peer("copies_dropped_total", "Copies that could not be sent; their holders fetch them", .copiesDropped),
        peer("invalidations_sent_total", "Keys whose near copies other peers were told to drop", .invalidationsSent),
        peer("invalidations_received_total", "Keys whose near copies this peer was told to drop", .invalidationsReceived),
        peer("invalidation_gaps_total", "Times that this peer noticed that it had not been told all", .invalidationGaps),
        peer(
            "sharers_displaced_total", "Keys whose near copies elsewhere were dropped for want of room to remember them", .sharersDisplaced),
        peer("clock_skews_total", "Writes of others that were refused because their stamp was too far ahead", .clockSkew),
        gauge("connections", "Peers that this one is connected to") { Double($0.links.count) },
        gauge("connections_plain", "Connections that are not encrypted, those of observers included") {
            Double($0.plainConnections)
        },
        counter("connections_opened_total", "Connections to and from other peers") { $0.counts.connectionsOpened },
        counter("handshakes_refused_total", "Connections refused before their handshake ended, as too many came") {
            $0.counts.handshakesRefused
        },
        counter("frames_refused_total", "Frames that broke a rule of the protocol") { $0.counts.framesRefused },
    ]

    // MARK: Membership

    private static let membership: [Metric] = [
        Metric(
            name: "membership_events_total", kind: .counter, help: "What happened to the membership, as this peer saw it", label: "event",
            source: .read { source in
                EventName.allCases.map { MetricSample(source.labels, "\($0)", .count(source.events.value($0))) }
            }),
        Metric(
            name: "gossip_messages_total", kind: .counter, help: "Messages about the membership", label: "direction",
            source: .read { source in
                [
                    MetricSample(source.labels, "sent", .count(source.counts.gossipSent)),
                    MetricSample(source.labels, "received", .count(source.counts.gossipReceived)),
                ]
            }),
        gauge("gossip_health", "0: well; up to 7: this peer misses answers, and gives others more time") {
            Double($0.healthScore)
        },
        Metric(
            name: "stalled_seconds_total", kind: .counter, help: "Time that this process stood still, as its membership noticed",
            source: .read { [MetricSample($0.labels, nil, .nanoseconds($0.counts.stalledNanoseconds))] }),
        Metric(
            name: "event_loop_delay_seconds", kind: .histogram,
            help: "How long event loops let a new task wait; one probe a second and loop",
            source: .read { [MetricSample($0.labels, nil, .histogram($0.loopDelays))] }),
    ]

    // MARK: The process

    private static let process: [Metric] = [
        process("process_cpu_seconds_total", .counter, "Processor time in user and system mode") { $0.processorSeconds },
        process("process_resident_memory_bytes", .gauge, "Resident memory") { $0.residentBytes.map(Double.init) },
        process("process_open_fds", .gauge, "Open file descriptors") { $0.openFiles.map(Double.init) },
        process("process_max_fds", .gauge, "The most there may be") { $0.openFilesMax.map(Double.init) },
    ]

    // MARK: Helpers

    private static func cache(_ name: String, _ help: String, _ counter: CacheCounter) -> Metric {
        Metric(name: name, kind: .counter, help: help, source: .caches([(nil, counter)]))
    }

    private static func peer(_ name: String, _ help: String, _ counter: PeerCounter) -> Metric {
        Metric(name: name, kind: .counter, help: help, source: .peer(counter))
    }

    private static func gauge(_ name: String, _ help: String, _ read: @escaping @Sendable (PeerFigures) -> Double) -> Metric {
        Metric(name: name, kind: .gauge, help: help, source: .read { [MetricSample($0.labels, nil, .gauge(read($0)))] })
    }

    private static func region(_ name: String, _ help: String, _ read: @escaping @Sendable (RegionLink.Status) -> Double) -> Metric {
        Metric(
            name: name, kind: .gauge, help: help, label: "other_region",
            source: .read { source in
                source.regions.map {
                    MetricSample(source.labels, $0.name, .gauge(read($0)))
                }
            })
    }

    private static func counter(_ name: String, _ help: String, _ read: @escaping @Sendable (PeerFigures) -> UInt64) -> Metric {
        Metric(name: name, kind: .counter, help: help, source: .read { [MetricSample($0.labels, nil, .count(read($0)))] })
    }

    /// The maximum number of peers for which per-peer series are reported, because their total across the cluster grows quadratically.
    private static let linksMax = 32

    private static func link(_ name: String, _ help: String, _ read: @escaping @Sendable (LinkTraffic) -> MetricSample.Value) -> Metric {
        Metric(
            name: name, kind: .counter, help: help, label: "peer",
            source: .read { source in
                guard source.links.count <= linksMax else { return [] }
                // Label each peer by name or address, because its ID changes at every restart.
                var seen: Set<String> = []
                return source.links.compactMap { link in
                    let address = link.record.address.description, name = link.record.name
                    let label = name.isEmpty || seen.contains(name) ? address : name
                    return seen.insert(label).inserted ? MetricSample(source.labels, label, read(link.traffic)) : nil
                }
            })
    }

    private static func process(
        _ name: String, _ kind: Kind, _ help: String, _ read: @escaping @Sendable (ProcessFigures) -> Double?
    ) -> Metric {
        Metric(
            name: name, kind: kind, help: help,
            source: .read { source in source.process.flatMap(read).map { [MetricSample(MetricLabels([]), nil, .gauge($0))] } ?? [] },
            isOfProcess: true)
    }
}
