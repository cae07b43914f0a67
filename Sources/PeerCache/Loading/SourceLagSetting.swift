/// The storage of ``CacheOptions/sourceLag``, which also records whether the application has set the option.
///
/// Only the duration is compared, because options whose public properties are equal must be equal.
struct SourceLagSetting: Hashable, Sendable {
    private static let defaultDuration = Duration.seconds(5)

    let explicit: Duration?

    var duration: Duration { explicit ?? Self.defaultDuration }

    static func == (left: Self, right: Self) -> Bool {
        left.duration == right.duration
    }

    func hash(into hasher: inout Hasher) {
        hasher.combine(duration)
    }
}
