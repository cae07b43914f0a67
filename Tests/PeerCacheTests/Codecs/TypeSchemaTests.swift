import Foundation
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

@testable import PeerCache

/// Tests how the properties of a value type are found, from the type and from a value.
@Suite(.parallel) struct TypeSchemaTests {
    private struct Rule {
        var name = ""
    }

    private struct RenamedRule {
        var name = ""
    }

    private struct LimitedRule {
        var name = ""
        var limit: Int?
    }

    private enum Choice<Payload> {
        case empty
        case filled(Payload)
    }

    private class Base<Payload> {
        var payload: Payload?
        weak var parent: Base?
    }

    private final class Node<Payload>: Base<Payload> {
        lazy var title = ""
    }

    private func digests<Payload>(around _: Payload.Type) -> [UInt64] {
        let types: [Any.Type] = [Payload.self, Payload?.self, [[Payload]].self, [String: Payload].self, Node<Payload>.self]
        return types.map { TypeSchema.of($0).digest }
    }

    @Test func digestCoversPropertiesAtAnyDepthButNotTypeNames() {
        #expect(zip(digests(around: Rule.self), digests(around: LimitedRule.self)).allSatisfy { $0 != $1 })
        #expect(digests(around: Rule.self) == digests(around: RenamedRule.self))
        #expect(TypeSchema.of([String: [Date]].self).digest == 0)
    }

    /// A difference would make a peer that examines values look like another release.
    @Test func typeAndValueHaveTheSameDefinitions() {
        let node = Node<[String: Rule]>()
        node.payload = ["shop": Rule()]
        node.parent = node
        let fromType = TypeSchema.of(Node<[String: Rule]>.self).definitions
        #expect(fromType.count == 3)
        #expect(Set(fromType) == Set(ValueSchema.definitions(in: node)))
    }

    @Test func valueRevealsThePayloadOfAnEnum() {
        let choices: [Choice<Rule>] = [.empty, .filled(Rule())]
        #expect(ValueSchema.definitions(in: choices) == TypeSchema.of(Rule.self).definitions)
    }

    @Test func searchEndsAtTypesWithoutPropertiesAndInEndlessGenerics() {
        struct Mixed {
            let any: Any
            let error: any Error
            let function: () -> Void
            let type: Int.Type
            let choice: Choice<Rule>
        }
        #expect(TypeSchema.of(Mixed.self).definitions.count == 1)
        #expect(TypeSchema.of(Endless<Int>.self).digest != 0)
    }

    private final class Endless<Element> {
        var next: Endless<[Element]>?
    }
}
