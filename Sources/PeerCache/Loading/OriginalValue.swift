internal import PeerCacheEngine

/// The value that a loader has returned. It is needed only if the codec cannot decode its own output.
///
/// No copy can be made then, and the value may contain objects. Only one reader may therefore take it.
final class OriginalValue<Value: Sendable>: Sendable {
    private let value: Lock<Value?>

    init(_ value: Value) {
        self.value = Lock(value)
    }

    func take() -> Value? {
        value.withLock { $0.take() }
    }
}
