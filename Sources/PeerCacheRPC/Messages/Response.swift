/// How a ``Request`` has ended. `ResponseCodec.swift` maps the cases to the wire format.
///
/// A `nearNumber` is the number of the owner's last invalidation before the response. If it is zero, the caller must not keep the value in
/// its near cache. A `miss` says why the key was not stored when the request arrived.
package enum Response: Sendable {
    case ok
    case body(ByteBuffer)
    case value(Found, nearNumber: UInt64 = 0, miss: WireMiss? = nil)
    /// The ``WireItems`` of a `getMany`.
    case values(ByteBuffer, nearNumber: UInt64)
    /// The key has no value. `known` is the latest stamp with which it was removed or evicted.
    case absent(known: Stamp = .zero, miss: WireMiss? = nil)
    /// The key is not stored and the receiver cannot load it, or the receiver does not know the cache.
    case noLoader(miss: WireMiss? = nil)
    /// The caller is to load the key, and then send `endLease`.
    case load(lease: UInt64, replacing: Found?, miss: WireMiss?)
    case inspected(Inspection)
    case look(Look)
    case written(Stamp, nearNumber: UInt64 = 0)
    /// The write has lost against a higher version of the data source.
    case superseded(Stamp)
    /// `skipped` has one byte for each pair, which is 1 if the pair has to be written separately.
    case writtenMany(skipped: ByteBuffer, firstStamp: Stamp)
    /// What a replica or voter has done with a write that already had its stamp.
    case applied(ResponseStatus, Stamp = .zero)
    /// All writes of the receiver up to this clock reading have been replicated.
    case clock(copiedThrough: UInt64)
    case vote(QuorumRead.Answer)
    /// - Parameter isUnsure: The key may have been written in the receiver's region too.
    case outdated(known: Stamp, isUnsure: Bool)
    /// The receiver's `Everywhere` value. The bytes are empty unless it is newer than the sender's.
    case everywhere(ByteBuffer, Stamp, schema: UInt64)

    /// The receiver does not serve the key, or has another placement than the sender.
    case notOwner(placement: UInt64)
    case loadFailed(String = "")
    case timedOut(String = "")
    /// Any other reason for which the request was not carried out.
    case refused(ResponseStatus)
    /// No response has arrived. This case is never sent.
    case unanswered(PeerCallError)

    /// The status on the wire, or nil if no response has arrived.
    package var status: ResponseStatus? {
        switch self {
        case .ok, .body, .value, .values, .written, .writtenMany, .clock, .outdated, .everywhere: .ok
        case .absent: .absent
        case .noLoader: .noLoader
        case .load: .load
        case .inspected(.stored): .ok
        case .inspected(.missing): .absent
        case .look(let look): look.found == nil ? .absent : .ok
        case .superseded: .superseded
        case .vote(let vote): vote.isHeld ? vote.isTombstone ? .removed : .held : .absent
        case .notOwner: .notOwner
        case .loadFailed: .loadFailed
        case .timedOut: .timedOut
        case .applied(let status, _), .refused(let status): status
        case .unanswered: nil
        }
    }
}

/// What a peer knows of a key, without its value.
package enum Inspection: Sendable {
    case stored(Stamp, ttlMilliseconds: UInt64?)
    /// - Parameter removal: The stamp of the key's tombstone, or zero if it has none.
    case missing(WireMiss?, millisecondsAgo: UInt64?, removal: Stamp)
}

/// A key as its owner saw it when a change of it began. Whatever is written after that raises the guard.
package struct Look: Sendable {
    /// The fresh value.
    package var found: Found?
    package var guardStamp: Stamp
    /// Of the owner's ``UpdateQueue``; 0: none.
    package var turn: UInt64 = 0

    package init(found: Found?, guardStamp: Stamp, turn: UInt64 = 0) {
        (self.found, self.guardStamp, self.turn) = (found, guardStamp, turn)
    }

    /// The guard of a locked write that replaces the value whatever it was. No key has this guard, so the write fails if the lock was lost.
    package static let overwriteGuard = Stamp(clock: .max, origin: .max)

    /// Such a write is propagated to other regions, like a `set`.
    package var isOverwrite: Bool { guardStamp == Self.overwriteGuard }
}
