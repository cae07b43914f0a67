import ShopAPI

/// Generates the shop's sample products. The same seed produces the same products on every machine.
struct ProductGenerator {
    private var state: UInt64

    init(seed: UInt64) {
        state = seed
    }

    /// SplitMix64 (Steele, Lea, Flood: "Fast Splittable Pseudorandom Number Generators", 2014).
    private mutating func next() -> UInt64 {
        state &+= 0x9E37_79B9_7F4A_7C15
        var mixed = state
        mixed = (mixed ^ (mixed >> 30)) &* 0xBF58_476D_1CE4_E5B9
        mixed = (mixed ^ (mixed >> 27)) &* 0x94D0_49BB_1331_11EB
        return mixed ^ (mixed >> 31)
    }

    private mutating func number(below bound: Int) -> Int {
        Int(next() % UInt64(bound))  // Modulo bias does not matter for sample data.
    }

    private mutating func number(in range: ClosedRange<Int>) -> Int {
        range.lowerBound + number(below: range.count)
    }

    private mutating func word(_ words: [String]) -> String {
        words[number(below: words.count)]
    }

    /// Generates the product with the given ID. Request IDs in ascending order from 1, because each call advances the generator.
    mutating func product(id: Int) -> Product {
        let thing = word(Self.things)
        let material = word(Self.materials)
        let lowercaseThing = thing.lowercased()
        let name = "\(word(Self.qualities)) \(material) \(lowercaseThing) \(id)"
        let sentenceCount = number(in: 2...5)
        let sentences = (0..<sentenceCount).map { _ in sentence(about: lowercaseThing) }
        return Product(
            id: id,
            name: name,
            category: word(Self.categories),
            description: sentences.joined(separator: " "),
            priceCents: 99 + 10 * number(below: 50_000),
            stock: number(below: 500)
        )
    }

    private mutating func sentence(about thing: String) -> String {
        let quality = word(Self.lowercaseQualities)
        let material = word(Self.lowercaseMaterials)
        let use = word(Self.uses)
        return "The \(thing) is \(quality), made of \(material) and suited for \(use)."
    }

    private static let qualities = [
        "Light", "Sturdy", "Quiet", "Compact", "Folding", "Plain", "Bright", "Warm", "Portable", "Classic", "Small", "Large",
    ]
    private static let materials = [
        "Oak", "Steel", "Linen", "Cork", "Copper", "Wool", "Glass", "Bamboo", "Leather", "Slate", "Cotton", "Walnut",
    ]
    private static let lowercaseQualities = qualities.map { $0.lowercased() }
    private static let lowercaseMaterials = materials.map { $0.lowercased() }
    private static let things = [
        "Lamp", "Chair", "Desk", "Kettle", "Shelf", "Blanket", "Clock", "Basket", "Mirror", "Bench", "Teapot", "Notebook", "Jacket",
    ]
    private static let categories = ["Kitchen", "Office", "Garden", "Living room", "Bedroom", "Travel", "Workshop"]
    private static let uses = ["small rooms", "long journeys", "daily use", "rainy days", "the workshop", "a large family", "the balcony"]
}
