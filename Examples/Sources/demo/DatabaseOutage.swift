import Foundation

/// Simulates a database outage. The shops' queries fail for as long as a marker file exists next to the database.
struct DatabaseOutage {
    private let markerPath: String

    /// Starts the outage for the database at `path`.
    init(_ path: String) throws {
        markerPath = path + ".down"
        guard FileManager.default.createFile(atPath: markerPath, contents: nil) else {
            throw CheckSetupError(description: "could not create \(markerPath)")
        }
    }

    func end() {
        try? FileManager.default.removeItem(atPath: markerPath)
    }
}
