/// The suspended near-cache entries that wait for the ``NearValidator``, grouped by owner and cache.
struct ValidationQueue: Sendable {
    /// A batch is full once its entries cost this much, which only long keys can reach.
    private static let batchCostMax = 64 << 10

    /// The entries of one group can share a request.
    struct Group: Hashable, Sendable {
        let owner: PeerID
        let cache: UInt16
    }

    struct Item: Sendable {
        /// An estimate of the memory that an item needs in addition to its key's bytes.
        private static let overheadBytes = 96

        let entry: NearStore.SuspendedEntry
        /// The time at which the entry is dropped if it is still suspended.
        let deadline: MonotonicTime

        fileprivate var cost: Int { entry.key.count + Self.overheadBytes }
    }

    private var items: [Group: ArraySlice<Item>] = [:]
    /// The groups whose owners do not validate entries.
    private var closedGroups: Set<Group> = []
    private var cost = 0
    private let bytesMax: Int

    init(bytesMax: Int) {
        self.bytesMax = bytesMax
    }

    /// The groups that have items, in no particular order.
    var groups: [Group] { Array(items.keys) }

    /// Returns `false` if the queue is full or the item's group is closed.
    mutating func append(_ item: Item, owner: PeerID) -> Bool {
        let group = Group(owner: owner, cache: item.entry.cache)
        guard cost + item.cost <= bytesMax, !closedGroups.contains(group) else { return false }
        cost += item.cost
        items[group, default: []].append(item)
        return true
    }

    /// Rejects further items of a group, and removes and returns its queued items. Closed groups of former members are forgotten.
    mutating func close(_ group: Group, in placement: Placement) -> [Item] {
        closedGroups = closedGroups.filter { placement.index(of: $0.owner) != nil }
        closedGroups.insert(group)
        let removed = items.removeValue(forKey: group) ?? []
        for item in removed {
            cost -= item.cost
        }
        return Array(removed)
    }

    /// Removes and returns a group's first items, as many as fit in one request.
    mutating func takeBatch(of group: Group) -> [Item] {
        guard var remaining = items.removeValue(forKey: group) else { return [] }
        var batch: [Item] = []
        var batchCost = 0
        while batch.count < NearValidation.entriesMax, batchCost < Self.batchCostMax, let item = remaining.popFirst() {
            batch.append(item)
            batchCost += item.cost
        }
        cost -= batchCost
        if !remaining.isEmpty {
            items[group] = remaining
        }
        return batch
    }
}
