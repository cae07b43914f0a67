/// Specifies when a connection writes a message to its socket. Messages stay in order, whatever their timings.
package enum WriteTiming: Sendable {
    case immediate
    /// For periodic messages that no call waits for. A busy connection adds them to its next write, which saves a system call, an
    /// encryption and a wake-up on both sides. Its next sweep, within 25 ms, sends any that are left.
    case deferrable
}
