internal import NIOCore
package import PeerCacheCore
package import PeerCacheProtocol
internal import PeerCacheStore

/// Sends the response to one request. Use it once, from any thread.
package struct Reply: Sendable {
    /// The ID of the request, or zero if the sender does not expect a response.
    package let id: UInt64
    package let connection: PeerConnection

    package func reject(_ status: ResponseStatus) {
        send(.rejected(status))
    }

    /// Sends a response. A large value waits until the connection has buffer space for it, and is then sent in chunks.
    /// - Parameter hasRoom: Whether the caller has already reserved that space.
    package func send(_ response: Response, hasRoom: Bool = false) {
        guard id != 0, let status = response.status else { return }
        var wire = WireResponse(id: id, status: status)
        var value: ByteBuffer?
        var tags = ValueTags.empty
        var text = ""
        func put(_ found: FoundValue) {
            value = found.bytes
            tags = found.tags
            wire.stamp = found.stamp
            wire.ttlMilliseconds = found.ttlMilliseconds
            wire.isExpired = found.isExpired
        }
        switch response {
        case .ok, .rejected, .unanswered:
            break
        case .body(let bytes):
            value = bytes
        case .value(let found, let number, let miss):
            put(found)
            wire.nearNumber = number
            wire.miss = miss
        case .values(let bytes, let number):
            value = bytes
            wire.nearNumber = number
        case .absent(let known, let miss, let ttl):
            wire.stamp = known
            wire.miss = miss
            wire.ttlMilliseconds = ttl
        case .noLoader(let miss):
            wire.miss = miss
        case .load(let lease, let old, let miss):
            if let old {
                put(old)
            }
            // The receiver uses the TTL field to tell whether an old value is included, so set it even if the value never expires.
            wire.lease = lease
            wire.miss = miss
            wire.ttlMilliseconds = old.map { $0.ttlMilliseconds ?? .max - 1 }
        case .inspected(.stored(let stamp, let ttl)):
            wire.stamp = stamp
            wire.ttlMilliseconds = ttl
        case .inspected(.missing(let miss, let age, let removal, let cause)):
            wire.miss = miss
            wire.ttlMilliseconds = age
            wire.stamp = removal
            text = cause?.name ?? ""
        case .versionedValue(let versioned):
            wire.stamp = versioned.latestKnownStamp
            wire.nearNumber = versioned.updateLock
            if let found = versioned.found {
                put(found)
            }
        case .written(let stamp, let number):
            wire.stamp = stamp
            wire.nearNumber = number
        case .superseded(let stamp), .applied(_, let stamp):
            wire.stamp = stamp
        case .writtenMany(let skipped, let stamp):
            value = skipped
            wire.stamp = stamp
        case .clock(let clock):
            wire.replicatedThrough = clock
        case .vote(let vote):
            wire.stamp = vote.latestKnownStamp
            wire.sourceVersion = vote.version
        case .invalidated(let known, let mayConflict):
            wire.stamp = known
            wire.nearNumber = mayConflict ? 1 : 0
        case .everywhere(let bytes, let stamp, let schema):
            value = bytes
            wire.stamp = stamp
            wire.sourceVersion = schema
        case .notOwner(let placement):
            wire.placement = placement
        case .loadFailed(let message), .timedOut(let message):
            text = message
        }
        guard let value else {
            return text.withUTF8 { bytes in
                wire.message = UnsafeRawBufferPointer(rebasing: UnsafeRawBufferPointer(bytes).prefix(WireLimits.messageBytesMax))
                connection.respond(wire)
            }
        }
        let byteCount = value.readableBytes
        let isLarge = byteCount > WireLimits.chunkBytes
        guard hasRoom || !isLarge else {
            return connection.reserve(for: byteCount, request: id, isRetainedByQueue: true) {
                send(response, hasRoom: true)
                connection.releaseReservation(bytes: byteCount)
            }
        }
        tags.bytes.withUnsafeBytes { tags in
            value.withUnsafeReadableBytes { bytes in
                wire.tags = tags
                wire.value = isLarge ? .empty : bytes
                wire.chunkedBytes = isLarge ? UInt64(byteCount) : 0
                connection.respond(wire, large: isLarge ? value : nil)
            }
        }
    }

    /// Sends a `value` or `values` response directly from borrowed memory, so that a hit needs no copy. The bytes must fit in one frame.
    package func send(
        borrowed value: UnsafeRawBufferPointer,
        tags: UnsafeRawBufferPointer = .empty,
        stamp: Stamp = .zero,
        ttlMilliseconds: UInt64? = nil,
        nearNumber: UInt64
    ) {
        var wire = WireResponse(id: id, status: .ok)
        wire.value = value
        wire.tags = tags
        wire.stamp = stamp
        wire.ttlMilliseconds = ttlMilliseconds
        wire.nearNumber = nearNumber
        connection.respond(wire)
    }
}
