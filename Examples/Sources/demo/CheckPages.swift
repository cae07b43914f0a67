import ShopAPI

/// Check (i) renames products. The cached pages that show them must change on all instances, although the pages have no tags.
struct CheckPages: Check {
    let letter = "i"
    let name = "an update removes the pages that show the product"
    private static let updates = 10
    /// A product appears on its own page, and as a related product on the three pages before it.
    private static let pagesPerProduct = 4

    func run(_ stage: CheckEnvironment) async throws -> CheckOutcome {
        let clients = stage.shops.all.map { ShopClient($0) }
        var stale = 0
        var needlessRenders = 0
        for update in 0..<Self.updates {
            // The last of these pages does not show the renamed product.
            let ids = try stage.takeProducts(Self.pagesPerProduct + 1)
            let writer = clients[update % clients.count]
            for id in ids {
                for client in clients {
                    _ = try await client.page(id)
                }
            }
            var product = try await writer.product(ids.upperBound - 1)
            product.name = "Renamed product \(product.id)"
            try await writer.update(product)
            for client in clients {
                for id in ids.dropLast() where try await !client.page(id).html.contains(product.name) {
                    stale += 1
                }
                if try await !client.page(ids.upperBound).isHit {
                    needlessRenders += 1
                }
            }
        }
        let reads = Self.updates * Self.pagesPerProduct * clients.count
        return CheckOutcome(
            passed: stale == 0 && needlessRenders == 0,
            detail:
                "\(Self.updates) products renamed, each shown on \(Self.pagesPerProduct) pages: \(stale) of \(reads) first reads stale, "
                + "\(needlessRenders) unrelated pages rendered again",
            figures: ["reads": Double(reads), "stalePages": Double(stale), "needlessRenders": Double(needlessRenders)]
        )
    }
}
