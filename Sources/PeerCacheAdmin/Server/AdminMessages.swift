internal import NIOCore
internal import NIOHTTP1

/// A fully received HTTP request, which ``AdminServer`` passes to ``AdminRouter``.
struct AdminRequest: Sendable {
    var method: HTTPMethod
    /// The request path without the query string.
    var path: String
    var headers: HTTPHeaders
    var body: [UInt8]

    init(_ head: HTTPRequestHead, body: [UInt8]) {
        method = head.method
        path = String(head.uri.prefix { $0 != "?" && $0 != "#" })
        headers = head.headers
        self.body = body
    }

    /// The fields of a URL-encoded form body. If a name occurs more than once, the first value wins.
    var form: [String: String] {
        var fields: [String: String] = [:]
        for field in body.split(separator: UInt8(ascii: "&")) {
            let parts = field.split(separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false)
            guard let encodedName = parts.first, let name = Self.formDecoded(encodedName) else { continue }
            if fields[name] == nil {
                let encodedValue = parts.count > 1 ? parts[1] : []
                fields[name] = Self.formDecoded(encodedValue)
            }
        }
        return fields
    }

    /// Decodes a name or a value of a form. Unlike a path, a form writes a space as a plus sign.
    private static func formDecoded(_ text: ArraySlice<UInt8>) -> String? {
        percentDecoded(text, plusSign: UInt8(ascii: " "))
    }

    /// Decodes percent-encoded text. Returns nil if the result is not valid UTF-8.
    /// - Parameter plusSign: The byte that a plus sign stands for.
    static func percentDecoded(_ text: some Collection<UInt8>, plusSign: UInt8 = UInt8(ascii: "+")) -> String? {
        var bytes: [UInt8] = []
        var rest = text[...]
        while let byte = rest.popFirst() {
            let digits = rest.prefix(2)
            if byte == UInt8(ascii: "%"), let value = Self.byte(fromHexadecimal: digits) {
                bytes.append(value)
                rest = rest.dropFirst(2)
            } else if byte == UInt8(ascii: "+") {
                bytes.append(plusSign)
            } else {
                bytes.append(byte)
            }
        }
        return String(validating: bytes, as: UTF8.self)
    }

    /// Returns the byte that two hexadecimal digits stand for, or nil if they cannot be parsed.
    private static func byte(fromHexadecimal digits: some Collection<UInt8>) -> UInt8? {
        guard digits.count == 2 else { return nil }
        return UInt8(String(decoding: digits, as: UTF8.self), radix: 16)
    }
}

/// An HTTP response that ``AdminRouter`` returns for ``AdminServer`` to send.
struct AdminResponse: Sendable {
    var status: HTTPResponseStatus
    var contentType: String
    var headers: HTTPHeaders = [:]
    var body: ByteBuffer

    static func text(_ status: HTTPResponseStatus, _ text: String, headers: HTTPHeaders = [:]) -> AdminResponse {
        AdminResponse(status: status, contentType: "text/plain; charset=utf-8", headers: headers, body: ByteBuffer(string: text + "\n"))
    }
}
