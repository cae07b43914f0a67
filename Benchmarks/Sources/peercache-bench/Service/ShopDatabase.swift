import ArgumentParser
import Foundation
import Synchronization

/// Simulates a database. A query takes 2 ms and almost no CPU time, so that the results show only the cost of the cache.
///
/// The products' versions are in a file that all instances map into memory. `@unchecked Sendable` is safe because the mapping lasts as
/// long as this object and contains only atomics.
final class ShopDatabase: @unchecked Sendable {
    private static let queryTime = Duration.milliseconds(2)

    private struct Row: ~Copyable {
        let version: Atomic<Int>
        /// The highest version whose invalidation has returned.
        let invalidatedVersion: Atomic<Int>
    }

    let queries = Atomic(0)
    let ids: Range<Int>
    private let rows: UnsafeMutablePointer<Row>

    /// Creates a temporary file in which every product has version zero. The caller deletes it.
    static func createFile(products: Int) throws -> URL {
        let file = FileManager.default.temporaryDirectory.appending(path: "peercache-bench-\(UUID())")
        try Data(count: products * MemoryLayout<Row>.stride).write(to: file)
        return file
    }

    init(path: String) throws {
        let file = try FileHandle(forUpdating: URL(filePath: path))
        defer { try? file.close() }
        let bytes = Int(try file.seekToEnd())
        guard let memory = mmap(nil, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file.fileDescriptor, 0), memory != MAP_FAILED else {
            throw ValidationError("cannot map \(path): \(String(cString: strerror(errno)))")
        }
        ids = 0..<bytes / MemoryLayout<Row>.stride
        rows = memory.bindMemory(to: Row.self, capacity: ids.count)
    }

    deinit {
        munmap(rows, ids.count * MemoryLayout<Row>.stride)
    }

    /// Returns a product as it was when the query began.
    func product(_ id: Int) async throws -> ShopProduct {
        queries.add(1, ordering: .relaxed)
        var product = ShopProduct(id: id)
        product.version = try row(id).pointee.version.load(ordering: .acquiring)
        try await Task.sleep(for: Self.queryTime)
        return product
    }

    /// Changes a product, and returns its new version.
    func update(_ id: Int) async throws -> Int {
        try await Task.sleep(for: Self.queryTime)
        return try row(id).pointee.version.add(1, ordering: .releasing).newValue
    }

    func recordInvalidation(of id: Int, version: Int) throws {
        try row(id).pointee.invalidatedVersion.max(version, ordering: .releasing)
    }

    func invalidatedVersion(of id: Int) throws -> Int {
        try row(id).pointee.invalidatedVersion.load(ordering: .acquiring)
    }

    private func row(_ id: Int) throws -> UnsafeMutablePointer<Row> {
        guard ids.contains(id) else { throw ValidationError("there is no product \(id)") }
        return rows + id
    }
}
