internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// Requests to other peers about keys of the cache.
extension UntypedCache {
    /// Asks another peer about a key; `complete` sets what else the request says.
    /// - Parameter value: what the request brings in place of a key, or with it.
    func call(
        _ other: PeerID, _ kind: RequestKind, about key: [UInt8] = [], value: [UInt8] = [], patience: Patience, leavesSilent: Bool = false,
        _ complete: (inout WireRequest) -> Void = { _ in }
    ) async -> Result<PeerResponse, PeerCallError> {
        await peer.call(other, patience: patience, leavesSilent: leavesSilent) { id, milliseconds, frames in
            value.withUnsafeBytes { value in
                withRequest(kind, about: key) { request in
                    request.id = id
                    request.deadlineMilliseconds = milliseconds
                    request.value = value
                    complete(&request)
                    frames.append(request)
                }
            }
        }
    }

    /// Sends content to another peer, and waits for its answer.
    /// - Parameter complete: sets what else the request says.
    func send(
        _ kind: RequestKind, _ content: Content, of key: HashedKey, stamp: Stamp, to other: PeerID, patience: Patience,
        _ complete: (inout WireRequest) -> Void = { _ in }
    ) async -> Result<PeerResponse, PeerCallError> {
        await peer.call(other, patience: patience, large: content.large, mustSend: kind == .apply) { id, milliseconds, frames in
            withRequest(kind, about: key.bytes, bringing: content) { request in
                request.id = id
                request.deadlineMilliseconds = milliseconds
                request.stamp = stamp
                complete(&request)
                frames.append(request)
            }
        }
    }

    /// A request about a key, with pointers that live during `body`.
    func withRequest(_ kind: RequestKind, about key: [UInt8], _ body: (inout WireRequest) -> Void) {
        nameBytes.withUnsafeBytes { name in
            key.withUnsafeBytes { key in
                var request = WireRequest(kind: kind, cache: name)
                request.type = typeFingerprint
                request.key = key
                body(&request)
            }
        }
    }

    /// A request that brings content.
    func withRequest(_ kind: RequestKind, about key: [UInt8], bringing content: Content, _ body: (inout WireRequest) -> Void) {
        withRequest(kind, about: key) { request in
            if kind == .set, keepsNear { request.flags = .near }
            switch content {
            case .tombstone(let version):
                request.flags = .tombstone
                guard let version else { return body(&request) }
                withUnsafeBytes(of: version.bigEndian) { bytes in
                    request.value = bytes
                    body(&request)
                }
            case .absence(let ttl):
                request.flags = .tombstone
                request.ttlMilliseconds = UInt64(ttl.millisecondsRoundedUp)
                WireAbsence.value.withUnsafeBytes { bytes in
                    request.value = bytes
                    body(&request)
                }
            case .value(let value, let ttl, let isFill, let tags):
                if isFill { request.flags = .fill }
                request.ttlMilliseconds = ttl.map { UInt64($0.millisecondsRoundedUp) }
                tags.bytes.withUnsafeBytes { tags in
                    request.tags = tags
                    if content.large != nil {
                        request.chunkedBytes = UInt64(value.readableBytes)
                        body(&request)
                    } else {
                        value.withUnsafeReadableBytes { bytes in
                            request.value = bytes
                            body(&request)
                        }
                    }
                }
            }
        }
    }

    enum Fetched {
        case held(Found)
        /// The highest stamp that it dropped, or removed the key with.
        case absent(Stamp)
        /// The holder will never send the value, for example because its cache of that name has other types.
        case refused
        case unknown
    }

    /// Asks one holder for what it holds.
    /// - Parameters:
    ///   - orExpired: also for a value that is over its time to live.
    ///   - onlyIfSmall: Whether a value that would be sent in chunks counts as absent.
    func fetch(
        _ key: HashedKey, from holder: PeerID, patience: Patience, orExpired: Bool = false, onlyIfSmall: Bool = false
    ) async -> Fetched {
        let answer = await call(holder, .get, about: key.bytes, patience: patience) {
            $0.flags = orExpired ? [.fallback, .gathering, .tags, .expired] : [.fallback, .gathering, .tags]
            if onlyIfSmall { $0.flags.formUnion(.small) }
        }
        guard case .success(let response) = answer, peer.clock.accepts(response.stamp) else { return .unknown }
        switch response.status {
        case .ok: return .held(Found(response, source: .peer))
        case .absent: return .absent(response.stamp)
        case .incompatible, .noLoader, .valueTooLarge: return .refused
        default: return .unknown
        }
    }

    /// Sends an entry as it is held to another holder. False: its queue is full.
    /// - Parameter content: tags and value.
    func ship(_ key: UnsafeRawBufferPointer, _ content: UnsafeRawBufferPointer, _ info: EntryInfo, to connection: PeerConnection) -> Bool {
        if info.isAbsence {
            return WireAbsence.value.withUnsafeBytes { send($0, of: key, info, to: connection) }
        }
        return send(content, of: key, info, to: connection)
    }

    private func send(_ content: UnsafeRawBufferPointer, of key: UnsafeRawBufferPointer, _ info: EntryInfo, to connection: PeerConnection)
        -> Bool
    {
        let (tags, value) = info.split(content)
        let large = value.count > WireLimits.chunkBytes ? ByteBuffer(bytes: value) : nil
        return connection.post(large: large) { id, frames in
            withRequest(.apply, about: []) { request in
                request.id = id
                request.key = key
                request.stamp = info.stamp
                request.ttlMilliseconds = info.ttlMilliseconds
                if info.isTombstone { request.flags = .tombstone }
                request.tags = tags
                if large == nil { request.value = value } else { request.chunkedBytes = UInt64(value.count) }
                frames.append(request)
            }
        }
    }

