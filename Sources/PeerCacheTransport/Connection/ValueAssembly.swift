package import NIOCore
package import PeerCacheCore
package import PeerCacheProtocol

/// Reassembles values that arrive in chunks. `PeerChannelHandler` owns it, and uses it only on the connection's event loop.
///
/// Memory is allocated as the chunks arrive, not when the size is announced. Incomplete values are limited in number, total size and age.
package struct ValueAssembly {
    /// The message that announced a value.
    package enum Header {
        case request(StoredRequest)
        case response(StoredResponse)
    }

    package struct CompleteValue {
        package var id: UInt64
        package var header: Header
        package var value: ByteBuffer
    }

    private struct PartialValue {
        let id: UInt64
        let header: Header
        let bytes: Int
        let startedAt: MonotonicTime
        var value = ByteBuffer()

        var missingBytes: Int { bytes - value.readableBytes }

        var isResponse: Bool {
            if case .response = header {
                true
            } else {
                false
            }
        }
    }

    private var partialValues: [PartialValue] = []
    /// The total announced size of the partial values.
    private var byteCount = 0
    private let limits: ConnectionLimits

    package init(limits: ConnectionLimits) {
        self.limits = limits
    }

    /// Starts assembling a value of `bytes` bytes. Returns `false` if the value is rejected, in which case its chunks are ignored.
    package mutating func begin(id: UInt64, header: Header, bytes: UInt64, now: MonotonicTime) -> Bool {
        guard let bytes = Int(exactly: bytes), bytes > 0, bytes <= limits.valueBytesMax else { return false }
        let part = PartialValue(id: id, header: header, bytes: bytes, startedAt: now)
        guard index(id: id, isResponse: part.isResponse) == nil else { return false }
        guard bytes <= limits.assemblyBytesMax - byteCount else { return false }
        // Only requests are counted. The number of responses is already limited by this peer's own requests in flight.
        if !part.isResponse, partialValues.count(where: { !$0.isResponse }) >= limits.assembliesMax {
            return false
        }
        byteCount += bytes
        partialValues.append(part)
        return true
    }

    /// Adds a chunk, and returns the value once it is complete. Chunks of rejected or expired values are ignored.
    package mutating func add(_ chunk: UnsafeRawBufferPointer, id: UInt64, isResponse: Bool) throws(WireError) -> CompleteValue? {
        guard let index = index(id: id, isResponse: isResponse) else { return nil }
        guard chunk.count <= WireLimits.chunkBytes, chunk.count <= partialValues[index].missingBytes else { throw .badChunk }

        partialValues[index].value.writeInPieces(chunk)
        guard partialValues[index].missingBytes == 0 else { return nil }

        let part = partialValues.remove(at: index)
        byteCount -= part.bytes
        return CompleteValue(id: id, header: part.header, value: part.value)
    }

    /// Drops the value of a cancelled request. Replicated writes are kept, because they must be applied even if the caller gives up.
    package mutating func cancel(id: UInt64) {
        remove { part in
            guard case .request(let request) = part.header else { return false }
            return part.id == id && request.kind != .replicate
        }
    }

    package mutating func dropResponses(where condition: (UInt64) -> Bool) {
        remove { $0.isResponse && condition($0.id) }
    }

    package mutating func expire(now: MonotonicTime) {
        let limit = TimeSpan(limits.assemblyTimeout)
        remove { now - $0.startedAt > limit }
    }

    private mutating func remove(where condition: (PartialValue) -> Bool) {
        partialValues.removeAll { part in
            guard condition(part) else { return false }
            byteCount -= part.bytes
            return true
        }
    }

    private func index(id: UInt64, isResponse: Bool) -> Int? {
        partialValues.firstIndex { $0.id == id && $0.isResponse == isResponse }
    }
}
