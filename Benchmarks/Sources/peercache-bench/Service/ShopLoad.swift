import Dispatch
import Foundation
import Synchronization

/// Sends HTTP requests to the benchmark's shop. Each user is a thread with one blocking connection, which takes little CPU time.
struct ShopLoad: Sendable {
    /// Returns the method and path of a user's next request, or nil if there are no more requests.
    typealias Requests = @Sendable (inout SplitMix) -> String?

    private final class Shared: Sendable {
        let isStopped = Atomic(false)
        let failures = Atomic(0)
        let latencies = Mutex(Latencies())
    }

    let ports: ShopDeployment.Ports
    let users: Int

    /// Sends requests until `body` has returned. Without a body, sends all requests.
    /// - Parameter rate: The total number of requests per second, or nil to send each user's next request as soon as possible.
    func run(_ requests: @escaping Requests, rate: Double? = nil, during body: (() throws -> Void)?) throws -> (LoadResult, failures: Int) {
        let shared = Shared()
        let running = DispatchGroup()
        let start = Clock.nanoseconds
        for user in 0..<users {
            running.enter()
            Thread.detachNewThread {
                let latencies = send(requests, as: user, interval: rate.map { Double(users) / $0 }, shared)
                shared.latencies.withLock { $0.add(latencies) }
                running.leave()
            }
        }
        do {
            defer {
                if body != nil {
                    shared.isStopped.store(true, ordering: .relaxed)
                }
                running.wait()
            }
            try body?()
        }
        let seconds = Double(Clock.nanoseconds - start) / 1e9
        return (shared.latencies.withLock { $0.result(seconds: seconds) }, shared.failures.load(ordering: .relaxed))
    }

    private func send(_ requests: Requests, as user: Int, interval: Double?, _ shared: Shared) -> Latencies {
        var random = SplitMix(state: .random(in: .min ... .max))
        var latencies = Latencies()
        var due = Clock.nanoseconds
        var current: (port: Int, connection: TextConnection)?
        var buffer = [UInt8](repeating: 0, count: 16_384)
        defer { current?.connection.end() }
        while !shared.isStopped.load(ordering: .relaxed), let request = requests(&random) {
            if let interval {
                due += UInt64(Double.random(in: 0..<2 * interval, using: &random) * 1e9)
                let now = Clock.nanoseconds
                if due > now {
                    usleep(UInt32((due - now) / 1000))
                }
            }
            let port = ports.all.withLock { $0[user % $0.count] }
            let start = Clock.nanoseconds
            do {
                if current?.port != port {
                    current.take()?.connection.end()
                }
                let connection = try current?.connection ?? TextConnection(port: port)
                current = (port, connection)
                try connection.send(Array("\(request) HTTP/1.1\r\nHost: shop\r\nContent-Length: 0\r\n\r\n".utf8))
                if try connection.receiveHTTPResponse(into: &buffer) == 200 {
                    latencies.record(Clock.nanoseconds - start)
                    continue
                }
            } catch {
                current.take()?.connection.end()
            }
            shared.failures.add(1, ordering: .relaxed)
        }
        return latencies
    }
}

extension TextConnection {
    /// Reads a response that has a `Content-Length` and fits in the buffer, and returns its status code.
    fileprivate func receiveHTTPResponse(into buffer: inout [UInt8]) throws -> Int? {
        var count = try receive(into: &buffer, at: 0)
        var end = 3
        while end >= count || buffer[end] != 10 || buffer[end - 2] != 10 {
            if end < count {
                end += 1
            } else {
                count += try receive(into: &buffer, at: count)
            }
        }
        let lines = buffer[..<end].split(separator: 10).map { String(decoding: $0.dropLast(), as: UTF8.self).lowercased() }
        let length = lines.first { $0.hasPrefix("content-length: ") }.flatMap { Int($0.dropFirst(16)) } ?? 0
        while count < end + 1 + length {
            count += try receive(into: &buffer, at: count)
        }
        return lines.first.flatMap { Int($0.dropFirst(9).prefix(3)) }
    }
}
