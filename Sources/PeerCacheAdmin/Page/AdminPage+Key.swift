internal import PeerCacheCore
internal import PeerCacheProtocol

/// The page on which an operator looks up a key.
extension AdminPage {
    /// Renders the lookup form, followed by the result of the submitted lookup if there is one.
    func key(_ input: KeyLookupForm, caches names: [String], _ lookup: Result<KeyReport, KeyLookupError>?) -> HTML {
        let cacheOptions = options(names, selected: input.cache)
        let formatOptions = options(KeyLookupForm.Format.allCases.map(\.rawValue), selected: input.format.rawValue)
        let result: HTML =
            switch lookup {
            case nil:
                .none
            case .success(let report):
                explanation(of: report, for: input)
            case .failure(let error):
                .finding(.wrong(title: "Lookup failed", detail: "", remedy: error.message))
            }
        return """
            <section><h2>Find a key <small>shows its owner and age, but not its value; no loader runs</small></h2>
            <form method="post" action="/key"><label>Cache<select name="cache" required>\(cacheOptions)</select></label>
            <label>Key type<select name="form">\(formatOptions)</select></label>
            <label>Key<input name="key" value="\(input.key)" required autofocus autocomplete="off" spellcheck="false" \
            maxlength="1024"></label>
            <button>Find</button></form></section>\(result)
            """
    }

    private func options(_ names: [String], selected: String) -> [HTML] {
        names.map { name in "<option\(HTML.attribute("selected", if: name == selected))>\(name)</option>" }
    }

    private func explanation(of report: KeyReport, for input: KeyLookupForm) -> HTML {
        var fields = FieldList()
        fields.add("Value", report.presence + responderNote(for: report))
        fields.add("Owner", report.owner.map(link(toPeer:)) ?? "none, because no peer owns any slots")

        let otherReplicas = report.replicas.dropFirst().map(link(toPeer:))
        fields.add("Other replicas", otherReplicas.isEmpty ? "none" : .joined(otherReplicas, separator: ", "))
        if let event = report.lastEvent {
            fields.add(report.hasEntry ? "Written" : "Miss reason", description(of: event))
        }
        if let reason = report.dropReason {
            fields.add("Drop reason", "<code>\(reason)</code>")
        }
        if report.hasEntry {
            fields.add("Expires", text: report.expiryText)
            fields.add("Stamp", "<code>\(report.stamp ?? "")</code>")
        }
        fields.add("Near-cache entry", report.hasNearCopy ? "in this process" : "none in this process")
        if let source = report.lastRead {
            fields.add("Last read that missed the near cache", text: source.displayText)
        }
        fields.add("Slot", "\(report.slot) of \(Slot.count)")

        // The router clears the key if it is secret.
        let title = input.key.isEmpty ? "The key" : input.key
        return """
            <section><h2><code>\(HTML.name(title))</code> <small>in \(HTML.name(input.cache))</small></h2>
            \(fields.html)</section>
            """
    }

    /// Says which peer answered the lookup, unless it was the owner.
    private func responderNote(for report: KeyReport) -> HTML {
        if report.answeredBy == report.owner {
            return .none
        }
        guard let responder = report.answeredBy else {
            return "; no replica responded"
        }
        return "; the owner is not responding, so \(link(toPeer: responder)) answered"
    }

    private func description(of event: KeyReport.Event) -> HTML {
        var parts: [HTML] = []
        if let loss = event.loss {
            parts.append("\(loss.displayText)")
        }
        if let age = event.ageText {
            parts.append("\(age)")
        }
        let description = HTML.joined(parts, separator: ", ")
        guard let peer = event.peer else { return description }
        return "\(description) via \(link(toPeer: peer))"
    }

    private func link(toPeer id: String) -> HTML {
        let member = status.members.first { $0.id == id }
        let link = HTML.peerLink(id: id, title: member?.title ?? id)
        return id == status.me ? "\(link) (this peer)" : link
    }
}

extension KeyReport {
    /// Whether a value or a nil is cached.
    fileprivate var hasEntry: Bool { isStored || stamp != nil }

    fileprivate var presence: HTML {
        if isStored {
            return "cached"
        }
        return hasEntry ? "nil is cached, because the loader found no value" : "not cached"
    }

    fileprivate var expiryText: String {
        guard let ttlLeft else { return "never" }
        return "in \(NumberFormat.span(ttlLeft))"
    }
}

extension KeyReport.Event {
    /// Only an event with a stamp has an exact time. For any other, the store estimates when it noticed the loss, which can be as late
    /// as this lookup.
    fileprivate var ageText: String? {
        guard let age else { return nil }
        let hasStamp = loss == nil || (loss == .removed && peer != nil)
        if hasStamp {
            let shownAge = max(TimeSpan.zero, age.roundedDownToMilliseconds)
            return "\(NumberFormat.duration(MeasuredTime(shownAge))) ago"
        }
        guard age >= .seconds(1) else { return nil }
        return "about \(NumberFormat.span(age.duration)) ago or earlier"
    }
}

extension WireMiss {
    fileprivate var displayText: String {
        switch self {
        case .neverHeld:
            "the owner has no record of it"
        case .expired:
            "it expired"
        case .evicted:
            "it was evicted because memory was full"
        case .removed:
            "it was removed"
        case .removedByTag:
            "it was removed by tag"
        case .undecodable:
            "it could not be decoded"
        case .ownerLost:
            "all of its replicas died"
        }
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
