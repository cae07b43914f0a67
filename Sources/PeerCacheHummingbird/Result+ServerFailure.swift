#if Hummingbird
internal import HTTPTypes
internal import Hummingbird

extension Result<Response, any Error> {
    /// Whether the handler has failed through no fault of the request, so that a stale page may replace its result.
    var isServerFailure: Bool {
        let status =
            switch self {
            case .success(let response):
                response.status
            case .failure(let error):
                (error as? any HTTPResponseError)?.status ?? .internalServerError
            }
        return status.code >= HTTPResponse.Status.internalServerError.code
    }
}
#endif
