"""Reads the commands of the toolkit's pages, and compares what they print with their samples."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[3]
CRATES = ["scsi", "qlog", "quorum"]
SOURCES = [
    "scsi/src",
    "scsi/examples",
    "qlog/src",
    "qlog/examples",
    "quorum/src",
    "quorum/arbiter/src",
]

MOUNTING = (
    "qctl arbitrate /dev/mapper/data --cluster alpha --node 1 --mount /dev/mapper/data:/srv/q"
)
SERVING = "qctl arbitrate /dev/mapper/data --cluster alpha --node 1 --again"
ELECTING = "qctl elect --create-log 'emu:/tmp/election?nexus="
ADDRESS_TESTS = "cli/tests/arbitrate/address.rs"
LOG_IN_A_FILE = "tests/lab/cases/mounts/a_log_in_a_file_serves_on_ext4_and_ntfs"

# The commands that need more than this lab has: the page, their beginning, and what runs them. That
# is a file, or a step of `.ci/long`. Those do not read the pages, so they may differ in details.
ELSEWHERE = [
    ("arbitrate.md", 'unit="qctl-run@', "tests/labs/arbitrate-units-lab"),
    ("arbitrate.md", 'systemctl edit "$unit"', "tests/labs/arbitrate-units-lab"),
    ("arbitrate.md", 'systemctl enable --now --no-block "$unit"', "tests/labs/arbitrate-units-lab"),
    ("arbitrate.md", "qctl arbitrate --clean-up DISK", ADDRESS_TESTS),
    ("arbitrate.md", SERVING, ADDRESS_TESTS),
    ("arbitrate.md", "systemctl disable --now nginx", "tests/labs/nginx-lab"),
    ("arbitrate.md", "mkfs.ext4 /dev/mapper/data", "tests/labs/nginx-lab"),
    ("arbitrate.md", MOUNTING.replace("/srv/q", "/var/www/html"), "tests/labs/nginx-lab"),
    ("arbitrate.md", f"{MOUNTING} -- qctl log create", LOG_IN_A_FILE),
    ("arbitrate.md", f"{MOUNTING} --log", LOG_IN_A_FILE),
    ("elect.md", f"{ELECTING}a", "cli/tests/elect/examples.rs"),
    ("elect.md", f"{ELECTING}b", "cli/tests/elect/examples.rs"),
    ("elect.md", "qctl disk hand-over", "cli/tests/elect/leading.rs"),
    ("pacemaker.md", "pcs stonith create disks fence_qctl", "tests/labs/pacemaker-lab"),
    ("pacemaker.md", "pcs resource create quorum ocf:qctl:QuorumDisk", "tests/labs/pacemaker-lab"),
    ("pacemaker.md", "pcs constraint colocation add db with quorum", "tests/labs/pacemaker-lab"),
    ("pacemaker.md", "pcs constraint order quorum then db", "tests/labs/pacemaker-lab"),
    ("install.md", "cargo install --path cli --no-default-features", "step toolkit-install"),
    ("install.md", "cli/dist/debian-package --toolkit", "step release-toolkit"),
    ("install.md", "cli/dist/rpm-package --toolkit", "step release-toolkit"),
    ("install.md", "apt install ./target/debian/qctl-toolkit_", "step release-toolkit"),
    ("performance.md", "cargo build --release -p qctl -p benches --bins", "benches/figures"),
    ("performance.md", "mkdir -p target/release-0.1.6 && git archive", "benches/figures"),
    ("performance.md", "(cd target/release-0.1.6 && cargo build", "benches/figures"),
    ("performance.md", "benches/figures run", "benches/figures"),
]

# The commands that nothing runs, and why.
NOT_RUN = [
    ("install.md", "dnf install ./target/rpm/qctl-toolkit-", "the labs' hosts are Debian"),
    (
        "measuring.md",
        "qctl bench cluster /dev/sdb /dev/sdc /dev/sdd",
        "the page calls it experimental",
    ),
    (
        "performance.md",
        "cargo run -p benches --profile bench --features peers",
        "a measurement by hand",
    ),
    (
        "performance.md",
        "cargo run -p benches --profile bench --bin groups -- --qctl target/release/qctl "
        "--groups 8000 --bursts",
        "a measurement by hand",
    ),
]

# In running text, a complete command differs from a command's mere name by its disk or its example.
INLINE = re.compile(r"`((?:qctl|fence_qctl) [^`]*(?:\bDISKS?\b|/dev/|demo )[^`]*|cargo run [^`]*)`")
BLOCK = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
MASKS = [
    (r"\b0x[0-9a-f]{16}\b", "KEY"),
    (r"\bg\d+-[0-9a-f]{8}\b", "TOKEN"),
    (r"\biqn\.\S+", "INITIATOR"),
    (r"^(emu|iscsi):.*wwid.*", "DISK"),
    (r"(?<![\w.-])\d+(\.\d+)?( ?m?s)?\b|(?<=T)[\d:.]+Z|(?<=\d)-\d+", "N"),
    (r"[ \t]+", " "),
]


class Failure(Exception):
    """A procedure does not work as its page says."""


class Command(NamedTuple):
    section: str
    text: str
    # The output that the page shows for it, in which a line `...` stands for any lines.
    sample: str = ""

    def __str__(self) -> str:
        return f"{self.section}: {self.text}"

    def adding(self, options: str) -> "Variant":
        """The command with options that the page's text asks the reader to add."""
        head, dashes, command = self.text.partition(" -- ")
        return Variant(self, f"{head} {options}{dashes}{command}")

    def replacing(self, old: str, new: str) -> "Variant":
        """The command with a change that the page's text describes."""
        if old not in self.text:
            raise Failure(f"no `{old}` in {self}")
        return Variant(self, self.text.replace(old, new))


