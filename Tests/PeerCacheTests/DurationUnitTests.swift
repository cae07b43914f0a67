import PeerCache
import PeerCacheTestTraits
import Testing

extension Duration {
    /// Stands for an application's own definition. The result is wrong, so that the test can tell which definition was called.
    fileprivate static func hours(_ count: Double) -> Duration {
        .seconds(count)
    }
}

@Suite(.parallel) struct DurationUnitTests {
    @Test func minutesNeedOnlyPeerCache() {
        let options = CacheOptions.reloadable(ttl: .minutes(5))
        #expect(options.ttl == Duration.seconds(300))
    }

    @Test func applicationsOwnDefinitionIsPreferred() {
        let duration = Duration.hours(2)
        #expect(duration == Duration.seconds(2))
    }
}
