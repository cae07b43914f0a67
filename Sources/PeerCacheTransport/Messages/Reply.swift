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

        switch response.encode(into: &wire) {
        case .none:
            connection.respond(wire)
        case .text(let text):
            send(wire, text: text)
        case .value(let value, let tags):
            let byteCount = value.readableBytes
            if byteCount <= WireLimits.chunkBytes || hasRoom {
                send(wire, value: value, tags: tags)
            } else {
                connection.reserve(for: byteCount, request: id, isRetainedByQueue: true) {
                    send(response, hasRoom: true)
                    connection.releaseReservation(bytes: byteCount)
                }
            }
        }
    }

    private func send(_ header: WireResponse, text: String) {
        var wire = header
        var text = text
        text.withUTF8 { bytes in
            let truncated = UnsafeRawBufferPointer(bytes).prefix(WireLimits.messageBytesMax)
            wire.message = UnsafeRawBufferPointer(rebasing: truncated)
            connection.respond(wire)
        }
    }

    private func send(_ header: WireResponse, value: ByteBuffer, tags: ValueTags) {
        var wire = header
        tags.bytes.withUnsafeBytes { tags in
            wire.tags = tags
            if value.readableBytes > WireLimits.chunkBytes {
                wire.chunkedBytes = UInt64(value.readableBytes)
                connection.respond(wire, large: value)
            } else {
                value.withUnsafeReadableBytes { bytes in
                    wire.value = bytes
                    connection.respond(wire)
                }
            }
        }
    }

    /// Sends a `value` or `values` response directly from borrowed memory, so that a hit needs no copy. The bytes must fit in one frame.
    package func send(
        borrowed value: UnsafeRawBufferPointer,
        tags: UnsafeRawBufferPointer = .empty,
        stamp: Stamp = .zero,
        ttl: TimeToLive? = nil,
        nearNumber: UInt64
    ) {
        var wire = WireResponse(id: id, status: .ok)
        wire.value = value
        wire.tags = tags
        wire.stamp = stamp
        wire.ttl = ttl
        wire.nearNumber = nearNumber
        connection.respond(wire)
    }
}
