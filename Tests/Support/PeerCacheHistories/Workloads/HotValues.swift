import PeerCache
import PeerCacheCore

/// A few values that every instance reads all the time, so that they are in its near cache when a change or a fault comes.
///
/// Each value is created, changed a few times and removed. A new key then takes its *place*, so that the owners vary. Half of the changes
/// are repeated on a random instance while the first may still be running, because the owner has forgotten the key's readers by then.
final class HotValues: Workload {
    private enum Stage {
        /// Nothing happens to the place's key any more. Its successor is created at this time.
        case retired(until: SimulatedTime)
        case live(nextChangeAt: SimulatedTime)
    }

    private struct Place {
        /// Nil until the first value has been created.
        var key: Int?
        var stage = Stage.retired(until: SimulatedTime(sinceStart: .zero))
    }

    private struct Writer {
        let instance: Instance
        let store: HotStore
    }

    private static let placeCount = 6
    /// On average, this leaves a reader the time to fetch a value and to get a read lease before the next change.
    private static let changeIntervalMax = Duration.milliseconds(1_200)
    private static let repetitionDelayMax = Duration.milliseconds(100)
    /// How long a removed key is still read.
    private static let retirementTime = Duration.milliseconds(700)

    private let freshness: Freshness
    private let recorder: Recorder
    private let makeStore: @Sendable (CachePeer) -> HotStore
    private let values: VersionLedger
    private let places = Lock([Place](repeating: Place(), count: placeCount))
    private let keyCount = Lock(0)
    private let writers = Lock<[Writer]>([])

    private init(freshness: Freshness, _ recorder: Recorder, makeStore: @escaping @Sendable (CachePeer) -> HotStore) {
        var freshness = freshness
        freshness.changeOrder = .calls
        self.freshness = freshness
        self.recorder = recorder
        self.makeStore = makeStore
        values = VersionLedger(recorder)
    }

    static func ordinary(_ cache: WrittenCache, _ recorder: Recorder) -> HotValues {
        HotValues(freshness: cache.freshness, recorder) { peer in .cache(named: "hot-values", options: cache.options, on: peer) }
    }

    static func cacheOnly(_ recorder: Recorder) -> HotValues {
        HotValues(freshness: leased, recorder) { peer in .cache(named: "leased-values", options: .cacheOnly(), on: peer) }
    }

    static func logins(_ recorder: Recorder) -> HotValues {
        HotValues(freshness: leased, recorder) { peer in .sessions(named: "hot-logins", on: peer) }
    }

    private static var leased: Freshness {
        var freshness = Freshness(.primaryBackup)
        freshness.durability = .onceAcknowledged
        freshness.usesReadLeases = true
        return freshness
    }

    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client {
        let writer = Writer(instance: instance, store: makeStore(peer))
        writers.withLock { $0.append(writer) }
        values.add(instance, probe: writer.store.probe) { [self] key in await read(key, on: writer) }
        var client = Client { [self] in await advance(recorder.number(in: 0..<Self.placeCount), on: writer) }
        client.hotReads = (0..<Self.placeCount).map { makeHotRead(of: $0, on: writer) }
        client.readAll = { [self] in
            for key in places.withLock({ $0.compactMap(\.key) }) {
                await read(key, on: writer)
            }
        }
        return client
    }

    // MARK: Reading

    /// Each read uses the key that its place had after the previous one. An instance that resumes from a pause thus asks for an old key.
    private func makeHotRead(of place: Int, on writer: Writer) -> Client.Action {
        let nextKey = Lock<Int?>(nil)
        return { [self] in
            if let key = nextKey.withLock({ $0 }) {
                await read(key, on: writer)
            }
            let key = places.withLock { $0[place].key }
            nextKey.withLock { $0 = key }
        }
    }

    private func read(_ key: Int, on writer: Writer) async {
        await values.read(key, writer.store.readOperation, on: writer.instance) { try await writer.store.get(key) }
    }

    // MARK: Changing

    /// Takes a place's next step, if that is due.
    private func advance(_ index: Int, on writer: Writer) async {
        let place = places.withLock { $0[index] }
        switch (place.stage, place.key) {
        case (.retired(let end), _) where recorder.now >= end:
            await createValue(in: index, on: writer)
        case (.live(let nextChangeAt), let key?) where recorder.now >= nextChangeAt:
            await changeValue(of: key, in: index, on: writer)
        default:
            break
        }
    }

    private func createValue(in index: Int, on writer: Writer) async {
        // If this call fails or its process is killed, another instance tries the next key.
        let retryAt = recorder.now + Self.retirementTime
        places.withLock { $0[index].stage = .retired(until: retryAt) }
        let key = keyCount.withLock { count in
            count += 1
            return count
        }
        await apply(writer.store.creation(key), to: key, isRemoval: false, on: writer)
        guard values.latestChange(of: key)?.outcome == .succeeded else { return }
        let stage = drawLiveStage()
        places.withLock { $0[index] = Place(key: key, stage: stage) }
    }

    private func changeValue(of key: Int, in index: Int, on writer: Writer) async {
        let isRemoval = recorder.oneIn(3)
        let stage = isRemoval ? .retired(until: recorder.now + Self.retirementTime) : drawLiveStage()
        places.withLock { $0[index].stage = stage }
        if recorder.oneIn(2) {
            repeatChange(of: key, in: index, isRemoval: isRemoval)
        }
        await applyRandomChange(to: key, isRemoval: isRemoval, on: writer)
    }

    private func repeatChange(of key: Int, in index: Int, isRemoval: Bool) {
        let serving = writers.withLock { $0 }.filter { $0.instance.phase == .serving }
        guard let writer = recorder.shuffled(serving).first else { return }
        writer.instance.redirect { [self] in
            await recorder.sleep(upTo: Self.repetitionDelayMax)
            // No write may follow a removal, because a queued invalidation would remove its value too.
            guard writer.instance.phase == .serving, isRemoval || isLive(key, in: index) else { return }
            await applyRandomChange(to: key, isRemoval: isRemoval, on: writer)
        }
    }

    private func isLive(_ key: Int, in index: Int) -> Bool {
        let place = places.withLock { $0[index] }
        guard case .live = place.stage else { return false }
        return place.key == key
    }

    private func drawLiveStage() -> Stage {
        .live(nextChangeAt: recorder.now + recorder.duration(upTo: Self.changeIntervalMax))
    }

    private func applyRandomChange(to key: Int, isRemoval: Bool, on writer: Writer) async {
        let choices = isRemoval ? writer.store.removals(key) : writer.store.writes(key)
        await apply(recorder.shuffled(choices)[0], to: key, isRemoval: isRemoval, on: writer)
    }

    private func apply(_ change: HotStore.Change, to key: Int, isRemoval: Bool, on writer: Writer) async {
        await values.change(key, change.operation, isRemoval: isRemoval, on: writer.instance) { version in
            let effect = try await change.apply(version)
            if effect == .foundNoValue {
                values.retract(version: version, of: key)
            }
        }
    }

    func violations(in history: History) -> [String] {
        values.violations(of: freshness, in: history)
    }
}
