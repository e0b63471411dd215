"""Runs Cargo, rustdoc and rustc. The generated program is only type-checked, never run."""

import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from checks import PRELUDE, Check
from surface import SUPPORTED, Json, Surface


class Workspace:
    """The libraries of a source tree, checked by `cargo COMMAND`. Results are kept in `output`."""

    def __init__(self, tree: Path, command: str, target: Path, output: Path) -> None:
        self.tree, self.output, self.program = tree, output, output / "program.rs"
        self.search_path = f"-Ldependency={target}/debug/deps"
        output.mkdir(parents=True, exist_ok=True)
        options = [f"--target-dir={target}", "--message-format=json-render-diagnostics"]
        # By package id. A library that was also compiled to code serves build scripts and macros.
        self.artifacts: dict[str, Json] = {
            message["package_id"]: message
            for message in self._cargo(command, "--workspace", "--lib", *options)
            if message["reason"] == "compiler-artifact"
            and message["filenames"][0].endswith((".rmeta", ".so"))
        }
        [metadata] = self._cargo("metadata", "--format-version=1", "--filter-platform=host-tuple")
        self.members = [one for one in metadata["packages"] if one["source"] is None]
        self.dependencies = {one["id"]: one["deps"] for one in metadata["resolve"]["nodes"]}

    def features(self) -> list[str]:
        """Every feature of the supported packages, as `package/feature`."""
        ours = (one for one in self.members if one["name"].replace("-", "_") in SUPPORTED)
        return [f"{member['name']}/{feature}" for member in ours for feature in member["features"]]

    def document(self) -> Surface:
        """Documents the supported crates, and those whose items the facade exports."""
        ours = (one for one in self.members if one["name"].partition("-")[0] in SUPPORTED)
        with ThreadPoolExecutor(os.cpu_count()) as pool:
            return Surface(list(pool.map(self._document, ours)))

    def failing(self, checks: list[Check]) -> dict[int, str]:
        """The first error of each check that does not compile, by its index."""
        files: dict[str, list[str]] = {}
        for artifact in self.artifacts.values():
            files.setdefault(artifact["target"]["name"], []).append(artifact["filenames"][0])
        # Dependencies appear in signatures. One that is present in two versions has no single name.
        externs = [f"--extern={name}={file}" for name, (file, *more) in files.items() if not more]
        write_program(self.program, checks)
        return compile_program(self.program, [self.search_path, *externs])

    def _cargo(self, *arguments: str) -> list[Json]:
        output = subprocess.check_output(["cargo", *arguments, "--quiet"], cwd=self.tree)
        return [json.loads(line) for line in output.splitlines()]

    def _document(self, package: Json) -> Path:
        """Calls rustdoc directly, because `cargo doc` would check every crate a second time."""
        artifact = self.artifacts[package["id"]]
        target, library = artifact["target"], Path(artifact["filenames"][0])
        file = self.output / library.stem / f"{target['name']}.json"
        # A library that is reused from the incremental cache keeps its time, unlike this file.
        checked = library.with_name(f"{library.stem.removeprefix('lib')}.d")
        if file.exists() and file.stat().st_mtime > checked.stat().st_mtime:
            return file
        command = ["rustdoc", target["src_path"], f"--crate-name={target['name']}"]
        command += ["--crate-type=lib", f"--edition={target['edition']}", "--cap-lints=allow"]
        command += ["-Zunstable-options", "--output-format=json", "--document-hidden-items"]
        command += [f"--out-dir={file.parent}", self.search_path]
        command += [f'--cfg=feature="{feature}"' for feature in artifact["features"]]
        for dependency in self.dependencies[package["id"]]:
            if built := self.artifacts.get(dependency["pkg"]):
                command.append(f"--extern={dependency['name']}={built['filenames'][0]}")
        # Rustdoc's JSON is unstable, and RUSTC_BOOTSTRAP unlocks it in a stable toolchain.
        variables = {"RUSTC_BOOTSTRAP": "1", "CARGO_PKG_VERSION": package["version"]}
        variables["CARGO_MANIFEST_DIR"] = str(Path(package["manifest_path"]).parent)
        subprocess.run(command, cwd=self.tree, env=os.environ | variables, check=True)
        return file


def write_program(program: Path, checks: list[Check]) -> None:
    """Writes one check on each line, so that the line of an error identifies its check."""
    lines = (f"const _: () = {{ {check.code} }}; // {check.subject}\n" for check in checks)
    program.write_text("".join(lines) + PRELUDE)


def compile_program(program: Path, libraries: list[str]) -> dict[int, str]:
    """Returns the first error of each line that has one. Lines are counted from 0."""
    options = ["--edition=2024", "--crate-type=lib", "--emit=metadata", "--cap-lints=allow"]
    options += ["--error-format=json", f"--out-dir={program.parent}"]
    ended = subprocess.run(["rustc", *options, *libraries, program], capture_output=True, text=True)
    errors: dict[int, str] = {}
    reports = [json.loads(line) for line in ended.stderr.splitlines() if line.startswith("{")]
    for report in reports:
        for span in report["spans"]:
            is_ours = span["is_primary"] and span["file_name"] == str(program)
            if report["level"] == "error" and is_ours:
                errors.setdefault(span["line_start"] - 1, " ".join(report["message"].split()))
    if ended.returncode != 0 and not errors:
        sys.exit(f"rustc failed outside the generated program:\n{ended.stderr}")
    return errors
