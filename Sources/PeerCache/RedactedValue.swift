internal import PeerCacheTransport

/// Hides one property of a public type from `print`, `dump` and `Mirror`, while the type's other properties remain visible.
///
/// A secret is stored only in a type that conforms to `Redacted`, so the types that contain it indirectly need no precautions.
struct RedactedValue<Value: Sendable>: Sendable, Redacted {
    var value: Value

    init(_ value: Value) {
        self.value = value
    }

    var description: String { "(redacted)" }
}

extension RedactedValue: Equatable where Value: Equatable {}
extension RedactedValue: Hashable where Value: Hashable {}
