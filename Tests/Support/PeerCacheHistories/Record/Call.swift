package import PeerCache

/// Identifies an instance of the simulated application. A process that replaces another gets a new number.
package typealias InstanceNumber = Int

/// One call that the simulated application made to the library.
package struct Call: Sendable, CustomStringConvertible {
    /// What has certainly served a read. A fault excuses fewer stale reads from the known sources, because those need a lease.
    package enum Source: String, Sendable {
        case unknown
        case nearCache = "the near cache"
        /// The instance did not own the key, and has read it from its own store or its near cache.
        case ownCopy = "its own copy"
    }

    /// A function of the library, and the guarantees that apply to all of its calls.
    package struct Operation: Sendable {
        package enum Kind: Sendable {
            /// A read that ends at its deadline.
            case read
            /// A read that may wait for a loader.
            case load
            /// A call that waits for a loader and then for every instance.
            case reload
            /// A write that an owner must acknowledge, and that ends at its deadline.
            case write
            /// A write that two of its key's voters must acknowledge, and that ends at its deadline.
            case quorumWrite
            /// A call that ends at its deadline and reports no failure, such as `invalidate`.
            case bestEffort
            /// An invalidation that throws unless it is confirmed, and that ends at its deadline.
            case confirmedInvalidation
        }

        package let name: String
        package let kind: Kind
        /// The number of keys that the operation uses, one after another. After the deadline, it still tries each remaining key.
        package let keyCount: Int
        /// The number of caches that the operation passes through. It exceeds one for derived values and their inputs.
        package let levelCount: Int

        /// Whether the operation can do without the key's owner, by loading locally, counting locally or queuing a retry.
        var hasFallback: Bool { kind == .load || kind == .bestEffort }

        package init(_ name: String, _ kind: Kind, keyCount: Int = 1, levelCount: Int = 1) {
            self.levelCount = levelCount
            self.keyCount = keyCount
            self.name = name
            self.kind = kind
        }
    }

    package enum Outcome: Sendable, Equatable {
        case succeeded
        case failed(PeerCacheError.Code)
        /// The simulated database failed, as it sometimes does on purpose.
        case databaseFailed
        /// The workload has filled the store on purpose, and the write was refused.
        case refusedAsExpected
        /// The call threw an error that the library does not document.
        case threw(String)
        /// The call is still running, or its process was killed.
        case unfinished
    }

    package var operation: Operation
    package let key: Int
    package let instance: InstanceNumber
    package let start: SimulatedTime
    package var end = SimulatedTime.never
    package var outcome = Outcome.unfinished
    /// The returned value or the error, as text.
    package var result = ""
    /// For how much of the call the database was working on one of its keys, for any instance.
    package var databaseTime = Duration.zero
    /// Set if an invalidation returned while its instance had removals queued. It is the time at which the queue was next seen empty.
    package var queuedUntil: SimulatedTime?
    /// The owners of the call's keys at its start and at its end, as its instance saw them. It is nil if the workload cannot tell.
    package var owners: Set<InstanceNumber>?
    package var source = Source.unknown
    /// Set if the instance fell back on a local load during this read, and a query of the key was already running when the read began.
    /// It is the start of that query.
    package var sharedLoadStart: SimulatedTime?
    /// Whether an instance had other options for the call's strict cache, and so counted as a failed voter.
    var mayLackQuorum = false

    package init(_ operation: Operation, key: Int, instance: InstanceNumber, start: SimulatedTime) {
        self.operation = operation
        self.key = key
        self.instance = instance
        self.start = start
    }

    package var duration: Duration { end - start }

    /// The time from which a successful change is known to be confirmed.
    var confirmedAt: SimulatedTime { queuedUntil ?? end }

    /// Whether a write took effect, or may have. Every error other than `.indeterminate` promises that nothing was written.
    package var mayHaveTakenEffect: Bool {
        guard case .failed(let code) = outcome else { return true }
        return code == .indeterminate
    }

    package var description: String {
        let source = source == .unknown ? "" : " from \(source.rawValue)"
        let ownership = owners.map { ", owned by \($0.sorted())" } ?? ""
        return "\(operation.name)(\(key)) on instance \(instance) from \(start) to \(end): \(outcome) \(result)\(source)\(ownership)"
    }
}
