internal import PeerCacheEngine

/// Sends the requests of the ``VoterMachine``s to other peers, and converts the responses to the machines' inputs.
extension VoterDriver {
    func call(_ other: PeerID, with request: VoterMachine.Request, for sizes: QuorumSizes) async -> VoterMachine.Response {
        switch request {
        case .seal(let seal):
            await sendSeal(seal, for: sizes, to: other)
        case .pull(let request):
            await pull(request, for: sizes, from: other)
        }
    }

    private func sendSeal(_ seal: Seal, for sizes: QuorumSizes, to other: PeerID) async -> VoterMachine.Response {
        let message = Message(.seal(placement: seal.placement), body: PayloadEncoder.seal(seal, sizes))
        let response = await cluster.call(other, message, timeout: Replicator.transferTimeout)
        if case .notOwner = response {
            return .placementMismatch
        }
        guard case .body(let body) = response else { return .none }

        let answer = body.withUnsafeReadableBytes { bytes in
            try? PayloadDecoder.sealAnswer(bytes, clearWatermark: replicator.clear)
        }
        guard let answer else { return .none }
        return .sealed(answer)
    }

    /// Fetches one transfer batch, and applies it to the store.
    private func pull(_ request: PullRequest, for sizes: QuorumSizes, from other: PeerID) async -> VoterMachine.Response {
        let message = Message(.pull(allowsExpired: true, quorumSizes: sizes), body: PayloadEncoder.pull(request))
        let response = await cluster.call(other, message, timeout: Replicator.requestTimeout)
        guard case .body(let body) = response else { return .none }

        let batch = body.withUnsafeReadableBytes { bytes in
            replicator.voterExchange(for: sizes).apply(bytes, request: request, quorumSizes: sizes)
        }
        guard let batch else { return .none }
        let (result, _) = await replicator.finish(batch, from: other)
        return .pulled(finishedSlotCount: result.finishedSlotCount, nextBucket: result.nextBucket, bytes: result.receivedBytes)
    }
}
