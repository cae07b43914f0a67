import Foundation
import PeerCache
import PeerCacheCoordination
import PeerCacheCore
import PeerCacheTestTraits
import Testing

/// Runs the samples in `docs/orm.md` that do not need Fluent.
@Suite(.simulated, .timeLimit(.minutes(2))) struct ORMSampleTests {
    struct Planet: Codable, Sendable {
        var id: UUID
        var name: String
        var starID: UUID
        var starName: String
        var moonIDs: [UUID]
    }

    @Test func changesOfRelatedRowsInvalidateThePlanet() async throws {
        let planet = Planet(id: UUID(), name: "Earth", starID: UUID(), starName: "Sun", moonIDs: [])
        let row = Lock(planet)
        @Sendable func loadPlanet(_ id: UUID) async throws -> Planet? {
            row.withLock { $0.id == id ? $0 : nil }
        }

        let process = try CacheProcess(cluster: "shop")
        let options = CacheOptions.reloadable(ttl: .minutes(5))
        let planets = process.peer.cache("planets", key: UUID.self, value: Planet.self, options: options) { id, _ in
            guard let planet = try await loadPlanet(id) else { return Loaded(nil) }
            return Loaded(planet, tags: ["star:\(planet.starID)"])
        }
        #expect(try await planets.get(UUID()) == nil)
        #expect(try await planets.get(planet.id)?.moonIDs == [])

        row.withLock { $0.moonIDs = [UUID()] }
        await planets.invalidate(planet.id)  // After you change the planet, or add, move or delete one of its moons.
        #expect(try await planets.get(planet.id)?.moonIDs.count == 1)

        row.withLock { $0.starName = "Sol" }
        #expect(try await planets.get(planet.id)?.starName == "Sun")
        await planets.invalidate(tagged: "star:\(planet.starID)")  // After you rename the star.
        #expect(try await planets.get(planet.id)?.starName == "Sol")
    }

    @Test func triggersCoverAllThreeTables() throws {
        let triggers = ChangeFeed.Triggers.postgreSQL([
            .key(table: "planets", column: "id", cache: "planets"),
            .tag(table: "stars", column: "id", prefix: "star:", cache: "planets"),
            .key(table: "moons", column: "planet_id", cache: "planets"),
        ])
        let migration = try triggers.migration().joined()
        #expect(["planets", "stars", "moons"].allSatisfy { migration.contains("\"\($0)\"") })
    }
}
