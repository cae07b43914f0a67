/// The protocol version that a client has selected with `HELLO`.
package enum RespVersion: Int, Sendable {
    case two = 2
    case three = 3
}
