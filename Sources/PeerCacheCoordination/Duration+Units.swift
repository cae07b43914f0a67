/// Longer units for rate limits and claims. `PeerCache` has them too, but a file may import only this module.
///
/// Many packages define the same methods. These overloads are disfavored, so that a program that imports both has no ambiguous calls.
extension Duration {
    /// Returns a duration of `count` minutes.
    @_disfavoredOverload
    public static func minutes(_ count: Int) -> Duration {
        .seconds(Int32(clamping: count)) * 60
    }

    /// Returns a duration of `count` hours.
    @_disfavoredOverload
    public static func hours(_ count: Int) -> Duration {
        .seconds(Int32(clamping: count)) * 3600
    }
}
