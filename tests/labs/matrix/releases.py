"""The programs of earlier releases, which are built from the history."""

from pathlib import Path

from matrix.checks import ROOT, run

COMMITS = {"0.1.5": "1ae31341", "0.1.6": "192c1003"}
PREVIOUS = "0.1.6"


def tree(version: str) -> Path:
    return ROOT / f"target/release-{version}"


def released(version: str = PREVIOUS, example: str = "") -> Path:
    """Returns a release's qctl, or an example of it. The first call builds it, outside a lab."""
    folder, commit = tree(version), COMMITS[version]
    program = folder / "target/debug" / (f"examples/{example}" if example else "qctl")
    if not program.exists():
        folder.mkdir(parents=True, exist_ok=True)
        run("sh", "-ec", 'git archive "$0" | tar --extract -C "$1"', commit, folder, cwd=ROOT)
        target = ["--example", example] if example else ["--bin", "qctl"]
        run("env", f"QCTL_COMMIT={commit}", "cargo", "build", "--quiet", *target, cwd=folder)
    return program
