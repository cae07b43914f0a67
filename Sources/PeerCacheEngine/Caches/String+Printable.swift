extension String {
    /// Whether the string has no control characters except line breaks and tabs. This rejects binary keys that happen to be valid UTF-8.
    package var isPrintable: Bool {
        unicodeScalars.allSatisfy { scalar in
            switch scalar {
            case "\t", "\n", "\r":
                true
            case "\u{00}"..."\u{1F}", "\u{7F}"..."\u{9F}":
                false
            default:
                true
            }
        }
    }
}
