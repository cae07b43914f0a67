extension Response {
    init(loadError error: any Error) {
        switch error.coded?.kind {
        case .overloaded:
            self = .rejected(.overloaded)
        case .loadTimedOut:
            self = .timedOut(error.coded?.message ?? "")
        case .shuttingDown:
            self = .rejected(.shuttingDown)
        default:
            self = .loadFailed("\(error)")
        }
    }
}
