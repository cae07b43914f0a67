/// An error for input that violates the protocol. Nothing after such input can be parsed, so the connection is closed.
package struct ProtocolError: Error, Hashable {
    package let reason: String
}
