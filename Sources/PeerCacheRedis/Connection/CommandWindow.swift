/// Limits the number of commands in one client's ``CommandQueue``, and so the size of a batch. It is adjusted after each such command.
///
/// The size of a reply is unknown until the reply arrives. The window therefore starts small, and grows only while the replies are small.
struct CommandWindow {
    private static let initialSize = 4
    private static let sizeMax = 128
    /// A reply above this size halves the window, and any other reply widens it by one.
    private static let largeReplyBytes = 64 << 10

    /// The number of commands that may be queued.
    private(set) var size = Self.initialSize

    mutating func adjust(forReplyBytes byteCount: Int) {
        if byteCount > Self.largeReplyBytes {
            size = max(1, size / 2)
        } else {
            size = min(Self.sizeMax, size + 1)
        }
    }
}
