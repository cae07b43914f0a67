import Foundation

/// Prints an event as `! KIND NANOSECONDS VALUE`. The time comes from the machine's monotonic clock, so it orders the events of all members.
func report(_ kind: String, _ value: Int = 0, at time: DispatchTime = .now()) {
    try? FileHandle.standardOutput.write(contentsOf: Data("! \(kind) \(time.uptimeNanoseconds) \(value)\n".utf8))
}
