import ShopAPI

/// Check (i) renames products. The cached pages that show them must change on all instances, although the pages have no tags.
struct CheckPages: Check {
    let letter = "i"
    let name = "an update removes the pages that show the product"
    private static let updates = 10
    /// A product appears on its own page, and as a related product on the three pages before it.
    static let pagesPerProduct = 4

    func run(_ environment: CheckEnvironment) async throws -> CheckOutcome {
        let clients = environment.shops.all.map { ShopClient($0) }
        var stale = 0
        var needlessRenders = 0
        for update in 0..<Self.updates {
            let ids = try environment.takeProducts(Self.pagesPerProduct + 1)
            let affectedPages = ids.dropLast()
            let unrelatedPage = ids.upperBound
            try await Self.cachePages(ids, on: clients)

            // Rename the last product of the affected pages, which all of them show.
            let writer = clients[update % clients.count]
            var product = try await writer.product(unrelatedPage - 1)
            product.name = "Renamed product \(product.id)"
            try await writer.update(product)

            for client in clients {
                let pages = try await affectedPages.asyncMap { try await client.page($0) }
                stale += pages.count { !$0.html.contains(product.name) }
                let unrelated = try await client.page(unrelatedPage)
                if !unrelated.isHit {
                    needlessRenders += 1
                }
            }
        }

        let reads = Self.updates * Self.pagesPerProduct * clients.count
        return CheckOutcome(
            passed: stale == 0 && needlessRenders == 0,
            detail: """
                \(Self.updates) products renamed, each shown on \(Self.pagesPerProduct) pages: \(stale) of \(reads) first reads stale, \
                \(needlessRenders) unrelated pages rendered again
                """,
            figures: ["reads": Double(reads), "stalePages": Double(stale), "needlessRenders": Double(needlessRenders)]
        )
    }

    private static func cachePages(_ ids: ClosedRange<Int>, on clients: [ShopClient]) async throws {
        for id in ids {
            for client in clients {
                _ = try await client.page(id)
            }
        }
    }
}
