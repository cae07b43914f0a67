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
            guard let name = parts.first.flatMap({ Self.decoded($0, plusIsSpace: true) }), fields[name] == nil else { continue }
            fields[name] = parts.count > 1 ? Self.decoded(parts[1], plusIsSpace: true) : ""
        }
        return fields
    }

    /// Decodes percent-encoded text. Returns nil if the result is not valid UTF-8.
    static func decoded(_ text: some Collection<UInt8>, plusIsSpace: Bool = false) -> String? {
        var bytes: [UInt8] = []
        var rest = text[...]
        while let byte = rest.popFirst() {
            let digits = rest.prefix(2)
            if byte == UInt8(ascii: "%"), digits.count == 2, let value = UInt8(String(decoding: digits, as: UTF8.self), radix: 16) {
                bytes.append(value)
                rest = rest.dropFirst(2)
            } else {
                bytes.append(plusIsSpace && byte == UInt8(ascii: "+") ? UInt8(ascii: " ") : byte)
            }
        }
        return String(validating: bytes, as: UTF8.self)
    }
}

/// An HTTP response that ``AdminRouter`` returns for ``AdminServer`` to send.
struct AdminResponse: Sendable {
    var status: HTTPResponseStatus
    var contentType: String
    var headers: [(String, String)] = []
    var body: ByteBuffer

    static func text(_ status: HTTPResponseStatus, _ text: String, headers: [(String, String)] = []) -> AdminResponse {
        AdminResponse(status: status, contentType: "text/plain; charset=utf-8", headers: headers, body: ByteBuffer(string: text + "\n"))
    }
}
