/// The source of the random numbers that influence how a cluster behaves, such as peer IDs and jitter.
///
/// It is the system's generator, except in a simulation, where the numbers come from the simulation's seed. Secrets such as nonces and
/// session IDs must not come from here, so that no seed can ever predict them.
package struct PeerRandom: RandomNumberGenerator, Sendable {
    package init() {}

    package func next() -> UInt64 {
        if let runtime = CurrentRuntime.simulated {
            return runtime.nextRandomNumber()
        }
        var system = SystemRandomNumberGenerator()
        return system.next()
    }

    package static func number(in range: ClosedRange<UInt64> = 0...UInt64.max) -> UInt64 {
        var generator = PeerRandom()
        return UInt64.random(in: range, using: &generator)
    }

    /// Returns a number in `0..<1`.
    package static func fraction() -> Double {
        var generator = PeerRandom()
        return Double.random(in: 0..<1, using: &generator)
    }

    package static func shuffled<Element>(_ elements: some Sequence<Element>) -> [Element] {
        var generator = PeerRandom()
        return elements.shuffled(using: &generator)
    }
}
