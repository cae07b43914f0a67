import Foundation
import NIOCore
import NIOPosix
import PeerCache

/// Adds the overhead of metrics scraping to a benchmark. If `PEERCACHE_BENCH_SCRAPED` is set, each peer opens an admin port, and a task
/// requests `/metrics` once per second.
enum Scraping {
    static var admin: CachePeerConfiguration.Admin? {
        ProcessInfo.processInfo.environment["PEERCACHE_BENCH_SCRAPED"] == nil ? nil : .init(port: 0)
    }

    /// Starts scraping the peer, and continues until the peer is deallocated.
    static func begin(_ peer: CachePeer) {
        guard admin != nil else { return }
        Task { [weak peer] in
            while let address = peer.map({ $0.adminAddress ?? "" }) {
                try? await Task.sleep(for: .seconds(1))
                guard let port = address.split(separator: ":").last.flatMap({ Int($0) }) else { continue }
                let channel = try? await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton).connect(
                    host: "127.0.0.1",
                    port: port
                ).get()
                let request = ByteBuffer(string: "GET /metrics HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
                try? await channel?.writeAndFlush(request)
                try? await channel?.closeFuture.get()  // The server closes the connection after sending the response.
            }
        }
    }
}
