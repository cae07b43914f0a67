import Logging

/// Puts a peer's log messages into the trace of a history, so that they carry the simulated time.
struct TraceLogHandler: LogHandler {
    let label: String
    let recorder: Recorder
    var metadata: Logger.Metadata = [:]
    var logLevel = Logger.Level.debug

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        recorder.trace("\(label) \(event.level): \(event.message) \(event.metadata ?? [:])")
    }
}
