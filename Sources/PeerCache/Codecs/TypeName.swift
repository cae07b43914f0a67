/// Names the key and value types of a cache. Peers compare a hash of these names, and the tier stores it, so they must never change.
enum TypeName {
    /// Returns a type's name including its module, in a form that is the same in every process.
    ///
    /// Swift prints the scope of a `private` or function-local type as an address, as in `App.(unknown context at $5f3a90).Row`. Such scopes
    /// are left out, also in generic arguments, so a type has the same name with and without `private`.
    static func qualified(_ type: Any.Type) -> String {
        var name = String(reflecting: type)
        while let start = name.firstRange(of: ".(unknown context at "), let end = name[start.upperBound...].firstIndex(of: ")") {
            name.removeSubrange(start.lowerBound...end)
        }
        return name
    }
}
