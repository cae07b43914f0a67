internal import Logging
internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheMembership

/// The error that is logged when discovery does not return in time.
private struct DiscoveryTimeout: Error, CustomStringConvertible {
    let limit: Duration
    var description: String { "discovery timed out after \(limit)" }
}

/// Runs the application's discovery code whenever the membership protocol asks for addresses.
extension PeerTransport {
    /// An unanswered query blocks one of the resolver's threads, so repeating it at once would starve the ordinary lookups.
    private static let pauseAfterUncachedFailure = TimeSpan.seconds(10)
    /// A leaving peer has one uncached query, because its response is then cached too. It saves that query until the platform has had time to
    /// create a successor, and still makes it before a last holder gives up.
    private static let successorListingTime = TimeSpan.seconds(2)

    /// Runs the background work until it is cancelled: discovery when requested, certificate reloading and file descriptor monitoring.
    package func run() async {
        async let renewals: Void? = configuration.tls?.reloadPeriodically()
        async let descriptors: Void = monitorDescriptors()
        await runDiscovery()
        _ = await (renewals, descriptors)
    }

    private func runDiscovery() async {
        guard let discovery = configuration.discovery else { return }
        var hasFailed = false
        var uncachedPauseEnd = MonotonicTime.distantPast
        var caller = UncachedLookup.Caller.newPeer
        for await _ in discoveryRequests {
            if caller == .newPeer, let view, view.member(view.me)?.status == .leaving {
                caller = .leavingPeer
                uncachedPauseEnd = ClusterClock.monotonicNow + Self.successorListingTime
            }
            do {
                let found = try await discover(using: discovery).filter(isListable)
                hasFailed = false
                await confirmAddress(discovered: found)
                let uncached = await discoverUncachedIfNeeded(for: caller, pausedUntil: &uncachedPauseEnd)
                membership?.handle(.discovered(found + uncached, failed: false))
            } catch {
                if Task.isCancelled {
                    return
                }
                // "No such name" is cached too, if a lookup comes between the removal of the old instances and the listing of a new one.
                if (error as? AddressResolutionError)?.isNameUnknown == true {
                    let uncached = await discoverUncachedIfNeeded(for: caller, pausedUntil: &uncachedPauseEnd)
                    if !uncached.isEmpty {
                        membership?.handle(.discovered(uncached, failed: false))
                        continue
                    }
                }
                // If discovery fails repeatedly, log only the first failure as a warning.
                await handleDiscoveryFailure(error, logLevel: hasFailed ? .debug : .warning)
                hasFailed = true
            }
        }
    }

    /// Returns further addresses if the ordinary result may be stale. Errors are ignored, because most name servers have no such records.
    private func discoverUncachedIfNeeded(
        for caller: UncachedLookup.Caller,
        pausedUntil pauseEnd: inout MonotonicTime
    ) async -> [PeerAddress] {
        guard ClusterClock.monotonicNow >= pauseEnd else { return [] }
        guard let source = configuration.uncachedDiscovery, membership?.needsUncachedDiscovery == true else { return [] }
        let found: [PeerAddress]
        do {
            found = try await source(caller)
        } catch {
            let resolutionError = error as? AddressResolutionError
            found = resolutionError?.found ?? []
            if resolutionError?.isNameUnknown != true {
                pauseEnd = ClusterClock.monotonicNow + Self.pauseAfterUncachedFailure
            }
        }
        // Each address can have its own age. This peer's address must therefore not count as proof that the result is recent.
        let devices = (try? System.enumerateDevices()) ?? []
        let ownHosts = devices.compactMap { $0.address?.ipAddress }
        return found.filter { !ownHosts.contains($0.host) && $0.host != configuration.advertisedHost }
    }

    /// Logs the failure, and passes on the addresses that were found despite it.
    private func handleDiscoveryFailure(_ error: any Error, logLevel: Logger.Level) async {
        let resolutionError = error as? AddressResolutionError
        let found = resolutionError?.found ?? []
        let message: Logger.Message =
            if error is DiscoveryTimeout {
                "`discovery` timed out"
            } else if found.isEmpty {
                "`discovery` found no addresses"
            } else {
                "`discovery` did not find all addresses"
            }
        configuration.logger.log(level: logLevel, message, metadata: [LogKey.error.rawValue: "\(error)"])

        await confirmAddress(discovered: found)
        if let resolutionError, resolutionError.isNameUnknown {
            membership?.handle(.nameUnknown)
        } else {
            membership?.handle(.discovered(found, failed: true))
        }
    }

    /// Runs discovery with a timeout. On a timeout, it cancels the application's discovery code but does not wait for it to finish, because
    /// that code may ignore cancellation.
    private func discover(using discovery: @escaping DiscoverySource) async throws -> [PeerAddress] {
        let limit = configuration.discoveryTimeout
        let (results, continuation) = AsyncStream<Result<[PeerAddress], any Error>>.makeStream(bufferingPolicy: .bufferingOldest(1))
        // A group can depend on its lookups, so a blocked thread pool must not delay them.
        let work = Task(executorPreference: LibraryExecutor.current) {
            do {
                let found = try await discovery()
                continuation.yield(.success(found))
            } catch {
                continuation.yield(.failure(error))
            }
        }
        let timer = Task(executorPreference: LibraryExecutor.current) {
            try? await ClusterClock.sleep(for: limit)
            continuation.finish()
        }
        defer {
            work.cancel()
            timer.cancel()
        }
        // The stream also ends without a result if this task is cancelled.
        for await result in results {
            return try result.get()
        }
        try Task.checkCancellation()
        throw DiscoveryTimeout(limit: limit)
    }

    /// Runs discovery once before the peer joins. Returns the addresses that were found, even if some lookups failed.
    func initialSeeds() async -> [PeerAddress] {
        guard let discovery = configuration.discovery else { return [] }
        do {
            return try await discover(using: discovery)
        } catch let error as AddressResolutionError {
            return error.found
        } catch {
            return []
        }
    }
}
