import Foundation
import NIOHTTP1
import Testing

@testable import PeerCache
@testable import PeerCacheAdmin
import PeerCacheTestTraits

@Suite(.parallel) struct AdminGateTests {
    private let token = "0123456789abcdef-secret"

    private func status(_ token: String?, _ headers: HTTPHeaders) -> HTTPResponseStatus? {
        let head = HTTPRequestHead(version: .http1_1, method: .GET, uri: "/", headers: headers)
        return AdminAccessControl(token: token).rejection(of: AdminRequest(head, body: []))?.status
    }

    @Test(arguments: ["localhost", "LOCALHOST:7601", "127.0.0.1", "127.0.0.1:80", "10.1.2.3:7601", "[::1]", "[::1]:7601"])
    func localhostAndIPAddressesAreAcceptedWithoutAToken(_ host: String) {
        #expect(status(nil, ["Host": host]) == nil)
    }

    @Test(arguments: [
        "evil.example", "evil.example:7601", "localhost.evil.example", "127.0.0.1.evil.example", "127.0.0.1:7601.evil.example", "", "[::1",
        "[::1]evil", "localhost:99999",
    ]) func otherHostsAreRejected(_ host: String) {
        #expect(status(nil, ["Host": host]) == .misdirectedRequest)
    }

    @Test func missingHostIsRejected() {
        #expect(status(nil, [:]) == .misdirectedRequest)
    }

    @Test func tokenIsAcceptedAsBearerOrBasicPassword() {
        #expect(status(token, ["Host": "any.example", "Authorization": "Bearer \(token)"]) == nil)
        for user in ["", "prometheus"] {
            let basic = Data("\(user):\(token)".utf8).base64EncodedString()
            #expect(status(token, ["Host": "any.example", "Authorization": "basic \(basic)"]) == nil)
        }
    }

    @Test func invalidCredentialsAreRejected() {
        let wrong = [
            "", "Bearer", "Bearer ", "Bearer \(token)x", "Bearer \(token.dropLast())", "Bearer \(token)\(token)", "Digest \(token)", token,
            "Basic \(token)", "Basic " + Data(token.utf8).base64EncodedString(), "Basic " + Data("\(token):".utf8).base64EncodedString(),
        ]
        for value in wrong {
            #expect(status(token, ["Host": "127.0.0.1", "Authorization": value]) == .unauthorized, "\(value)")
        }
        #expect(status(token, ["Host": "127.0.0.1"]) == .unauthorized)
    }
}
