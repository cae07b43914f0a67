/// Identifies the caches in which the library keeps its own state. The pages leave them out of the application's caches and reads.
package enum LibraryCaches {
    package static let claims = "peercache.claims"
    package static let singletons = "peercache.singletons"
    package static let limiterPrefix = "peercache.limit."

    package static func contains(_ name: String) -> Bool {
        name == claims || name == singletons || name.hasPrefix(limiterPrefix)
    }
}
