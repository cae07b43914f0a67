internal import PeerCacheEngine

extension CachePeer {
    /// A property may differ from its default in only some values, so many are checked.
    private static let checkedValuesMax = 100

    /// In a debug build, returns a codec that also decodes the first values that it encodes, and warns once if one has lost a property.
    func reportingLostProperties<Value>(_ codec: ValueCodec<Value>, of name: String) -> ValueCodec<Value> {
        #if DEBUG
        guard TypeSchema.of(Value.self).digest != 0 else { return codec }
        let checkedCount = Lock(0)
        var reporting = codec
        reporting.encode = { [logger, lostPropertyLog] value in
            let bytes = try codec.encode(value)
            let isChecked = checkedCount.withLock { count in
                count += 1
                return count <= Self.checkedValuesMax
            }
            // A value that cannot be decoded at all is reported by its reader.
            guard isChecked, let decoded = try? codec.decode(bytes) else { return bytes }
            if let path = LostPropertySearch.path(from: value, to: decoded), lostPropertyLog.admits(name) {
                logger.warning(
                    "A property is lost when its value is encoded and decoded; check the type's CodingKeys and init(from:)",
                    metadata: [LogKey.cache.rawValue: "\(name)", LogKey.name.rawValue: "\(path)"]
                )
            }
            return bytes
        }
        return reporting
        #else
        return codec
        #endif
    }
}
