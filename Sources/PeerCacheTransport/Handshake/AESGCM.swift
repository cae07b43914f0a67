#if canImport(CryptoKit)
internal import CryptoKit
#elseif SwiftCrypto
internal import Crypto
#else
internal import CPeerCacheLibcrypto
#endif

#if canImport(CryptoKit) || SwiftCrypto
/// AES-256-GCM with a fixed key, which `FrameEpoch` uses to encrypt or decrypt frames.
struct AESGCM: ~Copyable {
    static let tagBytes = 16
    private let key: SymmetricKey

    init(key: SecretBytes, encrypts: Bool) {
        self.key = key.withUnsafeBytes { SymmetricKey(data: $0) }
    }

    func seal(
        _ payload: UnsafeRawBufferPointer,
        nonce: UnsafeRawBufferPointer,
        authenticating header: UnsafeRawBufferPointer,
        to output: UnsafeMutableRawPointer
    ) {
        let output = UnsafeMutableRawBufferPointer(start: output, count: payload.count + Self.tagBytes)
        guard let nonce = try? AES.GCM.Nonce(data: nonce),
            let box = try? AES.GCM.seal(payload, using: key, nonce: nonce, authenticating: header)
        else {
            // The receiver rejects a frame of zeros.
            output.initializeMemory(as: UInt8.self, repeating: 0)
            return
        }
        output.copyBytes(from: box.ciphertext)
        UnsafeMutableRawBufferPointer(rebasing: output[payload.count...]).copyBytes(from: box.tag)
    }

    func open(
        _ sealed: UnsafeRawBufferPointer,
        nonce: UnsafeRawBufferPointer,
        authenticating header: UnsafeRawBufferPointer,
        to output: UnsafeMutableRawPointer
    ) -> Bool {
        let count = sealed.count - Self.tagBytes
        guard let nonce = try? AES.GCM.Nonce(data: nonce),
            let box = try? AES.GCM.SealedBox(
                nonce: nonce,
                ciphertext: UnsafeRawBufferPointer(rebasing: sealed[..<count]),
                tag: UnsafeRawBufferPointer(rebasing: sealed[count...])
            ),
            let payload = try? AES.GCM.open(box, using: key, authenticating: header)
        else { return false }
        UnsafeMutableRawBufferPointer(start: output, count: count).copyBytes(from: payload)
        return true
    }
}
#else
/// AES-256-GCM with a fixed key and a reusable libcrypto context, which `FrameEpoch` uses to encrypt or decrypt frames.
struct AESGCM: ~Copyable {
    static let tagBytes = 16
    /// `nil` if allocation failed. Every operation then fails, which closes the connection.
    private let cipher: UnsafeMutableRawPointer?

    init(key: SecretBytes, encrypts: Bool) {
        cipher = key.withUnsafeBytes { peercache_aes_gcm_new($0.baseAddress, encrypts) }
    }

    deinit {
        peercache_aes_gcm_free(cipher)
    }

    /// - Parameters:
    ///   - nonce: 12 bytes that must never be reused.
    ///   - output: Receives the ciphertext and then the tag. It may point to the payload. If encryption fails, `output` is filled with
    ///     zeros, which the receiver rejects.
    func seal(
        _ payload: UnsafeRawBufferPointer,
        nonce: UnsafeRawBufferPointer,
        authenticating header: UnsafeRawBufferPointer,
        to output: UnsafeMutableRawPointer
    ) {
        _ = peercache_aes_gcm_seal(cipher, nonce.baseAddress, header.baseAddress, header.count, payload.baseAddress, payload.count, output)
    }

    /// - Parameters:
    ///   - sealed: The output of ``seal(_:nonce:authenticating:to:)``.
    ///   - output: Receives the plaintext.
    /// - Returns: `false` if authentication fails, in which case `output` must not be used.
    func open(
        _ sealed: UnsafeRawBufferPointer,
        nonce: UnsafeRawBufferPointer,
        authenticating header: UnsafeRawBufferPointer,
        to output: UnsafeMutableRawPointer
    ) -> Bool {
        peercache_aes_gcm_open(
            cipher,
            nonce.baseAddress,
            header.baseAddress,
            header.count,
            sealed.baseAddress,
            sealed.count - Self.tagBytes,
            output
        )
    }
}
#endif
