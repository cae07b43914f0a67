/// Memory that a writer has unlinked, and that must not be destroyed until no lock-free reader can see it.
struct NearRetired {
    var records: [NearRecord] = []
    var tables: [NearTable] = []
    /// Retained objects that were passed to ``NearStore/retire(object:)``.
    var objects: [Unmanaged<AnyObject>] = []

    var isEmpty: Bool { records.isEmpty && tables.isEmpty && objects.isEmpty }

    var cost: Int { records.reduce(0) { $0 + $1.cost } }

    /// Frees everything. The caller must not hold a lock, because this may run user code in `deinit`.
    func destroy() {
        for record in records {
            record.destroy()
        }
        for table in tables {
            table.deallocate()
        }
        for object in objects {
            object.release()
        }
    }
}
