package import PeerCacheStore

/// The outcome of a request. The raw values are sent on the wire, so they can be added but never changed.
package enum ResponseStatus: UInt32, Sendable {
    /// The value was found, or the write was stored.
    case ok = 1
    /// The key has no value. Either the loader found none, or the key is not cached and cannot be loaded.
    case absent = 2
    /// The receiver does not serve the key. If both peers have the same placement, the receiver is still taking the slot over.
    case notOwner = 3
    /// The owner has no loader for this cache.
    case noLoader = 4
    /// The load that the request waited for threw an error, which `message` describes.
    case loadFailed = 5
    /// The receiver has no capacity for the request, or no room to queue the response.
    case overloaded = 6
    /// The two peers use different key types, value types or codecs for this cache.
    case incompatible = 7
    /// The receiver does not know this kind of request.
    case unsupported = 8
    // The numbers 9 and 11 are retired.
    /// The value exceeds the receiver's size limit.
    case valueTooLarge = 10
    /// The `replicate` request had no effect, because the receiver already has a newer entry.
    case superseded = 12
    /// The receiver of a `replicate` request did not keep the entry, but its eviction watermark now rejects older writes.
    case discarded = 13
    /// The receiver of a `replicate` request does not store the slot.
    case notReplica = 14
    /// The request's stamp is too far ahead of the receiver's clock.
    case clockSkew = 15
    case shuttingDown = 16
    /// The deadline passed at the receiver.
    case timedOut = 17
    /// The request's payload is invalid.
    case malformed = 18
    /// The receiver of a `quorumRead` or `quorumStore` request is not voting on the slot yet.
    case abstained = 19
    /// The receiver of a `quorumRead` request has a value, but did not send it.
    case valueOmitted = 20
    /// The receiver of a `quorumRead` request has a tombstone or an expired entry.
    case removed = 21
    /// The `set` or `remove` was not applied, because its deadline had passed. A caller that is still waiting retries.
    case tooLate = 22
    /// The owner asks the caller to load the key and to send the result in an `endLease` request. The `lease` field holds the lease. Only a
    /// `get` whose caller offers to load receives this status. If the response has a time to live, it also carries the old value.
    case load = 23
    /// The `compareAndSet` was not applied, because the key's latest known stamp has changed.
    case conflict = 24
}

extension ResponseStatus: CustomStringConvertible {
    /// The status's name in traces and error messages. Users search for these names, so they do not follow the names of the cases.
    package var description: String {
        switch self {
        case .ok:
            "ok"
        case .absent:
            "absent"
        case .notOwner:
            "notOwner"
        case .noLoader:
            "noLoader"
        case .loadFailed:
            "loadFailed"
        case .overloaded:
            "overloaded"
        case .incompatible:
            "incompatible"
        case .unsupported:
            "unsupported"
        case .valueTooLarge:
            "valueTooLarge"
        case .superseded:
            "superseded"
        case .discarded:
            "forgotten"
        case .notReplica:
            "notHolder"
        case .clockSkew:
            "clockSkew"
        case .shuttingDown:
            "shuttingDown"
        case .timedOut:
            "timedOut"
        case .malformed:
            "malformed"
        case .abstained:
            "abstained"
        case .valueOmitted:
            "held"
        case .removed:
            "removed"
        case .tooLate:
            "tooLate"
        case .load:
            "load"
        case .conflict:
            "overtaken"
        }
    }
}

extension ResponseStatus {
    /// Creates the status that reports the result of a write to the store.
    package init(_ result: WriteResult) {
        self =
            switch result {
            case .stored:
                .ok
            case .superseded:
                .superseded
            case .discarded:
                .discarded
            case .notReplica:
                .notReplica
            case .aborted:
                .tooLate
            case .full:
                .overloaded
            }
    }
}
