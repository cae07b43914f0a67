import ArgumentParser

/// Polls until the condition is true, and throws if that takes longer than `seconds`.
func waitUntil(_ what: String, seconds: Int = 60, _ condition: () async throws -> Bool) async throws {
    let end = Clock.nanoseconds + UInt64(seconds) * 1_000_000_000
    while try await !condition() {
        guard Clock.nanoseconds < end else {
            throw ValidationError("timed out after \(seconds) s waiting until \(what)")
        }
        try await Task.sleep(for: .milliseconds(10))
    }
}
