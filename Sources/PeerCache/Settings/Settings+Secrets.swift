internal import PeerCacheTransport

extension Settings {
    /// How to treat a UTF-8 byte-order mark at the start of a secret.
    package enum ByteOrderMark: Sendable {
        /// Keeps the mark and logs a warning. Other peers may have read the same file, so removing the mark could make the secrets differ.
        case significant
        case removed
        /// Keeps the mark without a warning. Use this if the code that checks the secret accepts it both with and without the mark.
        case tolerated
    }

    /// Reads a secret such as `adminToken`. If the matching file setting (`adminTokenFile`) is set, the secret is read from that file.
    package func secret(_ name: String, byteOrderMark: ByteOrderMark = .significant) throws(PeerCacheError) -> String? {
        guard let (text, origin) = try secretText(name) else { return nil }
        let hasMark = text.unicodeScalars.first == SettingText.byteOrderMark
        let unmarked = hasMark ? String(text.unicodeScalars.dropFirst()) : text
        let secret = SettingText.trimmingWhitespace(byteOrderMark == .removed ? unmarked : text)
        if let problem = Self.problem(withSecret: secret) {
            throw Self.configurationError(
                "\(origin) \(problem); expected at least 16 bytes without white space. To generate a value, run: openssl rand -hex 32"
            )
        }
        let checkedText = byteOrderMark == .significant ? secret : SettingText.trimmingWhitespace(unmarked)
        warnOfArtifacts(in: [checkedText], at: origin)
        return secret
    }

    private static let secretBytesMin = 16

    /// Says what is wrong with a secret, without revealing it. Returns nil if the secret is usable.
    private static func problem(withSecret secret: String) -> String? {
        if secret.isEmpty || secret == String(SettingText.byteOrderMark) {
            return "is empty"
        }
        if secret.utf8.count < secretBytesMin {
            return "has \(secret.utf8.count) bytes"
        }
        guard secret.contains(where: \.isWhitespace) else { return nil }
        if secret.contains("\0") {
            return "is probably UTF-16 without a byte-order mark"
        }
        return secret.contains(where: \.isNewline) ? "has several lines" : "has white space in it"
    }

    private static func looksLikePath(_ text: String) -> Bool {
        let hasPathPrefix = ["/", "./", "../", "~/"].contains { text.hasPrefix($0) }
        let mayBeBase64 = text.contains { $0 == "+" || $0 == "=" }
        return hasPathPrefix && !mayBeBase64
    }

    /// Returns the text of a secret, and a description of its source for messages.
    private func secretText(_ name: String) throws(PeerCacheError) -> (text: String, origin: String)? {
        let file = name + "File"
        guard let path = text(file) else {
            guard let text = rawText(name, isSecret: true), !text.allSatisfy(\.isWhitespace) else { return nil }
            return (text, Self.variable(name))
        }
        let bytes: [UInt8]
        do {
            bytes = try SmallFile.readText(path)
        } catch {
            let advice = "the file cannot be read (\(error)); expected the path of a readable file"
            // The user may have given the secret itself instead of a path, so print the value only if it looks like a path.
            if Self.looksLikePath(path) {
                throw invalidValueError(file, advice)
            }
            throw Self.configurationError("\(displayName(file)): \(advice). To pass the value directly, set \(Self.variable(name)) instead")
        }
        guard let text = String(validating: bytes, as: UTF8.self) else {
            throw invalidValueError(file, "the file is not UTF-8 or UTF-16 text. To generate a value, run: openssl rand -hex 32")
        }
        return (text, "\(displayName(file)) is \"\(path)\": the file")
    }
}
