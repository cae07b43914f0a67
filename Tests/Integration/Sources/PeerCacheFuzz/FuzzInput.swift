/// Reads small values from a fuzzer input. Numbers read past the end are zero.
struct FuzzInput {
    private var rest: ArraySlice<UInt8>

    init(_ bytes: ArraySlice<UInt8>) {
        rest = bytes
    }

    var isEmpty: Bool { rest.isEmpty }
    var remaining: [UInt8] { Array(rest) }

    mutating func byte() -> UInt8 {
        rest.popFirst() ?? 0
    }

    mutating func number() -> UInt64 {
        (0..<8).reduce(0) { result, _ in result << 8 | UInt64(byte()) }
    }

    mutating func bytes(_ count: Int) -> [UInt8] {
        let taken = rest.prefix(count)
        rest = rest.dropFirst(count)
        return Array(taken)
    }

    /// Reads a block with a two-byte length prefix.
    mutating func block() -> [UInt8] {
        bytes(Int(byte()) << 8 | Int(byte()))
    }
}

/// A random number generator that is backed by a fuzzer input, so that the fuzzer controls every choice.
///
/// When the input is exhausted, it returns a counter so that no loop runs forever.
struct FuzzRandom: RandomNumberGenerator {
    private var input: FuzzInput
    private var counter: UInt64 = 0

    init(_ input: FuzzInput) {
        self.input = input
    }

    var isEmpty: Bool { input.isEmpty }

    mutating func next() -> UInt64 {
        if input.isEmpty {
            counter &+= 1
            return counter
        }
        // Most random numbers only choose among a few cases, so one byte of input is enough. That byte is repeated to fill the 64-bit
        // result. The byte 0xFF is an escape code, which means that all 64 bits follow in the input.
        let first = input.byte()
        return first == 0xFF ? input.number() : UInt64(first) &* 0x0101_0101_0101_0101
    }
}

/// Crashes if the condition is false, which makes libFuzzer save the input.
func require(_ condition: @autoclosure () -> Bool, _ message: @autoclosure () -> String = "") {
    if !condition() {
        fatalError("fuzz: \(message())")
    }
}
