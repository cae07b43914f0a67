"""Tests that the scripts' builds notice a change in an indirect dependency, which SwiftPM alone does not."""

import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TIMEOUT_SECONDS = 600
PART = """public struct Part {
    var first = 1

    public init() {
        let local = 1
        first = local
    }
}
"""
FILES = {
    "Package.swift": """// swift-tools-version:6.2
import PackageDescription
let package = Package(
    name: "layers",
    targets: [
        .target(name: "Inner"),
        .target(name: "Outer", dependencies: ["Inner"]),
        .executableTarget(name: "program", dependencies: ["Outer"]),
    ]
)
""",
    "Sources/Inner/Part.swift": PART,
    "Sources/Outer/Whole.swift": "internal import Inner\npublic struct Whole {\n    var part = Part()\n}\n",
    "Sources/program/main.swift": "import Outer\nprint(MemoryLayout<Whole>.size)",
}


class StaleBuildTests(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="stale builds ")
        self.addCleanup(folder.cleanup)
        self.package = Path(folder.name)
        self.options = []
        for name, text in FILES.items():
            (self.package / name).parent.mkdir(parents=True, exist_ok=True)
            (self.package / name).write_text(text)

    def build_and_run(self):
        script = 'source .ci/swiftpm; unset SWIFTPM_BUILD_DIR; swift_build --package-path "$1" "${@:2}" >&2; "$1/.build/debug/program"'
        command = ["bash", "-ec", script, "bash", self.package, *self.options]
        result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
        self.assertEqual(result.returncode, 0, result.stderr)
        return int(result.stdout)

    def change_part(self, old, new):
        file = self.package / "Sources/Inner/Part.swift"
        file.write_text(file.read_text().replace(old, new))

    def compiled_at(self):
        # The compiler leaves an object file alone if its content is the same, but always writes the `.d` files.
        folder = self.package / ".build/debug/program.build"
        return max(file.stat().st_mtime_ns for file in [folder / "main.swift.o", *folder.glob("*.d")])

    def check_new_stored_property(self):
        self.change_part("var first = 1", "var first = 1\n    var second = 2")
        self.assertEqual(self.build_and_run(), 16)

        before = self.compiled_at()
        self.build_and_run()
        self.assertEqual(self.compiled_at(), before, "a build without a change compiled the program again")

    def test_incremental_build_compiles_dependents_only_for_a_new_layout(self):
        self.assertEqual(self.build_and_run(), 8)
        before = self.compiled_at()
        self.change_part("let local = 1", "let local = 2")
        self.build_and_run()
        self.assertEqual(self.compiled_at(), before, "a change to a function's body compiled the program again")

        self.check_new_stored_property()

    def test_whole_module_build_notices_a_new_layout(self):
        self.options = ["-Xswiftc", "-whole-module-optimization", "-Xswiftc", "-num-threads", "-Xswiftc", "2"]
        self.assertEqual(self.build_and_run(), 8)
        self.check_new_stored_property()


if __name__ == "__main__":
    unittest.main()
