extension Sequence {
    /// Like `map`, but with an asynchronous transformation. The elements are processed sequentially.
    func asyncMap<Result>(_ transform: (Element) async throws -> Result) async rethrows -> [Result] {
        var results: [Result] = []
        for element in self {
            results.append(try await transform(element))
        }
        return results
    }
}
