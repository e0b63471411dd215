"""Runs Cargo and rustc. The generated program is only type-checked, never linked or run."""

import json
import subprocess
import sys
from pathlib import Path

from checks import PRELUDE, Check


def build(
    tree: Path, arguments: list[str], packages: list[str], environment: dict[str, str] | None = None
) -> list[str]:
    """Checks these packages, and returns the options with which rustc finds them."""
    command = ["cargo", *arguments, "--quiet", "--message-format=json-render-diagnostics"]
    output = subprocess.check_output(command, cwd=tree, env=environment, text=True)
    libraries: dict[str, list[Path]] = {}
    for message in map(json.loads, output.splitlines()):
        if message["reason"] == "compiler-artifact" and message["target"]["kind"] == ["lib"]:
            file = Path(message["filenames"][0])
            # A library that was also compiled to code serves build scripts and macros.
            if file.suffix == ".rmeta":
                libraries.setdefault(message["target"]["name"], []).append(file)
    folder = libraries[packages[0].replace("-", "_")][0].parent
    # Dependencies appear in signatures. One that is present in two versions has no single name.
    unique = {name: files[0] for name, files in libraries.items() if len(files) == 1}
    return [f"-Ldependency={folder}", *(f"--extern={name}={file}" for name, file in unique.items())]


def features(tree: Path, packages: list[str]) -> list[str]:
    """Every feature of these packages, as `package/feature`."""
    command = ["cargo", "metadata", "--no-deps", "--format-version=1"]
    members = json.loads(subprocess.check_output(command, cwd=tree))["packages"]
    ours = (member for member in members if member["name"] in packages)
    return [f"{member['name']}/{feature}" for member in ours for feature in member["features"]]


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
