import ArgumentParser

/// The `peercache-bench` command. Each benchmark is a subcommand that has its own folder and prints ``Measurement``s.
@main
struct Bench: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "peercache-bench",
        abstract: "Measures PeerCache, side by side with its peers, in the same run.",
        discussion: "Only ratios taken in one run count: subject and baseline take turns, and the median of the pair ratios is reported.",
        subcommands: [
            ClusterCommand.self, LoadCommand.self,
            NearCommand.self, StoreCommand.self, RpcCommand.self, ManyCommand.self, ValuesCommand.self, CodecsCommand.self,
            ThreeCommand.self, RedisCommand.self,
            CopiesCommand.self, EncryptionCommand.self, SizeCommand.self, MemoryCommand.self, ExpiryCommand.self, HitRatioCommand.self,
            GossipCommand.self,
            ReplicasCommand.self, MembersCommand.self, EverywhereCommand.self, DeployCommand.self, ScrapeCommand.self, ResultsCommand.self,
            // The remaining subcommands run as child processes of the benchmarks above.
            MemoryPartCommand.self, RpcPeerCommand.self, MemberCommand.self, EverywhereMemberCommand.self, DeployPeerCommand.self,
        ])

    static func main() async {
        PeerProgram.preferChosenServers()
        await main(nil)
    }
}
