import NIOCore
import NIOPosix

/// Finds loopback ports for new shops. The ports were free a moment ago, but another process could still take them.
enum FreePorts {
    /// Lets the kernel pick `count` ports. All of them are bound at the same time so that they are distinct.
    static func reserve(_ count: Int) async throws -> [Int] {
        var channels: [any Channel] = []
        var ports: [Int] = []
        for _ in 0..<count {
            let channel = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
                .bind(host: "127.0.0.1", port: 0).get()
            channels.append(channel)
            ports.append(channel.localAddress?.port ?? 0)
        }
        for channel in channels {
            try await channel.close()
        }
        return ports
    }
}
