#if Hummingbird
internal import HTTPTypes

/// The request headers that affect caching. ``RequestDirectives`` ignores all others.
enum RelevantHeader {
    case range
    case cookie
    case ifMatch
    case forwarded
    case authorization
    case cacheControl
    case ifNoneMatch
    case contentLength
    case ifModifiedSince
    case transferEncoding
    case forwardedProto
    case ifUnmodifiedSince

    init?(_ fieldName: HTTPField.Name) {
        let name = fieldName.canonicalName
        // This runs for every header of every request. Switch on the name's length first, which rules out most names cheaply.
        switch name.utf8.count {
        case 5 where name == "range":
            self = .range
        case 6 where name == "cookie":
            self = .cookie
        case 8 where name == "if-match":
            self = .ifMatch
        case 9 where name == "forwarded":
            self = .forwarded
        case 13 where name == "authorization":
            self = .authorization
        case 13 where name == "cache-control":
            self = .cacheControl
        case 13 where name == "if-none-match":
            self = .ifNoneMatch
        case 14 where name == "content-length":
            self = .contentLength
        case 17 where name == "if-modified-since":
            self = .ifModifiedSince
        case 17 where name == "transfer-encoding":
            self = .transferEncoding
        case 17 where name == "x-forwarded-proto":
            self = .forwardedProto
        case 19 where name == "if-unmodified-since":
            self = .ifUnmodifiedSince
        default:
            return nil
        }
    }
}
#endif
