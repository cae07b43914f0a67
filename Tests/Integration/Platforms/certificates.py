"""A certificate authority that issues what cert-manager would put into a Secret."""

from pathlib import Path

from commands import Tool

NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes")


class Authority:
    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._openssl = Tool(("env", "--chdir", str(folder), "openssl"))
        self._openssl.run("req", "-x509", "-days", "2", "-subj", "/CN=root", "-keyout", "ca.key", "-out", "ca.crt", *NEW_KEY)

    def issue(self, name: str) -> dict[str, str]:
        """Returns the contents of the Secret's files."""
        extensions = ["-addext", f"subjectAltName=DNS:{name}", "-addext", "extendedKeyUsage=serverAuth,clientAuth"]
        self._openssl.run("req", "-subj", "/CN=peercache", "-keyout", "tls.key", "-out", "tls.csr", *NEW_KEY, *extensions)
        signer = ["-CA", "ca.crt", "-CAkey", "ca.key", "-CAcreateserial"]
        self._openssl.run("x509", "-req", "-days", "1", "-in", "tls.csr", "-copy_extensions", "copy", "-out", "tls.crt", *signer)
        return {file: (self._folder / file).read_text() for file in ["ca.crt", "tls.crt", "tls.key"]}
