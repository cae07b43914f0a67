/// The underlying error of a load that was rejected because of overload. Reads that fail with this error count as `loadsRefused`.
struct TooManyLoads: Error, CustomStringConvertible {
    var description: String { "Too many loaders are running (`limits.loadsMax`), or too many callers are waiting for one load." }

    static func error(in cache: CacheDescriptor) -> EngineError {
        EngineError(.overloaded, "Cache \"\(cache.name)\" is overloaded. \(TooManyLoads())", underlying: TooManyLoads())
    }
}
