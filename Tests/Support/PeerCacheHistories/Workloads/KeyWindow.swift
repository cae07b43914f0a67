/// Chooses keys from a window that slides forward as time passes.
///
/// If a workload kept changing the same keys, the next change would soon hide a change that a fault has lost. Here, each key is busy for
/// two seconds and then keeps its last version, which later reads must still return.
struct KeyWindow {
    private static let width = 8
    private static let slideInterval = Duration.milliseconds(250)
    /// The window wraps around after a minute, which bounds the reads at the end of a long history.
    private static let keyCount = 240

    private let recorder: Recorder

    init(_ recorder: Recorder) {
        self.recorder = recorder
    }

    private var position: Int { Int(recorder.now.sinceStart / Self.slideInterval) }

    /// Every key that the window has reached.
    var usedKeys: [Int] { Array(0..<min(position + Self.width, Self.keyCount)) }

    func keyToChange() -> Int {
        (position + recorder.number(in: 0..<Self.width)) % Self.keyCount
    }

    /// Returns a key that was busy when the latest episode began. A victim is likely to have it, and to have missed its last change.
    func keyFromLatestEpisodeStart() -> Int {
        let start = recorder.history.episodes.last?.start ?? recorder.now
        let position = Int(start.sinceStart / Self.slideInterval)
        return (position + recorder.number(in: 0..<Self.width)) % Self.keyCount
    }

    /// Mostly returns a busy key, and sometimes one that the window has left behind.
    func keyToRead() -> Int {
        guard recorder.oneIn(4) else { return keyToChange() }
        let earliest = recorder.oneIn(2) ? 0 : max(0, position - 4 * Self.width)
        return recorder.number(in: earliest..<position + 1) % Self.keyCount
    }
}
