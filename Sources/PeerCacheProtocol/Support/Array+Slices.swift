extension Array {
    /// Splits the array into consecutive slices of at most `size` elements.
    package func slices(of size: Int) -> [ArraySlice<Element>] {
        stride(from: 0, to: count, by: size).map { self[$0...].prefix(size) }
    }
}
