import ArgumentParser
import Foundation
import PeerCache

/// Measures what a rolling deploy costs when there are no requests.
struct HandoffCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "handoff",
        abstract: "Measures the traffic, time, CPU and peak memory of a rolling deploy without requests.",
        discussion: """
            Four processes are configured like the shop of `service`. The data is in a cache with two copies and entries of 1,250 bytes. \
            A second cache has three copies of 1,000 small entries. Four times, a process joins and then the oldest one leaves. Each step \
            waits until all transfers have ended.

            `sent` is all traffic on the loopback interface, so it includes TCP headers, encryption, gossip and any other program's \
            traffic. The minimum counts only keys and values. With an even placement, the fifth process must receive a fifth of all \
            copies, and the others must replace a fifth when one leaves. `held` is the share of all copies that exist afterwards.

            For the size `full`, every store and near cache is full, and only the peak memory is reported.
            """
    )

    private enum Size {
        case megabytes(Int)
        case full

        init?(_ text: String) {
            if text == "full" {
                self = .full
            } else if let megabytes = Int(text), (0...100_000).contains(megabytes) {
                self = .megabytes(megabytes)
            } else {
                return nil
            }
        }
    }

    private static let peers = 4
    private static let megabyte = 1_000_000

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Number of rounds. Results are medians.") var rounds = 1
    @Option(help: "Sizes of the data, separated by commas. Each is a number of MB, or `full`.") var sizes = "0,25,250,full"
    @Option(help: "Each peer's memory in MiB.") var memory = ShopSettings.memoryMegabytes
    @Option(help: "Each peer's memory in MiB for the size `full`.") var fullMemory = 64

    func validate() throws {
        guard rounds >= 1, [memory, fullMemory].allSatisfy((16...32_768).contains) else {
            throw ValidationError("--rounds must be positive, and --memory and --full-memory must be 16...32768")
        }
        _ = try list(sizes, "--sizes", Size.init)
    }

    func run() throws {
        Machine.write(asJSON: json)
        var measurements = Measurements()
        for round in 1...rounds {
            for size in try list(sizes, "--sizes", Size.init) {
                Report.progress("handoff, \(size): round \(round) of \(rounds)")
                switch size {
                case .megabytes(let megabytes):
                    try measure(megabytes: megabytes, into: &measurements)
                case .full:
                    try measureFullStores(into: &measurements)
                }
            }
        }
        Report.write(measurements, asJSON: json)
    }

    private func measure(megabytes: Int, into measurements: inout Measurements) throws {
        let products = megabytes * Self.megabyte / HandoffPeerCommand.productBytes
        let carts = megabytes == 0 ? 0 : ShopSettings.cartCount
        let cluster = HandoffCluster(memoryMegabytes: memory)
        defer { cluster.stop() }
        try start(cluster, products: products, carts: carts)
        guard cluster.states.allSatisfy({ $0.evictions == 0 }) else {
            throw ValidationError("\(megabytes) MB do not fit in the stores; raise --memory")
        }

        let before = try cluster.usage()
        let bytesBefore = try Self.loopbackBytes()
        let time = try ContinuousClock().measure {
            for _ in 0..<Self.peers {
                try cluster.addPeer()
                try cluster.removeOldestPeer()
            }
        }
        try finishBackgroundWork(cluster)
        let after = try cluster.usage()

        let name = "handoff.\(megabytes)"
        let sent = Double(try Self.loopbackBytes() - bytesBefore) / Double(Self.megabyte)
        measurements.add("\(name).time", time / .seconds(1), "s")
        measurements.add("\(name).cpu", (after.cpu - before.cpu) / .seconds(1), "s")
        measurements.addPeakMemory("\(name).peak", bytes: after.peakBytes, memoryMegabytes: memory)
        guard megabytes > 0 else { return measurements.add("\(name).sent", sent, "MB") }

        let productCopies = products * ShopSettings.productOptions.copies
        let cartCopies = carts * ShopSettings.cartOptions.copies
        let storedBytes = productCopies * HandoffPeerCommand.productBytes + cartCopies * HandoffPeerCommand.cartBytes
        let steps = 2 * Self.peers
        let minimumBytes = steps * storedBytes / (Self.peers + 1)
        let held = cluster.states.reduce(0) { $0 + $1.entries }
        measurements.add("\(name).sent", sent, "MB", peer: ("minimum", Double(minimumBytes) / Double(Self.megabyte)))
        measurements.add("\(name).held", 100 * Double(held) / Double(productCopies + cartCopies), "%")
    }

    /// A process's own I/O counters would omit the bytes that it passes to `send`.
    private static func loopbackBytes() throws -> Int {
        let path = "/sys/class/net/lo/statistics/tx_bytes"
        let text = String(decoding: FileHandle(forReadingAtPath: path)?.availableData ?? Data(), as: UTF8.self)
        guard let bytes = Int(text.prefix(while: \.isNumber)) else { throw ValidationError("cannot read \(path)") }
        return bytes
    }

    private func measureFullStores(into measurements: inout Measurements) throws {
        // Each peer's share of the data is as large as its whole memory, of which the store has only a part.
        let productsPerPeer = (fullMemory << 20) / HandoffPeerCommand.productBytes
        let products = productsPerPeer * Self.peers / ShopSettings.productOptions.copies
        let fillNearCache = HandoffPeerCommand.Order.read(products: 0..<productsPerPeer / 2)
        let cluster = HandoffCluster(memoryMegabytes: fullMemory)
        defer { cluster.stop() }
        try start(cluster, products: products, carts: ShopSettings.cartCount)
        guard cluster.states.allSatisfy({ $0.evictions > 0 }) else { throw ValidationError("a store did not become full") }
        for index in 0..<Self.peers {
            try cluster.execute(fillNearCache, onPeer: index)
        }

        for _ in 0..<Self.peers {
            try cluster.addPeer()
            try cluster.execute(fillNearCache, onPeer: Self.peers)
            try cluster.removeOldestPeer()
        }
        measurements.addPeakMemory("handoff.full.peak", bytes: try cluster.usage().peakBytes, memoryMegabytes: fullMemory)
    }

    private func start(_ cluster: HandoffCluster, products: Int, carts: Int) throws {
        for _ in 0..<Self.peers {
            try cluster.addPeer()
        }
        try cluster.execute(.fill(products: products, carts: carts), onPeer: 0)
        try finishBackgroundWork(cluster)
    }

    /// Allows time for the work that a settled peer may still do, such as dropping the entries that it has handed off.
    private func finishBackgroundWork(_ cluster: HandoffCluster) throws {
        Thread.sleep(forTimeInterval: 1)
        try cluster.settle()
    }
}
