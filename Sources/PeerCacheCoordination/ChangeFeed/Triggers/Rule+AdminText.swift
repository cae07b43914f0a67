extension ChangeFeed.Rule {
    /// Describes the rule on the admin page of its cache.
    var adminText: String {
        let source = [schema, table].compactMap(\.self).joined(separator: ".")
        let watched = watchedColumns.map { "\($0.joined(separator: " or ")) in " } ?? ""
        return "A change to \(watched)\(source) \(effectText)"
    }

    private var effectText: String {
        switch target.kind {
        case .key:
            "invalidates the key in its \(column ?? "") column"
        case .tag:
            "invalidates the tag \(prefix)<\(column ?? "")>"
        case .all:
            "clears the cache"
        }
    }
}
