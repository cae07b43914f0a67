/// The bytes that would be available for entries if the memory limit were halved, unchanged or doubled.
struct ModelCapacities: Sendable {
    var half: Int
    var same: Int
    var double: Int

    subscript(_ model: Int) -> Int {
        switch model {
        case SampledKeys.Model.half:
            half
        case SampledKeys.Model.same:
            same
        default:
            double
        }
    }
}
