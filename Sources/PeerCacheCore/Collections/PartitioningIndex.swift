extension RandomAccessCollection where Index == Int {
    /// Returns the first index whose element satisfies the predicate, or `endIndex`, in O(log n). All matching elements must come last.
    @inlinable
    package func partitioningIndex(where isInSecondPart: (Element) -> Bool) -> Int {
        var low = startIndex
        var high = endIndex
        while low < high {
            let middle = low + (high - low) / 2
            if isInSecondPart(self[middle]) {
                high = middle
            } else {
                low = middle + 1
            }
        }
        return low
    }
}
