internal import PeerCacheEngine

/// Combines single-key loads into calls to a batch loader. A batch starts when it is full or no key has been added for a millisecond.
///
/// The cache still tracks each key's load separately, so a removal discards only that key's result. Two strings that are equal in Swift but
/// differ in their bytes are different keys. They are loaded in separate calls, because the loader's dictionary cannot hold both.
final class LoadBatcher<Key: CacheKey, Value: Sendable>: KeyBatcher {
    typealias Loader = @Sendable ([Key]) async throws -> [Key: Loaded<Value>]
    private typealias Waiter = CheckedContinuation<Loaded<Value>?, any Error>

    private struct Batch {
        var keys: [Key] = []
        var waiters: [UInt64: (key: Key, waiter: Waiter, context: LoadContext?)] = [:]
        /// The task that collects keys and then calls the loader.
        var task: UInt64?
        /// The bytes of the keys. Empty until the loader is called.
        var loadingKeys: Set<[UInt8]> = []
    }

    /// The context in which a load was requested, for example inside another loader. Only loads with the same origin share a batch.
    private struct Origin: Hashable, Sendable {
        var depth: Int
        var privateLoads: PrivateLoads?
        /// Keeps a load that readers are waiting for out of a background batch, which can wait long for its inputs.
        var renewal: InputRenewal.Reason?

        static func == (first: Origin, second: Origin) -> Bool {
            first.depth == second.depth && first.privateLoads === second.privateLoads && first.renewal == second.renewal
        }

        func hash(into hasher: inout Hasher) {
            hasher.combine(depth)
        }
    }

    private struct State {
        var batches: [UInt64: Batch] = [:]
        /// The batch that still accepts keys, for each origin. A loader's own reads must not join a batch of new requests. Otherwise the
        /// loader would wait for that batch, and that batch's loader would wait for the next one. Under steady traffic, this chain would
        /// never end.
        var openBatches: [Origin: UInt64] = [:]
        var lastID: UInt64 = 0

        mutating func makeID() -> UInt64 {
            lastID += 1
            return lastID
        }
    }

    private let state = Lock(State())
    private let countMax: Int
    private let tasks: TaskOwner
    private let loader: Loader

    private static var pause: Duration { .milliseconds(1) }
    /// How many times a batch may pause to wait for more keys. Without this limit, a steady stream of keys would keep delaying the batch.
    private static var pausesMax: Int { 10 }

    init(countMax: Int, _ tasks: TaskOwner, _ loader: @escaping Loader) {
        self.countMax = max(1, countMax)
        self.tasks = tasks
        self.loader = loader
    }

    func isLoading(_ key: [UInt8]) -> Bool {
        state.withLock { $0.batches.values.contains { $0.loadingKeys.contains(key) } }
    }

    var largestRunningBatch: Int { state.withLock { state in state.batches.values.map(\.loadingKeys.count).max() ?? 0 } }

