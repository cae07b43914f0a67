#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

/// Key material. Its bytes never appear in descriptions, and its memory is wiped when the last reference is released.
///
/// `@unchecked Sendable` is safe because the bytes are written only in `init` and `deinit`, when no other thread can access the object.
package final class SecretBytes: @unchecked Sendable, Redacted {
    private let bytes: UnsafeMutableRawBufferPointer

    /// - Parameter fill: Writes the contents into a zeroed buffer of `count` bytes.
    init(count: Int, fill: (UnsafeMutableRawBufferPointer) -> Void) {
        bytes = .allocate(byteCount: count, alignment: 1)
        bytes.initializeMemory(as: UInt8.self, repeating: 0)
        fill(bytes)
    }

    package convenience init(_ bytes: some Collection<UInt8>) {
        self.init(count: bytes.count) { $0.copyBytes(from: bytes) }
    }

    deinit {
        if let start = bytes.baseAddress {
            #if canImport(Darwin)
            memset_s(start, bytes.count, 0, bytes.count)
            #else
            explicit_bzero(start, bytes.count)
            #endif
        }
        bytes.deallocate()
    }

    package var count: Int { bytes.count }

    package func withUnsafeBytes<Result>(_ body: (UnsafeRawBufferPointer) throws -> Result) rethrows -> Result {
        try body(UnsafeRawBufferPointer(bytes))
    }

    /// Returns the 32-byte HMAC-SHA256 of the concatenated parts, using these bytes as the key.
    func authenticate(_ parts: SecretBytes...) -> SecretBytes {
        let message = SecretBytes(count: parts.reduce(0) { $0 + $1.count }) { message in
            var rest = message[...]
            for part in parts {
                part.withUnsafeBytes { UnsafeMutableRawBufferPointer(rebasing: rest).copyMemory(from: $0) }
                rest = rest.dropFirst(part.count)
            }
        }
        return Cryptography.hmac(key: self, message)
    }

    /// Performs HKDF-Expand (RFC 5869) with SHA-256, using these bytes as the pseudorandom key.
    func expand(_ info: [UInt8], byteCount: Int = 32) -> SecretBytes {
        let info = SecretBytes(info)
        return SecretBytes(count: byteCount) { output in
            var block = SecretBytes([])
            for (index, start) in stride(from: 0, to: byteCount, by: 32).enumerated() {
                block = authenticate(block, info, SecretBytes([UInt8(truncatingIfNeeded: index + 1)]))
                block.withUnsafeBytes { block in
                    let target = UnsafeMutableRawBufferPointer(rebasing: output[start...])
                    target.copyMemory(from: UnsafeRawBufferPointer(rebasing: block.prefix(target.count)))
                }
            }
        }
    }
}

extension Collection<UInt8> {
    /// Compares the bytes with `secret` in constant time. The duration does not reveal where they differ.
    func isEqual(inConstantTime secret: SecretBytes) -> Bool {
        secret.withUnsafeBytes { secret in
            count == secret.count && zip(self, secret).reduce(0) { $0 | ($1.0 ^ $1.1) } == 0
        }
    }
}
