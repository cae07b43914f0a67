#if canImport(CryptoKit)
internal import CryptoKit
#elseif SwiftCrypto
internal import Crypto
#else
internal import CPeerCacheLibcrypto
#endif

/// The cryptographic primitives that peers use. They come from CryptoKit on Apple platforms and from OpenSSL's libcrypto elsewhere. The
/// `SwiftCrypto` trait replaces libcrypto with swift-crypto, which has the same API as CryptoKit.
package enum Cryptography {
    static let sha1Bytes = 20
    static let sha256Bytes = 32
    /// The size of an X25519 key and of a shared secret.
    static let x25519Bytes = 32
}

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
        return shared.withUnsafeBytes { bytes -> SecretBytes? in
            // Combine all bytes, so that the check takes constant time.
            let setBits: UInt8 = bytes.reduce(0, |)
            return setBits == 0 ? nil : SecretBytes(bytes)
        }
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
        digest(bytes, byteCount: sha1Bytes, using: peercache_sha1)
    }

    package static func sha256(_ bytes: [UInt8]) -> [UInt8] {
        digest(bytes, byteCount: sha256Bytes, using: peercache_sha256)
    }

    private static func digest(
        _ bytes: [UInt8],
        byteCount: Int,
        using hash: (UnsafeRawPointer?, Int, UnsafeMutableRawPointer?) -> Bool
    ) -> [UInt8] {
        [UInt8](unsafeUninitializedCapacity: byteCount) { digest, count in
            require(hash(bytes, bytes.count, digest.baseAddress))
            count = byteCount
        }
    }

    static func hmac(key: SecretBytes, _ message: SecretBytes) -> SecretBytes {
        SecretBytes(count: sha256Bytes) { code in
            key.withUnsafeBytes { key in
                message.withUnsafeBytes { message in
                    require(peercache_hmac_sha256(key.baseAddress, key.count, message.baseAddress, message.count, code.baseAddress))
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
        guard privateKey.count == x25519Bytes, publicKey.count == x25519Bytes else { return nil }
        var succeeded = false
        let shared = SecretBytes(count: x25519Bytes) { shared in
            succeeded = privateKey.withUnsafeBytes { peercache_x25519($0.baseAddress, publicKey, shared.baseAddress) }
        }
        return succeeded ? shared : nil
    }
}
#endif
