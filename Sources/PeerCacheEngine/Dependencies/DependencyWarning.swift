/// A problem with the way in which a cache's builds read other caches. Each peer logs it once per cache.
enum DependencyWarning: Hashable, Sendable {
    case noRecordedInputs
    case unreadInput(name: String)
    case tooManyBatchInputs
    case cycle

    var message: Logger.Message {
        switch self {
        case .noRecordedInputs:
            """
            A loader made no recorded read of a cache in `dependsOn`, so any change to those caches invalidates its value; \
            if it reads them in a future or a detached task, use `LoaderContext`
            """
        case .unreadInput(let name):
            """
            A loader made no recorded read of cache "\(name)" in \(UnreadInputs.watchedBuildCount) loads, although `dependsOn` lists it; \
            if it reads that cache in a future or a detached task, use `LoaderContext`
            """
        case .cycle:
            """
            Cache depends on itself through other caches, so its values are not stored for a few seconds after an input changes; \
            split the caches until `dependsOn` has no cycle
            """
        case .tooManyBatchInputs:
            """
            A batch loader read too many inputs to track, so any change to an input cache invalidates its values; \
            lower `batch` until one call depends on well under \(ValueTags.countMax) keys and tags, including indirect inputs
            """
        }
    }
}
