#if Hummingbird
public import HTTPTypes

extension Substring {
    /// The text without leading and trailing spaces and tabs, which HTTP allows around the items of a list.
    var trimmed: Substring {
        let isBlank = { (character: Character) in character == " " || character == "\t" }
        guard let last = lastIndex(where: { !isBlank($0) }) else { return "" }
        return self[...last].drop(while: isBlank)
    }

    /// An entity tag without the `W/` that marks it as weak.
    var withoutWeakPrefix: Substring { hasPrefix("W/") ? dropFirst(2) : self }
}

extension HTTPField.Name {
    /// The `Cache-Tag` header, which lists tags for ``ResponseCache/removeAll(tagged:)``. Separate up to 192 tags with commas or spaces.
    public static let cacheTag = Self("Cache-Tag")!  // The literal is a valid field name.
}

extension HTTPFields {
    /// The request headers that `Vary` lists.
    var vary: [HTTPField.Name] {
        let names = self[values: .vary].flatMap { $0.split(separator: ",") }
        return names.compactMap { HTTPField.Name(String($0.trimmed)) }
    }

    /// The tags in `Cache-Tag`, without duplicates.
    var cacheTags: [String] {
        var tags: [String] = []
        var seen: Set<String> = []
        for list in self[values: .cacheTag] {
            for part in list.split(whereSeparator: \.separatesCacheTags) {
                let tag = String(part)
                let (isNew, _) = seen.insert(tag)
                if isNew {
                    tags.append(tag)
                }
            }
        }
        return tags
    }
}

extension Character {
    var separatesCacheTags: Bool { ", \t".contains(self) }
}

#endif
