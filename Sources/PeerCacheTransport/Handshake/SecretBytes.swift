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

    /// Returns a copy that is not wiped. Use it only for bytes that may be revealed, or that have to outlive this object.
    func copyBytes() -> [UInt8] {
        withUnsafeBytes { Array($0) }
    }

    /// Returns the 32-byte HMAC-SHA256 of the concatenated parts, using these bytes as the key.
    func authenticate(_ parts: SecretBytes...) -> SecretBytes {
        let totalCount = parts.reduce(0) { total, part in total + part.count }
        let message = SecretBytes(count: totalCount) { output in
            var offset = 0
            for part in parts {
                part.copy(to: output, at: offset)
                offset += part.count
            }
        }
        return Cryptography.hmac(key: self, message)
    }

    /// Performs HKDF-Expand (RFC 5869) with SHA-256, using these bytes as the pseudorandom key.
    func expand(_ info: [UInt8], byteCount: Int = Cryptography.sha256Bytes) -> SecretBytes {
        let info = SecretBytes(info)
        return SecretBytes(count: byteCount) { output in
            var block = SecretBytes([])
            var blockNumber: UInt8 = 0
            for offset in stride(from: 0, to: byteCount, by: Cryptography.sha256Bytes) {
                blockNumber &+= 1
                block = authenticate(block, info, SecretBytes([blockNumber]))
                block.copy(to: output, at: offset)
            }
        }
    }

    /// Copies as many bytes as fit into `output`, starting at `offset`.
    private func copy(to output: UnsafeMutableRawBufferPointer, at offset: Int) {
        let target = UnsafeMutableRawBufferPointer(rebasing: output[offset...])
        withUnsafeBytes { source in
            target.copyMemory(from: UnsafeRawBufferPointer(rebasing: source.prefix(target.count)))
        }
    }
}

extension Collection<UInt8> {
    /// Compares the bytes with `secret` in constant time. The duration does not reveal where they differ.
    func isEqual(inConstantTime secret: SecretBytes) -> Bool {
        guard count == secret.count else { return false }
        return secret.withUnsafeBytes { secretBytes in
            var differingBits: UInt8 = 0
            for (byte, secretByte) in zip(self, secretBytes) {
                differingBits |= byte ^ secretByte
            }
            return differingBits == 0
        }
    }
}
