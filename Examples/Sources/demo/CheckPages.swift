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
        var overdue = 0
        var needlessRenders = 0
        for update in 0..<Self.updates {
            let ids = try environment.takeProducts(Self.pagesPerProduct + 1)
            let affectedPages = ids.dropLast()
            let unrelatedPage = ids.upperBound
            try await Self.cachePages(ids, on: clients, environment: environment)

            // Rename the last product of the affected pages, which all of them show.
            let writer = clients[update % clients.count]
            var product = try await writer.product(unrelatedPage - 1)
            product.name = "Renamed product \(product.id)"
            try await writer.update(product)
            let deadline = ContinuousClock.now + CheckUpdate.stalenessWhenBusyMax

            for client in clients {
                for id in affectedPages {
                    let isOverdue = ContinuousClock.now >= deadline
                    guard try await !client.page(id).html.contains(product.name) else { continue }
                    stale += 1
                    let isFresh = try await CachedPages.poll(id, through: client, deadline: deadline) { $0.html.contains(product.name) }
                    if isOverdue || !isFresh {
                        overdue += 1
                    }
                }
                let unrelated = try await client.page(unrelatedPage)
                if !unrelated.isHit {
                    needlessRenders += 1
                }
            }
        }

        let reads = Self.updates * Self.pagesPerProduct * clients.count
        return CheckOutcome(
            passed: overdue == 0,
            // If an instance is slow, its removals are queued, and the others render its pages themselves.
            speedTarget: SpeedTarget(name: "pages change at once, and others stay cached", isMet: stale == 0 && needlessRenders == 0),
            detail: """
                \(Self.updates) products renamed, each shown on \(Self.pagesPerProduct) pages: \(stale) of \(reads) first reads stale, \
                \(overdue) still stale after \(CheckUpdate.stalenessWhenBusyMax.inSeconds), \
                \(needlessRenders) unrelated pages rendered again
                """,
            figures: ["reads": Double(reads), "stalePages": Double(stale), "needlessRenders": Double(needlessRenders)]
        )
    }

    private static func cachePages(_ ids: ClosedRange<Int>, on clients: [ShopClient], environment: CheckEnvironment) async throws {
        for id in ids {
            for client in clients {
                try await CachedPages.fill(id, through: client, environment: environment)
            }
        }
    }
}
