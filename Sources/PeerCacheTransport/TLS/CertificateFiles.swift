/// The settings of `.mutualTLS`: the paths of the PEM files, and the names that are accepted in peer certificates.
package struct CertificateFiles: Sendable {
    package var certificate: String
    package var key: String
    package var roots: String
    package var names: [String]

    package init(certificate: String, key: String, roots: String, names: [String]) {
        self.certificate = certificate
        self.key = key
        self.roots = roots
        self.names = names
    }
}
