/// An error that prevents the shop from starting. Its description names the option to change. The shop prints it and exits with status 1.
struct StartupError: Error, CustomStringConvertible {
    let description: String
}
