internal import PeerCacheCore
internal import PeerCacheProtocol

extension AdminPage {
    /// Renders the lookup form, followed by the result of the submitted lookup if there is one.
    func key(_ input: KeyLookupForm, caches names: [String], _ lookup: Result<KeyReport, KeyLookupError>?) -> HTML {
        let options = names.map { "<option\($0 == input.cache ? " selected" : HTML.none)>\($0)</option>" as HTML }
        let forms = KeyLookupForm.Format.allCases.map {
            "<option\($0 == input.format ? " selected" : HTML.none)>\($0.rawValue)</option>" as HTML
        }
        let result: HTML =
            switch lookup {
            case nil:
                .none
            case .success(let report):
                explanation(report, input)
            case .failure(let error):
                .finding(.wrong("Lookup failed", "", remedy: error.message))
            }
        return """
            <section><h2>Find a key <small>shows its owner and age, but not its value; no loader runs</small></h2>
            <form method="post" action="/key"><label>Cache<select name="cache" required>\(options)</select></label>
            <label>Key type<select name="form">\(forms)</select></label>
            <label>Key<input name="key" value="\(input.key)" required autofocus autocomplete="off" spellcheck="false" maxlength="1024"></label>
            <button>Find</button></form></section>\(result)
            """
    }

    private func explanation(_ report: KeyReport, _ input: KeyLookupForm) -> HTML {
        func peer(_ id: String) -> HTML {
            let title = status.members.first { $0.id == id }?.title ?? id
            return "<a href=\"/peers/\(id)\">\(HTML.name(title))</a>\(id == status.me ? " (this peer)" : HTML.none)"
        }
        func joined(_ ids: some Sequence<String>) -> HTML {
            ids.enumerated().reduce(HTML.none) { $0 + ($1.offset == 0 ? .none : ", ") + peer($1.element) }
        }
        let responderNote: HTML =
            report.answeredBy == report.owner
            ? .none : report.answeredBy.map { "; the owner is not responding, so \(peer($0)) answered" } ?? "; no replica responded"
        var fields: [(String, HTML)] = [
            ("Value", report.isStored ? "cached\(responderNote)" : "not cached\(responderNote)"),
            ("Owner", report.owner.map(peer) ?? "none, because no peer owns any slots"),
            ("Other replicas", report.replicas.count > 1 ? joined(report.replicas.dropFirst()) : "none"),
        ]
        if let event = report.lastEvent {
            fields.append((report.isStored ? "Written" : "Miss reason", displayText(event, peer)))
        }
        if let reason = report.dropReason {
            fields.append(("Drop reason", "<code>\(reason)</code>"))
        }
        if report.isStored {
            fields.append(
                ("Expires", "\(report.ttlLeftMilliseconds.map { "in " + NumberFormat.span(seconds: Int($0 / 1000)) } ?? "never")")
            )
            fields.append(("Stamp", "<code>\(report.stamp ?? "")</code>"))
        }
        fields.append(("Near-cache entry", report.hasNearCopy ? "in this process" : "none in this process"))
        if let last = report.lastRead {
            fields.append(("Last read here", "\(last.displayText)"))
        }
        fields.append(("Slot", "\(report.slot) of \(Slot.count)"))
        return """
            <section><h2><code>\(HTML.name(input.key.isEmpty ? "The key" : input.key))</code> <small>in \(HTML.name(input.cache))</small></h2>
            <dl>\(fields.map { "<dt>\($0.0)</dt><dd>\($0.1)</dd>" as HTML })</dl></section>
            """
    }

    private func displayText(_ event: KeyReport.Event, _ peer: (String) -> HTML) -> HTML {
        let reason: HTML =
            switch event.loss {
            case nil:
                .none
            case .neverHeld?:
                "the owner has no record of it"
            case .expired?:
                "it expired"
            case .evicted?:
                "it was evicted because memory was full"
            case .removed?:
                "it was removed"
            case .removedByTag?:
                "it was removed by tag"
            case .undecodable?:
                "it could not be decoded"
            case .ownerLost?:
                "all of its replicas died"
            }
        let age: HTML =
            event.millisecondsAgo.map {
                "\(event.loss == nil ? "" : ", ")\(NumberFormat.duration(nanoseconds: Double(max(0, $0)) * 1_000_000)) ago"
            } ?? .none
        return reason + age + (event.peer.map { " via \(peer($0))" } ?? .none)
    }
}

extension ValueSource {
    fileprivate var displayText: String {
        switch self {
        case .near:
            "served from the near cache"
        case .own:
            "served from the local store"
        case .peer:
            "served by the owner"
        case .fallback:
            "served by another replica because the owner did not respond"
        case .loaded:
            "served by the loader"
        case .absent:
            "no value was found"
        }
    }
}
