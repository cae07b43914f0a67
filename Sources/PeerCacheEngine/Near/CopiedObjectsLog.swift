/// Tells the application once that reads are slow, because each decodes its own copy of a value that contains objects.
package final class CopiedObjectsLog: Sendable {
    private let hasLogged = Atomic(false)

    package init() {}

    package func note(_ type: Any.Type, in name: String, to logger: Logger) {
        guard !hasLogged.exchange(true, ordering: .relaxed) else { return }
        logger.notice(
            "Cached values are objects, so each read decodes a new copy; use structs, or set `sharesObjects` if they are never mutated",
            metadata: [LogKey.cache.rawValue: "\(name)", LogKey.reason.rawValue: "\(type) is or contains a class"]
        )
    }
}
