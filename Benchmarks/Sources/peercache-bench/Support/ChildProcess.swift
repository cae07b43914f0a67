import ArgumentParser
import Foundation

/// A child process that is controlled through pipes. It exits when its standard input closes, so it never outlives this process, even after
/// a crash.
final class ChildProcess {
    private let process = Process()
    private let input = Pipe()
    private let output = Pipe()

    /// - Parameter path: An absolute path, or a program name to look up in `PATH`.
    init(_ path: String, _ arguments: [String], environment: [String: String] = [:]) throws {
        process.executableURL = URL(fileURLWithPath: path.contains("/") ? path : "/usr/bin/env")
        process.arguments = path.contains("/") ? arguments : [path] + arguments
        process.environment = ProcessInfo.processInfo.environment.merging(environment) { $1 }
        process.standardInput = input
        process.standardOutput = output
        try process.run()
    }

    var isRunning: Bool { process.isRunning }
    var processIdentifier: Int32 { process.processIdentifier }

    /// Blocks until the process prints a line, and returns that line.
    func readLine() throws -> String {
        var line = Data()
        while let byte = try output.fileHandleForReading.read(upToCount: 1), !byte.isEmpty {
            if byte[byte.startIndex] == UInt8(ascii: "\n") {
                return String(decoding: line, as: UTF8.self)
            }
            line.append(byte)
        }
        throw ValidationError("a child process exited before it was ready")
    }

    /// Blocks until the process prints a line, and decodes that line as JSON.
    func readResponse<Answer: Decodable>(_ type: Answer.Type) throws -> Answer {
        try JSONDecoder().decode(type, from: Data(readLine().utf8))
    }

    /// Calls `body` on a dedicated thread for each remaining line, until the process closes its output.
    func forEachLine(_ body: @escaping @Sendable (String) -> Void) {
        let handle = output.fileHandleForReading
        Thread.detachNewThread {
            var rest = Data()
            while case let data = handle.availableData, !data.isEmpty {
                rest.append(data)
                while let end = rest.firstIndex(of: UInt8(ascii: "\n")) {
                    body(String(decoding: rest[..<end], as: UTF8.self))
                    rest = Data(rest[(end + 1)...])
                }
            }
        }
    }

    /// Blocks until the process has exited.
    func waitForExit() {
        process.waitUntilExit()
    }

    /// Sends SIGKILL and waits for the process to exit.
    func kill() {
        guard process.isRunning else { return }
        Foundation.kill(process.processIdentifier, SIGKILL)
        process.waitUntilExit()
    }

    /// Writes a line to the process's standard input.
    func send(_ line: String) throws {
        try input.fileHandleForWriting.write(contentsOf: Data((line + "\n").utf8))
    }

    /// Closes the process's standard input and waits for it to exit.
    func stop() {
        try? input.fileHandleForWriting.close()
        process.waitUntilExit()
    }

    /// Runs a program, blocks until it exits and returns its output. Returns nil if the program is missing or fails.
    static func output(of program: String, _ arguments: [String]) -> String? {
        let process = Process()
        let output = Pipe()
        process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
        process.arguments = [program] + arguments
        process.standardInput = FileHandle.nullDevice
        process.standardOutput = output
        process.standardError = FileHandle.nullDevice
        guard (try? process.run()) != nil else { return nil }
        let text = String(decoding: output.fileHandleForReading.readDataToEndOfFile(), as: UTF8.self)
        process.waitUntilExit()
        return process.terminationStatus == 0 ? text : nil
    }
}

extension ChildProcess {
    /// Starts another instance of this executable.
    static func spawnSelf(_ arguments: [String], environment: [String: String] = [:]) throws -> ChildProcess {
        try ChildProcess(Bundle.main.executablePath ?? CommandLine.arguments[0], arguments, environment: environment)
    }

    /// Makes this process exit when its standard input closes. A program that runs as a ``ChildProcess`` calls this at startup.
    static func endWithStandardInput() {
        Thread.detachNewThread {
            while let data = try? FileHandle.standardInput.read(upToCount: 4096), !data.isEmpty {}
            exit(0)
        }
    }

    /// Returns the lines that the parent sends through ``ChildProcess``. This process exits when its standard input closes.
    static func linesOfStandardInput() -> AsyncStream<String> {
        let (lines, continuation) = AsyncStream.makeStream(of: String.self)
        Thread.detachNewThread {
            while let line = Swift.readLine() {
                continuation.yield(line)
            }
            exit(0)
        }
        return lines
    }

    /// Re-executes this process under `taskset`, so that all of its threads and children run only on the given cores.
    static func pin(to cores: String) throws {
        let mark = "PEERCACHE_BENCH_PINNED"
        if ProcessInfo.processInfo.environment[mark] == cores {
            return
        }
        setenv(mark, cores, 1)
        let arguments =
            ["taskset", "-c", cores, Bundle.main.executablePath ?? CommandLine.arguments[0]] + CommandLine.arguments.dropFirst()
        var pointers: [UnsafeMutablePointer<CChar>?] = arguments.map { strdup($0) } + [nil]
        execvp("taskset", &pointers)
        throw ValidationError("--pin needs the program taskset: \(String(cString: strerror(errno)))")
    }
}
