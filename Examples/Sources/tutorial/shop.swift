import Hummingbird
import PeerCache

@main
struct Shop {
    static func main() async throws {
        let port = Environment().get("PORT", as: Int.self) ?? 8080
        let process = try CacheProcess(cluster: "tutorial")

        let products = process.peer.cache("products", key: Int.self, value: Product.self, options: .reloadable(ttl: .minutes(5))) { id in
            Database.product(id)
        }

        let router = Router()
        router.get("products/:id") { _, context in
            try await products.get(context.parameters.require("id", as: Int.self))
        }
        router.put("products/:id") { request, context in
            let name = try await String(buffer: request.body.collect(upTo: 1000))
            let product = try Product(id: context.parameters.require("id", as: Int.self), name: name)
            try Database.save(product)
            await products.invalidate(product.id)
            return product
        }

        let app = Application(router: router, configuration: .init(address: .hostname(port: port)), services: process.services)
        try await app.runService()
    }
}
