#if canImport(CryptoKit)
internal import CryptoKit
#elseif SwiftCrypto
internal import Crypto
#else
internal import CPeerCacheLibcrypto
#endif

/// The cryptographic primitives that peers use. They come from CryptoKit on Apple platforms and from OpenSSL's libcrypto elsewhere. The
/// `SwiftCrypto` trait replaces libcrypto with swift-crypto, which has the same API as CryptoKit.
package enum Cryptography {}

#if canImport(CryptoKit) || SwiftCrypto
extension Cryptography {
    static func check() throws(SecurityConfigurationError) {}

    package static func sha1(_ bytes: [UInt8]) -> [UInt8] {
        Array(Insecure.SHA1.hash(data: bytes))
    }

    package static func sha256(_ bytes: [UInt8]) -> [UInt8] {
        Array(SHA256.hash(data: bytes))
    }

    static func hmac(key: SecretBytes, _ message: SecretBytes) -> SecretBytes {
        let key = key.withUnsafeBytes { SymmetricKey(data: $0) }
        let code = message.withUnsafeBytes { HMAC<SHA256>.authenticationCode(for: $0, using: key) }
        return code.withUnsafeBytes { SecretBytes($0) }
    }

    static func x25519(_ privateKey: SecretBytes, _ publicKey: some Collection<UInt8>) -> SecretBytes? {
        let local = privateKey.withUnsafeBytes { try? Curve25519.KeyAgreement.PrivateKey(rawRepresentation: $0) }
        let remote = try? Curve25519.KeyAgreement.PublicKey(rawRepresentation: Array(publicKey))
        guard let local, let remote, let shared = try? local.sharedSecretFromKeyAgreement(with: remote) else { return nil }
        // CryptoKit rejects an all-zero shared secret, but swift-crypto returns it.
        return shared.withUnsafeBytes { $0.reduce(0, |) == 0 ? nil : SecretBytes($0) }
    }
}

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
        let nonce = try? AES.GCM.Nonce(data: nonce)
        let box = nonce.flatMap { try? AES.GCM.seal(payload, using: key, nonce: $0, authenticating: header) }
        guard let box else {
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
extension Cryptography {
    /// - Throws: ``SecurityConfigurationError`` if libcrypto is unavailable. The other functions of this type must not be used then.
    static func check() throws(SecurityConfigurationError) {
        guard let problem = peercache_libcrypto_problem() else { return }
        throw SecurityConfigurationError(
            message: "PeerCache needs libcrypto from OpenSSL 3 or later (\(String(cString: problem))). Install the package libssl3 "
                + "(Debian, Ubuntu) or openssl-libs (Fedora, Red Hat), or build with PeerCache's SwiftCrypto trait, which does not need it."
        )
    }

    package static func sha1(_ bytes: [UInt8]) -> [UInt8] {
        digest("SHA1", bytes, byteCount: 20)
    }

    package static func sha256(_ bytes: [UInt8]) -> [UInt8] {
        digest("SHA256", bytes, byteCount: 32)
    }

    private static func digest(_ name: String, _ bytes: [UInt8], byteCount: Int) -> [UInt8] {
        [UInt8](unsafeUninitializedCapacity: byteCount) { digest, count in
            require(peercache_digest(name, bytes, bytes.count, digest.baseAddress))
            count = byteCount
        }
    }

    static func hmac(key: SecretBytes, _ message: SecretBytes) -> SecretBytes {
        SecretBytes(count: 32) { code in
            key.withUnsafeBytes { key in
                message.withUnsafeBytes {
                    require(peercache_hmac_sha256(key.baseAddress, key.count, $0.baseAddress, $0.count, code.baseAddress))
                }
            }
        }
    }

    /// Traps if a libcrypto call failed, because it is unsafe to continue with an all-zero hash or key. No input can cause a failure. A
    /// call fails only if memory runs out or ``check()`` was skipped.
    private static func require(_ succeeded: Bool) {
        if !succeeded {
            preconditionFailure("libcrypto is out of memory")
        }
    }

    /// Computes the shared secret from two 32-byte keys. Returns `nil` if the public key would produce an all-zero secret.
    static func x25519(_ privateKey: SecretBytes, _ publicKey: some Collection<UInt8>) -> SecretBytes? {
        let publicKey = Array(publicKey)
        guard privateKey.count == 32, publicKey.count == 32 else { return nil }
        var succeeded = false
        let shared = SecretBytes(count: 32) { shared in
            succeeded = privateKey.withUnsafeBytes { peercache_x25519($0.baseAddress, publicKey, shared.baseAddress) }
        }
        return succeeded ? shared : nil
    }
}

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
