import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

@Suite(.parallel) struct HealthDetectorTests {
    /// Drives a detector with a manual clock. A probe is always in flight.
    private final class Bench {
        var detector = HealthDetector(unresponsiveTimeout: .seconds(2), now: .zero)
        var now = MonotonicTime.zero
        var own = ProcessDelays()

        init() {
            _ = detector.beginProbe(isWaiting: true, now: now)
        }

        func check(after delay: TimeSpan, lateness: TimeSpan = .zero) -> PeerHealth {
            now += delay
            detector.check(now: now, lateness: lateness, own: own)
            return detector.health
        }

        func answerOtherRequest() {
            detector.recordFrame(now: now)
            detector.recordAnswer()
        }

        @discardableResult
        func answerProbe(after delay: TimeSpan = .zero, poolDelay: TimeSpan = .zero) -> PeerHealth {
            now += delay
            answerOtherRequest()
            detector.endProbe(poolDelay: poolDelay, own: own)
            _ = detector.beginProbe(isWaiting: true, now: now)
            return detector.health
        }
    }

    @Test func silentPeerBecomesSlowAndThenUnresponsive() {
        let bench = Bench()
        #expect(bench.check(after: .milliseconds(99)) == .healthy)
        #expect(bench.check(after: .milliseconds(1)) == .slow)
        #expect(bench.check(after: .milliseconds(1_899)) == .slow)
        #expect(bench.check(after: .milliseconds(1)) == .unresponsive)
    }

    @Test func onlyATimelyAnswerRestoresHealth() {
        let bench = Bench()
        #expect(bench.check(after: .seconds(3)) == .unresponsive)
        #expect(bench.answerProbe() == .slow)
        #expect(bench.answerProbe() == .healthy)
    }

    @Test func peerThatSendsFramesButNoAnswersStaysSlow() {
        let bench = Bench()
        for _ in 0..<10 {
            bench.detector.recordFrame(now: bench.now)
            #expect(bench.check(after: .seconds(1)) == .slow)
        }
    }

    @Test func peerThatAnswersEarlierRequestsGetsMoreTime() {
        let bench = Bench()
        for _ in 0..<5 {
            #expect(bench.check(after: .milliseconds(50)) == .healthy)
            bench.answerOtherRequest()
        }
        #expect(bench.check(after: .milliseconds(50)) == .slow)
    }

    @Test func limitAdaptsToALongRoundTrip() {
        let bench = Bench()
        for _ in 0..<10 {
            bench.answerProbe(after: .milliseconds(180))
        }
        #expect(bench.check(after: .milliseconds(180)) == .healthy)
    }

    @Test func quickAnswerShowsThatThePeerIsNotDistant() {
        let bench = Bench()
        for _ in 0..<10 {
            bench.answerProbe(after: .milliseconds(180))
        }
        bench.detector.recordRoundTrip(since: bench.now - TimeSpan.milliseconds(1))
        #expect(bench.check(after: .milliseconds(180)) == .slow)
    }

    @Test func ownPauseDoesNotCountAgainstThePeer() {
        let bench = Bench()
        #expect(bench.check(after: .seconds(20), lateness: .seconds(20)) == .healthy)
        #expect(bench.answerProbe() == .healthy)
    }

    @Test func equalDelaysMakeNoPeerSick() {
        let delay = TimeSpan.milliseconds(400)
        let bench = Bench()
        #expect(bench.answerProbe(poolDelay: delay) == .stalled)
        bench.own = ProcessDelays(pool: delay)
        #expect(bench.answerProbe(poolDelay: delay) == .healthy)
        bench.own = ProcessDelays(timers: delay)
        #expect(bench.check(after: delay) == .healthy)
    }

    @Test func healthWorsensWithTheTimeWithoutConnection() {
        #expect(PeerHealth.withoutConnection(for: .milliseconds(149), isObserver: false) == .healthy)
        #expect(PeerHealth.withoutConnection(for: .milliseconds(150), isObserver: false) == .disconnected)
        #expect(PeerHealth.withoutConnection(for: .milliseconds(4_999), isObserver: false) == .disconnected)
        #expect(PeerHealth.withoutConnection(for: .seconds(5), isObserver: false) == .longDisconnected)
        #expect(PeerHealth.withoutConnection(for: .seconds(5), isObserver: true) == .disconnected)
    }

    @Test func onlyLastingSlownessIsSustained() {
        let brief = Sickness.following(nil, health: .slow, now: .zero)
        #expect(brief?.sustainedHealth(current: .healthy) == .healthy)
        let lasting = Sickness.following(brief, health: .slow, now: .zero + .milliseconds(200))
        #expect(lasting?.sustainedHealth(current: .healthy) == .slow)
        #expect(lasting?.sustainedHealth(current: .disconnected) == .disconnected)
    }

    @Test func sicknessSpansShortRecoveries() {
        let start = MonotonicTime.zero
        var sickness = Sickness.following(nil, health: .slow, now: start)
        sickness = Sickness.following(sickness, health: .healthy, now: start + .seconds(1))
        sickness = Sickness.following(sickness, health: .slow, now: start + .seconds(2))
        #expect(sickness?.duration == .seconds(2))
        #expect(Sickness.following(sickness, health: .healthy, now: start + .seconds(4)) == nil)
    }
}
