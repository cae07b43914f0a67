internal import CPeerWire
internal import CProtobufC
package import PeerCacheCore
package import PeerCacheStore

/// Writes the values of requests and answers about slots.
package enum PageWriter {
    package static func pull(_ request: PullRequest) -> [UInt8] {
        var message = empty(peercache__pull__init)
        message.bucket = UInt32(request.bucket)
        message.bucket_only = request.isBucketOnly ? 1 : 0
        var slots = request.slots.map { UInt32($0.index) }
        return slots.withUnsafeMutableBufferPointer { slots in
            (message.n_slots, message.slots) = (slots.count, slots.baseAddress)
            return packed(&message)
        }
    }

    package static func claim(_ slots: SlotSet, isMissed: Bool = false) -> [UInt8] {
        var message = empty(peercache__claim__init)
        message.missed = isMissed ? 1 : 0
        return slots.bytes.withUnsafeBytes { bytes in
            message.slots = .init(bytes)
            return packed(&message)
        }
    }

    package static func claimAnswer(
        _ answer: ClaimAnswer, floors: [(cache: [UInt8], floor: Stamp)], tags: [TagRemoval] = []
    ) -> [UInt8] {
        // Concatenated messages are one message: no pointer has to outlive its turn.
        var bytes: [UInt8] = []
        for (field, slots) in [(UInt8(1), answer.complete), (2, answer.partial)] where !slots.isEmpty {
            slots.bytes.withUnsafeBytes { slots in
                var message = empty(peercache__claim_answer__init)
                if field == 1 { message.complete = .init(slots) } else { message.partial = .init(slots) }
                bytes += packed(&message)
            }
        }
        append(answer.owned, field: 3, to: &bytes)
        append(floors, field: 4, to: &bytes)
        answer.report?.bytes.withUnsafeBytes { report in
            var message = empty(peercache__claim_answer__init)
            message.report = .init(report)
            bytes += packed(&message)
        }
        guard !tags.isEmpty else { return bytes }
        return bytes
            + Self.bytes(tags).withUnsafeBytes { tags in
                var message = empty(peercache__claim_answer__init)
                message.tag_removals = .init(tags)
                return packed(&message)
            }
    }

    static func bytes(_ removals: [TagRemoval]) -> [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(removals.count * TagRemoval.wireBytes)
        for removal in removals {
            withUnsafeBytes(of: removal.place.littleEndian) { bytes.append(contentsOf: $0) }
            withUnsafeBytes(of: removal.clock.littleEndian) { bytes.append(contentsOf: $0) }
        }
        return bytes
    }

    static func append(_ times: [SlotsSince], field: UInt8, to bytes: inout [UInt8]) {
        for time in times {
            time.slots.bytes.withUnsafeBytes { slots in
                var message = empty(peercache__ownership__init)
                (message.since, message.slots) = (time.since, .init(slots))
                WireEncoder.pack(&message, field: field) { bytes.append($0, $1) }
            }
        }
    }

    static func append(_ floors: [(cache: [UInt8], floor: Stamp)], field: UInt8, to bytes: inout [UInt8]) {
        for (cache, floor) in floors {
            cache.withUnsafeBytes { cache in
                var message = empty(peercache__cache_floor__init)
                (message.cache, message.clock, message.origin) = (.init(cache), floor.clock, floor.origin)
                WireEncoder.pack(&message, field: field) { bytes.append($0, $1) }
            }
        }
    }

    package static func compare(_ summaries: [BucketSummary]) -> [UInt8] {
        var message = empty(peercache__compare__init)
        var buckets = summaries.map { UInt32($0.index.index) }
        var words = summaries.flatMap { $0.digest.cells + [$0.digest.older, $0.digest.newestUnit] }
        var clocks = summaries.map(\.floor.clock), origins = summaries.map(\.floor.origin)
        return buckets.withUnsafeMutableBufferPointer { buckets in
            words.withUnsafeMutableBufferPointer { words in
                clocks.withUnsafeMutableBufferPointer { clocks in
                    origins.withUnsafeMutableBufferPointer { origins in
                        (message.n_buckets, message.buckets) = (buckets.count, buckets.baseAddress)
                        (message.n_words, message.words) = (words.count, words.baseAddress)
                        (message.n_floor_clocks, message.floor_clocks) = (clocks.count, clocks.baseAddress)
                        (message.n_floor_origins, message.floor_origins) = (origins.count, origins.baseAddress)
                        return packed(&message)
                    }
                }
            }
        }
    }

    package static func differences(_ buckets: [BucketIndex]) -> [UInt8] {
        var message = empty(peercache__compare__init)
        var indices = buckets.map { UInt32($0.index) }
        return indices.withUnsafeMutableBufferPointer { indices in
            (message.n_buckets, message.buckets) = (indices.count, indices.baseAddress)
            return packed(&message)
        }
    }

    static func packed<Message>(_ message: UnsafePointer<Message>) -> [UInt8] {
        let message = WireEncoder.base(of: message)
        let count = protobuf_c_message_get_packed_size(message)
        if count == 0 { return [] }  // writing the length of all empty arrays' shared storage counts as a race
        return [UInt8](unsafeUninitializedCapacity: count) { buffer, initialized in
            if let base = buffer.baseAddress { protobuf_c_message_pack(message, base) }
            initialized = count
        }
    }
}
