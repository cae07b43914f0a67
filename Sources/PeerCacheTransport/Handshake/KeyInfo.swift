/// Builds the HKDF info from "peercache/1", the label, the name and `suffix`. The label and the name are each prefixed with their 4-byte
/// big-endian length, so that ("a", "bc") and ("ab", "c") give different keys.
func keyInfo(label: String, name: String, suffix: some Sequence<UInt8> = EmptyCollection()) -> [UInt8] {
    var info = Array("peercache/1".utf8)
    for part in [label, name] {
        info.append(bigEndian: UInt32(truncatingIfNeeded: part.utf8.count))
        info += part.utf8
    }
    info += suffix
    return info
}
