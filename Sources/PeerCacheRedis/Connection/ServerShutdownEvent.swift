/// The user event that the port fires on every connection at shutdown. A connection finishes the commands in flight and then closes.
struct ServerShutdownEvent: Sendable {}
