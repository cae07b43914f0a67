internal import CPeerCacheThreadStack

/// Gives the JSON and MessagePack codecs enough stack for deeply nested values.
///
/// `Codable` recurses once per level. Threads have 8 MiB of stack with glibc, but only 512 KiB on macOS and 128 KiB with musl. The smaller
/// stacks cannot hold ``Nesting/containersMax`` levels. Every platform needs the same depth limit, because peers decode each other's
/// values. So if a value is too deep for the current thread, it is encoded or decoded on a temporary thread with a large stack.
package enum CodingStack {
    /// The stack that is reserved for each level. This includes a margin for the caller's frames and for large `Codable` types.
    private static let bytesPerLevel = 8 * 1024
    private static let largeStackBytes = 8 * 1024 * 1024
    /// The stack size to assume if the system does not report one.
    private static let smallestStackBytes = 128 * 1024

    /// The number of levels that fit on the current thread's stack, or nil if the stack can hold the maximum permitted depth.
    private static var levelsMax: Int? {
        let stackBytes = max(peercache_stack_bytes(), smallestStackBytes)
        let levels = stackBytes / bytesPerLevel
        return levels < Nesting.containersMax ? levels : nil
    }

    /// Calls `encode` on a stack that is large enough for the value. `encode` is told whether the value's depth has already been checked.
    package static func encoding<Output>(_ value: some Encodable, _ encode: (_ isDepthChecked: Bool) throws -> Output) throws -> Output {
        guard let levelsMax else {
            return try encode(false)
        }
        do {
            try Nesting.check(value, containersMax: levelsMax)
        } catch is NestedTooDeep {
            return try onLargeStack { try encode(false) }
        }
        return try encode(true)
    }

    /// Calls `decode` on a stack that is large enough for `depth` levels. The depth is only evaluated on threads with a small stack.
    package static func decoding<Output>(depth: @autoclosure () -> Int, _ decode: () throws -> Output) throws -> Output {
        guard let levelsMax, depth() > levelsMax else {
            return try decode()
        }
        return try onLargeStack(decode)
    }

    /// Runs `body` on a new thread with a large stack, and blocks until it has returned.
    private static func onLargeStack<Output>(_ body: () throws -> Output) throws -> Output {
        try withoutActuallyEscaping(body) { body in
            // The result keeps this value if the thread cannot be created.
            var result: Result<Output, any Error> = .failure(LargeStackUnavailable())
            var work: () -> Void = { result = Result(catching: body) }
            withUnsafeMutablePointer(to: &work) { work in
                _ = peercache_run_on_stack(largeStackBytes, callClosure, work)
            }
            return try result.get()
        }
    }
}

/// The thread's entry point. A C function pointer cannot capture a closure, so the closure's address is passed as the argument.
private func callClosure(at address: UnsafeMutableRawPointer) -> UnsafeMutableRawPointer? {
    address.assumingMemoryBound(to: (() -> Void).self).pointee()
    return nil
}

/// The error thrown when a deeply nested value needs a larger stack and no thread can be created.
struct LargeStackUnavailable: Error, CustomStringConvertible {
    var description: String { "The value is nested too deeply for this thread's stack, and a new thread could not be created." }
}
