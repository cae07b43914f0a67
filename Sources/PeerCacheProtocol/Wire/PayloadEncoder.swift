internal import CPeerCacheProtobuf
internal import CPeerCacheWire
package import PeerCacheCore
package import PeerCacheStore

/// Encodes the payloads of messages about slots. `PayloadDecoder` decodes them.
package enum PayloadEncoder {
    package static func pull(_ request: PullRequest) -> [UInt8] {
        packed(peercache__pull__init) { message, arena in
            message.bucket = UInt32(request.bucket)
            message.bucket_only = request.isBucketOnly ? 1 : 0
            message.merge = request.isMerge ? 1 : 0
            (message.n_slots, message.slots) = arena.repeated(request.slots.map { UInt32($0.index) })
            (message.n_checksums, message.checksums) = arena.repeated(request.checksums)
            (message.n_skipped_caches, message.skipped_caches) = arena.repeated(request.skipped.map { arena.data($0.name) })
            (message.n_skipped_positions, message.skipped_positions) = arena.repeated(request.skipped.map(\.positions))
        }
    }

    package static func reportRequest(_ slots: SlotSet, isMissed: Bool = false) -> [UInt8] {
        packed(peercache__slot_report_request__init) { message, arena in
            message.missed = isMissed ? 1 : 0
            message.slots = arena.data(slots.bytes)
        }
    }

    package static func reportResponse(_ report: SlotReport, clearWatermarks: [(cache: [UInt8], stamp: Stamp)]) -> [UInt8] {
        packed(peercache__slot_report_response__init) { message, arena in
            (message.n_clear_watermarks, message.clear_watermarks) = arena.messages(cacheWatermarks(clearWatermarks, arena))
            message.report = arena.data(report.bytes)
            if !report.handedOff.isEmpty {
                message.handed_off = arena.data(report.handedOff.bytes)
            }
            (message.n_lagging_readers, message.lagging_readers) = arena.messages(report.laggingReaders.map(\.encoded))
        }
    }

    static func slotTimes(_ times: [SlotsSince], _ arena: BumpArena) -> [Peercache__SlotsSince] {
        times.map { time in
            var message = empty(peercache__slots_since__init)
            message.since = time.since.rawValue
            message.slots = arena.data(time.slots.bytes)
            return message
        }
    }

    static func cacheWatermarks(_ watermarks: [(cache: [UInt8], stamp: Stamp)], _ arena: BumpArena) -> [Peercache__CacheWatermark] {
        watermarks.map { cache, watermark in
            var message = empty(peercache__cache_watermark__init)
            message.cache = arena.data(cache)
            message.clock = watermark.clock.rawValue
            message.origin = watermark.origin
            return message
        }
    }

    package static func compare(_ summaries: [BucketSummary]) -> [UInt8] {
        packed(peercache__compare__init) { message, arena in
            // For each bucket, the digest's cells are followed by its two other words.
            let words = summaries.flatMap { $0.digest.cells + [$0.digest.older, $0.digest.newestUnit] }
            (message.n_buckets, message.buckets) = arena.repeated(summaries.map { UInt32($0.index.index) })
            (message.n_words, message.words) = arena.repeated(words)
            (message.n_watermark_clocks, message.watermark_clocks) = arena.repeated(summaries.map(\.watermark.clock.rawValue))
            (message.n_watermark_origins, message.watermark_origins) = arena.repeated(summaries.map(\.watermark.origin))
        }
    }

    package static func differences(_ buckets: [BucketIndex]) -> [UInt8] {
        packed(peercache__compare__init) { message, arena in
            (message.n_buckets, message.buckets) = arena.repeated(buckets.map { UInt32($0.index) })
        }
    }

    /// Encodes the message that `fill` sets up. Its fields may point into the arena.
    static func packed<Message>(
        _ initialize: (UnsafeMutablePointer<Message>?) -> Void,
        _ fill: (inout Message, BumpArena) -> Void
    ) -> [UInt8] {
        BumpArena.withTemporary { arena in
            var message = empty(initialize)
            var bytes: [UInt8] = []
            fill(&message, arena)
            withUnsafePointer(to: &message) { message in
                let base = WireEncoder.base(of: message)
                bytes.append(count: protobuf_c_message_get_packed_size(base)) { destination in
                    protobuf_c_message_pack(base, destination.assumingMemoryBound(to: UInt8.self))
                }
            }
            return bytes
        }
    }
}
