internal import PeerCacheEngine

/// A cache with any key and value types, as listed in ``CacheOptions/dependsOn``. Every ``Cache`` conforms to this protocol.
public protocol NamedCache: Sendable {
    /// The cache's name.
    var name: String { get }
}

extension Cache: NamedCache {
    /// Makes the value that the current task is loading independent of the inputs that the load has read so far.
    package func discardRecordedInputs() {
        LoadContext.current?.inputs?.discardInputs()
    }

    /// Declares that the application has no access to this cache, so that it does not become an input of the loads that read it.
    package func markInternal() {
        untyped.inputs.dependencyNode.markInternal()
    }
}

extension CacheOptions {
    private struct Input: NamedCache {
        let name: String
    }

    /// The caches from which this cache's values are known to be built, at most 32. Defaults to none.
    ///
    /// PeerCache records which keys of other caches a loader or a `getOrLoad` closure reads. When one of those keys changes, the loaded
    /// value is invalidated too. A reloadable cache also discovers unlisted inputs, at their first read. List a cache if a batch loader
    /// reads it, or if the read may run in a detached task. Every write to an input waits for all peers. A strict cache can be an input,
    /// but cannot depend on other caches. See `docs/tags.md, "Derived values"`.
    public var dependsOn: [any NamedCache] {
        get { inputNames.map(Input.init) }
        set { inputNames = Set(newValue.map(\.name)).sorted() }
    }
}
