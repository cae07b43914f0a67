/// The error that a load fails with if the loaded value has a lower source version than the stored value.
struct OutdatedSource: Error, CustomStringConvertible {
    var description: String { "The loader returned a lower source version than the cached one." }
}
