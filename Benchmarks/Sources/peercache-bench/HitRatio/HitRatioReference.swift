/// The target hit ratios, in percent. Each target is the best result that one of three prototypes achieved. The prototypes were LRU,
/// S3-FIFO, and W-TinyLFU with three LRU lists.
enum HitRatioReference {
    static let rows: [(trace: String, cells: [(capacity: Int, best: Double)])] = [
        ("oltp", [(250, 24.59), (500, 32.65), (1000, 40.81), (2000, 46.97), (5000, 55.86)]),
        ("glimpse", [(500, 33.25), (1000, 50.36), (1500, 53.57)]),
        ("loop", [(512, 49.55), (768, 64.39)]),
        ("sprite", [(100, 30.58), (400, 71.61), (1000, 90.64)]),
        ("zigzag", [(500, 23.99), (1000, 48.03)]),
        ("multi3", [(1000, 51.13), (3000, 68.18)]),
        ("scarab-recs", [(10_000, 53.43), (40_000, 67.41)]),
        ("corda-vault", [(512, 33.33), (4096, 33.33)]),
        ("web12", [(300, 53.36), (1200, 70.88)]),
        ("orm-busy", [(1000, 78.78), (5000, 86.64)]),
        ("cdn-sizes", [(4_000_000, 30.45), (64_000_000, 40.67)]),
        ("cloudphysics-sizes", [(100_000_000, 19.54), (500_000_000, 32.52)]),
    ]
}
