/// The object from which the readers of an ``Everywhere`` get its value.
@usableFromInline
final class EverywhereBox<Value: Sendable>: Sendable {
    /// Whether the readers may share ``value``.
    @usableFromInline let isShared: Bool
    @usableFromInline let value: Value
    /// Decodes the value again.
    private let makeCopy: (@Sendable () -> Value?)?

    init(_ value: Value, makeCopy: (@Sendable () -> Value?)? = nil) {
        isShared = makeCopy == nil
        self.value = value
        self.makeCopy = makeCopy
    }

    /// Returns a value that no other reader has. The codec has already decoded the same bytes once, so it is expected to succeed.
    func copy() -> Value {
        makeCopy?() ?? value
    }
}
