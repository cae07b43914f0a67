/// Longer units for times to live. The standard library's longest unit is the second.
///
/// Many programs and packages define the same methods. These overloads are disfavored, so that such a definition wins. They are also
/// generic, so that they lose against overloads for `Int` that are disfavored too, such as those of `PeerCacheCoordination`.
extension Duration {
    /// Returns a duration of `count` minutes.
    @_disfavoredOverload
    public static func minutes(_ count: some BinaryInteger) -> Duration {
        .seconds(Int32(clamping: count)) * 60
    }

    /// Returns a duration of `count` hours.
    @_disfavoredOverload
    public static func hours(_ count: some BinaryInteger) -> Duration {
        .seconds(Int32(clamping: count)) * 3600
    }
}
