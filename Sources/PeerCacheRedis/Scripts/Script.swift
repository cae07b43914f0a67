internal import PeerCacheTransport

/// A Lua script that a client has sent with `EVAL` or `SCRIPT LOAD`.
struct Script: Sendable {
    let text: [UInt8]
    /// The SHA-1 digest of the source, in hexadecimal.
    let digest: String
    let known: KnownScript?

    init(_ text: [UInt8], digest: String? = nil) {
        self.text = text
        self.digest = digest ?? Self.digest(text)
        known = KnownScript.find(text)
    }

    static func digest(_ text: some Sequence<UInt8>) -> String {
        var hex = ""
        for byte in Cryptography.sha1(Array(text)) {
            hex += String(byte / 16, radix: 16)
            hex += String(byte % 16, radix: 16)
        }
        return hex
    }
}