    /// Loads a key as part of a batch. Returns nil if too many batches are already running.
    func load(_ key: Key) async throws -> Loaded<Value>? {
        let id = state.withLock { $0.makeID() }
        let renewal = LoadContext.current?.inputs?.renewal?.reason
        let origin = Origin(depth: LoadContext.currentDepth, privateLoads: PrivateLoads.joining, renewal: renewal)
        return try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { (waiter: Waiter) in
                addWaiter(key, id, waiter, origin: origin)
                if Task.isCancelled {
                    cancelWaiter(id, origin: origin)
                }
            }
        } onCancel: {
            cancelWaiter(id, origin: origin)
        }
    }

    private func addWaiter(_ key: Key, _ id: UInt64, _ waiter: Waiter, origin: Origin) {
        let context = LoadContext.current
        let keysMax = context?.inputs == nil ? countMax : min(countMax, InputRecorder.batchKeysMax)
        let isStarted = state.withLock { state in
            if let batch = state.openBatches[origin], state.batches[batch] != nil {
                state.batches[batch]?.keys.append(key)
                state.batches[batch]?.waiters[id] = (key, waiter, context)
                if let count = state.batches[batch]?.keys.count, count >= keysMax {
                    state.openBatches[origin] = nil
                }
                return true
            }
            let batch = state.makeID()
            // The task cannot finish before its batch is registered, because its first step takes this lock.
            guard let task = tasks.start({ await self.run(batch, origin: origin) }) else { return false }
            state.batches[batch] = Batch(keys: [key], waiters: [id: (key, waiter, context)], task: task)
            if countMax > 1 {
                state.openBatches[origin] = batch
            }
            return true
        }
        if !isStarted {
            waiter.resume(returning: nil)
        }
    }

    /// Removes a cancelled waiter, and cancels its batch if no other waiter remains.
    private func cancelWaiter(_ id: UInt64, origin: Origin) {
        let (waiter, task): (Waiter?, UInt64?) = state.withLock { state in
            guard let batch = state.batches.first(where: { $0.value.waiters[id] != nil })?.key else {
                return (nil, nil)
            }
            let waiter = state.batches[batch]?.waiters.removeValue(forKey: id)?.waiter
            guard state.batches[batch]?.waiters.isEmpty == true else {
                return (waiter, nil)
            }
            if state.openBatches[origin] == batch {
                state.openBatches[origin] = nil
            }
            return (waiter, state.batches.removeValue(forKey: batch)?.task)
        }
        if let task {
            tasks.cancel(task)
        }
        waiter?.resume(throwing: CancellationError())
    }

    /// Returns the contexts of the loads that are waiting for a batch, in the order of their arrival.
    private func callerContexts(of batch: UInt64) -> [LoadContext] {
        let waiters = state.withLock { $0.batches[batch]?.waiters ?? [:] }
        return waiters.keys.sorted().compactMap { waiters[$0]?.context }
    }

    private func run(_ batch: UInt64, origin: Origin) async {
        var previousCount = 0
        for _ in 0..<Self.pausesMax {
            let keyCount = state.withLock { $0.openBatches[origin] == batch ? $0.batches[batch]?.keys.count : nil }
            guard let keyCount, keyCount > previousCount else { break }
            previousCount = keyCount
            try? await ClusterClock.sleep(for: Self.pause)
        }
        let keys = state.withLock { state in
            if state.openBatches[origin] == batch {
                state.openBatches[origin] = nil
            }
            return state.batches[batch]?.keys ?? []
        }
        var calls: [(keys: [Key], bytes: Set<[UInt8]>)] = []
        var equalKeyCounts: [Key: Int] = [:]
        var seen: Set<[UInt8]> = []
        // Skip duplicates. A key can be requested twice if it was removed while the batch was collecting keys.
        for key in keys where seen.insert(key.keyBytes).inserted {
            let call = equalKeyCounts[key, default: 0]
            equalKeyCounts[key] = call + 1
            if call == calls.count {
                calls.append(([], []))
            }
            calls[call].keys.append(key)
            calls[call].bytes.insert(key.keyBytes)
        }
        state.withLock { [seen] in $0.batches[batch]?.loadingKeys = seen }
        for call in calls {
            let callers = callerContexts(of: batch)
            // It is unknown which read was made for which key, so every key depends on all inputs of the call.
            let inputs = callers.compactMap(\.inputs).first?.makeSibling()
            let context = LoadContext(
                depth: origin.depth,
                batcher: ObjectIdentifier(self),
                privateLoads: origin.privateLoads ?? PrivateLoads(),
                inputs: inputs,
                tracker: callers.compactMap(\.tracker).first
            )
            let result: Result<[Key: Loaded<Value>], any Error>
            do {
                result = .success(try await context.run { try await loader(call.keys) })
            } catch {
                result = .failure(error)
            }
            let waiters = state.withLock { state in
                let waiters = state.batches[batch]?.waiters.filter { call.bytes.contains($0.value.key.keyBytes) } ?? [:]
                for id in waiters.keys {
                    state.batches[batch]?.waiters[id] = nil
                }
                return waiters
            }
            for (_, waiting) in waiters.sorted(by: { $0.key < $1.key }) {
                if let inputs {
                    waiting.context?.inputs?.merge(inputs)
                }
                waiting.waiter.resume(with: result.map { $0[waiting.key] ?? Loaded(nil) })
            }
        }
        // A waiter is left over only if its key type produces different bytes on each call. Report such keys as absent.
        let remaining = state.withLock { $0.batches.removeValue(forKey: batch)?.waiters ?? [:] }
        for waiting in remaining.values {
            waiting.waiter.resume(returning: Loaded(nil))
        }
    }
}
