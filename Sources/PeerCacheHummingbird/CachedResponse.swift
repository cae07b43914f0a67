#if Hummingbird
internal import HTTPTypes
internal import Hummingbird

/// The entry that a ``ResponseCache`` stores for a URL.
enum CachedResponse: Sendable {
    case page(Page)
    /// The URL has several variants, each stored under its own key.
    case varies(Variants)
    /// The last response was private, was an error, or was slow. Requests go straight to the handler instead of waiting for each other.
    case uncacheable
    /// Like ``uncacheable``, but stored because the last body turned out to be too large.
    case tooLarge
}

/// Lists the request headers that a URL's responses vary by, as given in `Vary`. Responses also always vary by the request's scheme.
struct Variants: Sendable {
    /// A random ID that is part of each variant's key. Removing the `Variants` entry loses the ID, which makes all variants unreachable.
    var id = UInt64.random(in: .min ... .max)
    var headerNames: [HTTPField.Name]

    /// Returns the key of the variant for a request, or nil if the key is too long.
    func key(_ urlKey: String, _ request: Request, _ directives: RequestDirectives) -> String? {
        var key = "\(urlKey)\n\(String(id, radix: 36)) \(directives.scheme)"
        for name in headerNames {
            key += "\n"
            // Distinguish an empty header from a missing one.
            if let value = request.headers[name] {
                key += "=\(value)"
            }
        }
        return key.utf8.count <= ResponseCache.keyBytesMax ? key : nil
    }
}
#endif
