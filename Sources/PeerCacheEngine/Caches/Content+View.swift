extension Content {
    // This is defined in the engine, so that the compiler can specialize it for the write path.
    package func withView<Result>(_ body: (ContentView) throws -> Result) rethrows -> Result {
        switch self {
        case .value(let value, let ttl, let isFill, let tags):
            try tags.bytes.withUnsafeBytes { tagBytes in
                try value.withUnsafeReadableBytes { valueBytes in
                    try body(.value(valueBytes, ttl: ttl, isFill ? .fill : .explicit, tags: tagBytes))
                }
            }
        case .tombstone(let version):
            try body(.tombstone(version: version))
        case .absence(let ttl, let tags):
            try tags.bytes.withUnsafeBytes { try body(.absence(ttl: ttl, tags: $0)) }
        }
    }
}