class Variant(NamedTuple):
    of: Command
    text: str


def documents() -> Iterator[tuple[str, str, bool]]:
    """Yields the name and the Markdown of each document, and whether rustdoc tests its Rust."""
    for page in sorted(ROOT.glob("docs/toolkit/*.md")):
        yield page.name, page.read_text(), False
    for crate in CRATES:
        is_tested = 'include_str!("../README.md")' in (ROOT / crate / "src/lib.rs").read_text()
        yield f"{crate}/README.md", (ROOT / crate / "README.md").read_text(), is_tested
    files = [file for source in SOURCES for file in sorted((ROOT / source).rglob("*.rs"))]
    for file in [
        *files,
        *(ROOT / f"quorum/examples/{name}.rs" for name in ("leader", "daemon", "job_queue")),
    ]:
        comments = re.findall(r"^ *//[/!] ?(.*\n)", file.read_text(), re.MULTILINE)
        blocks = [
            block[0]
            for block in BLOCK.finditer("".join(comments))
            if block[1] in ("sh", "bash", "console")
        ]
        yield str(file.relative_to(ROOT)), "\n".join(blocks), True


def commands_in(name: str, page: str, tests_rust: bool) -> list[Command]:
    commands: list[Command] = []
    section, has_no_sample = name, False
    for part in re.finditer(rf"{BLOCK.pattern}|^#+ ([^\n]*)|{INLINE.pattern}", page, BLOCK.flags):
        language, block, heading, inline = part.groups()
        if heading:
            section = name + "#" + re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-")
        elif inline:
            commands.append(Command(section, " ".join(inline.split())))
        elif language == "sh":
            lines = [
                re.sub(r"(^|\s+)# .*", "", line)
                for line in re.sub(r"\\\n\s*", "", block).splitlines()
            ]
            commands += [Command(section, line) for line in lines if line]
        elif language == "text" and has_no_sample:
            commands[-1] = commands[-1]._replace(sample=block)
        elif language not in ("text", "ini", "toml") and not (tests_rust and language == "rust"):
            raise Failure(f"{section}: nothing runs a block in the language `{language}`")
        has_no_sample = language == "sh"
    return commands


def exists(runner: str) -> bool:
    if runner.startswith("step "):
        return f"\n{runner} " in (ROOT / ".ci/long.d/steps").read_text()
    return (ROOT / runner).is_file()


def sections() -> dict[str, list[Command]]:
    """Returns the commands that this lab must run, by section."""
    commands = [command for document in documents() for command in commands_in(*document)]
    if missing := [runner for _, _, runner in ELSEWHERE if not exists(runner)]:
        raise Failure(f"ELSEWHERE names what does not exist: {missing}")
    for page, start, _ in ELSEWHERE + NOT_RUN:
        found = [
            one for one in commands if one.section.startswith(page) and one.text.startswith(start)
        ]
        if len(found) != 1:
            raise Failure(
                f"{page} has {len(found)} commands that begin with `{start}`, but one is listed"
            )
        commands.remove(found[0])
    grouped: dict[str, list[Command]] = {}
    for command in commands:
        grouped.setdefault(command.section, []).append(command)
    return grouped


def masked(text: str) -> list[str]:
    for pattern, replacement in MASKS:
        text = re.sub(pattern, replacement, text, flags=re.MULTILINE)
    return [line.strip() for line in text.splitlines() if line.strip()]


def compare(sample: str, printed: str) -> None:
    """Fails unless the sample's lines were printed in their order, apart from figures and names."""
    lines = iter(masked(printed))
    for wanted in masked(sample):
        if wanted != "..." and wanted not in lines:
            raise Failure(f"the page shows a line that was not printed: {wanted}")
