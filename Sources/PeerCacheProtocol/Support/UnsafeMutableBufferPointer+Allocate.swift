extension UnsafeMutableBufferPointer where Element: BitwiseCopyable {
    static func allocate(repeating element: Element, count: Int) -> Self {
        let buffer = allocate(capacity: count)
        buffer.initialize(repeating: element)
        return buffer
    }

    static func allocate(copying elements: [Element]) -> Self {
        let buffer = allocate(capacity: elements.count)
        _ = buffer.initialize(from: elements)
        return buffer
    }
}
