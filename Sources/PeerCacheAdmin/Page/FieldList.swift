/// A list of labelled values, which the peer, cache and key pages render as an HTML description list.
struct FieldList {
    private var fields: [HTML] = []

    mutating func add(_ label: String, _ value: HTML) {
        fields.append("<dt>\(label)</dt><dd>\(value)</dd>")
    }

    mutating func add(_ label: String, text: String) {
        add(label, "\(text)")
    }

    var html: HTML { "<dl>\(fields)</dl>" }
}
