internal import PeerCacheEngine

/// The value that a loader has returned. It is needed only if the codec cannot decode its own output.
///
/// No copy can be made then, so only one reader may take a value that contains objects.
final class OriginalValue<Value: Sendable>: Sendable {
    private let value: Lock<Value?>

    init(_ value: Value) {
        self.value = Lock(value)
    }

    func take(isShareable: (Value) -> Bool) -> Value? {
        guard let original = value.withLock({ $0 }) else { return nil }
        return isShareable(original) ? original : value.withLock { $0.take() }
    }
}