    // MARK: Refusals

    /// Refused before anything was sent.
    func tooMuch(for other: PeerID) -> PeerCacheError {
        PeerCacheError(
            .overloaded,
            "too many calls or bytes wait to be sent to peer \(other), or for its answers: send less at once, or raise `memory`, an eighth of "
                + "which is for what is on its way")
    }

    /// What a peer's refusal means to the caller.
    func error(of response: PeerResponse, from other: PeerID) -> PeerCacheError {
        switch response.status {
        case .loadFailed: PeerCacheError(.loadFailed, "the loader of cache \"\(name)\" threw on peer \(other): \(response.message)")
        case .timedOut: PeerCacheError(.loadTimedOut, "on peer \(other): \(response.message)")
        case .overloaded: PeerCacheError(.overloaded, "peer \(other) has too much to do")
        case .incompatible:
            PeerCacheError(
                .incompatibleCache,
                "cache \"\(name)\" of \(types) has other types on peer \(other); give the new one another name, and set its `replaces`")
        case .unsupported:
            PeerCacheError(
                .incompatibleCache, "peer \(other) has an older version of the library, which cannot do this; deploy the new one there")
        case .valueTooLarge: PeerCacheError(.valueTooLarge, "peer \(other) refuses the value's size")
        case .noLoader:
            PeerCacheError(
                .incompatibleCache, "peer \(other) has not registered cache \"\(name)\"; register the same caches on all peers")
        case .shuttingDown: PeerCacheError(.shuttingDown, "peer \(other) is stopping")
        default: PeerCacheError(.peerUnreachable, "peer \(other) answered \(response.status)")
        }
    }
}

/// Calls to other peers, and waiting until they can be made.
extension LocalPeer {
    /// Calls a peer within `patience`. `encode` gets the request id and the deadline in milliseconds.
    /// - Parameter leavesSilent: a read that others can answer does not wait for a peer that is known not to answer.
    ///   Neither does any request after the deadline of its call.
    func call(
        _ other: PeerID, patience: Patience, large: ByteBuffer? = nil, mustSend: Bool = false, isLeft: (@Sendable () -> Bool)? = nil,
        leavesSilent: Bool = false, _ encode: (UInt64, UInt32, inout OutboundFrames) -> Void
    ) async -> Result<PeerResponse, PeerCallError> {
        counters.add(.peerRequests)
        var answer: Result<PeerResponse, PeerCallError> = .failure(.unreachable)
        if isObserver, !isConnected(to: other) { await reach(other) }
        if let connection = directory.connection(to: other) {
            let now = ClusterClock.monotonicNanoseconds, timeout = patience.timeout(at: now)
            // The remaining keys of an overdue call would otherwise each wait for an unresponsive peer.
            let leavesSilent = leavesSilent || now >= patience.deadline
            var measured = MeasuredCall(connection, began: now, cluster: configuration.cluster)
            answer = await connection.call(
                nowNanoseconds: now, deadlineNanoseconds: now &+ timeout, large: large, mustSend: mustSend,
                isLeft: isLeft, leavesSilent: leavesSilent, silenceLimit: patience.silenceLimit(at: now)
            ) { id, frames in
                measured.encode(into: &frames) { encode(id, Patience.milliseconds(of: timeout), &$0) }
            }
            measured.end(answer, metrics)
        }
        if case .failure(let error) = answer, error != .cancelled { counters.add(.peerErrors) }
        return answer
    }

    /// Copies answer for so long for an owner that they have no connection to: most clusters agree sooner that it is dead, if it is. Later
    /// it is likely that only this peer cannot reach it, and does not hear of what it writes.
    private static let answersForLost = Duration.seconds(5)

    /// There is a connection to a peer, or there was a moment ago. Observers have them while they use them.
    func isReached(_ other: PeerID) -> Bool {
        guard !isObserver, let since = directory.lostSince(other) else { return true }
        return ClusterClock.monotonicNanoseconds - since < Self.answersForLost.nanosecondsSaturating
    }

    /// Calls can be made. The connection of a peer that was killed stays in the directory for a moment, and takes none.
    func isConnected(to other: PeerID) -> Bool { directory.connection(to: other)?.takesCalls ?? false }

    /// Whether this peer is in a minority and the other peer is unresponsive. A write is not sent then, so that it fails without effect.
    func isCutOff(from other: PeerID) -> Bool {
        guard !isObserver, lease.hasLapsed, let connection = directory.connection(to: other) else { return false }
        return ClusterClock.monotonicNanoseconds - connection.heardNanoseconds > lease.duration.nanosecondsSaturating / 2
    }

    /// Waits until there is another placement, or a connection to the peer. False: neither came in time.
    @discardableResult
    func waitForPath(to other: PeerID?, orChangeOf digest: UInt64, within patience: Duration) async -> Bool {
        let deadline = ClusterClock.monotonicNanoseconds &+ patience.nanosecondsSaturating
        if isObserver, let other, !isConnected(to: other) { life.transport?.connect(to: other) }
        return await changes.wait(until: deadline) {
            if table.routing.digest != digest { return true }
            guard let other else { return false }
            return isConnected(to: other) || tasks.isStopped
        }
    }
}
