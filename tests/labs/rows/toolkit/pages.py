"""Reads the commands of the toolkit's pages."""

import re
from collections.abc import Iterator
from typing import NamedTuple

from matrix.checks import ROOT, expect
from matrix.manual import blocks

CRATES = "scsi", "qlog", "quorum"
SOURCES = "scsi/src scsi/examples qlog/src qlog/examples quorum/src quorum/arbiter/src".split()
# In running text, a complete command differs from a command's mere name by its disk or its example.
INLINE = re.compile(r"`((?:qctl|fence_qctl) [^`]*(?:\bDISKS?\b|/dev/|demo )[^`]*|cargo run [^`]*)`")

# The commands that need more than these hosts have: their page, their beginnings, and what runs
# them. That is a file, or a step of CI. Those may differ from the pages in details.
ON_DATA = "qctl arbitrate /dev/mapper/data --cluster alpha --node 1"
MOUNTING = f"{ON_DATA} --mount /dev/mapper/data:"
ELECTING = "qctl elect --create-log 'emu:/tmp/election?nexus="
ELSEWHERE = {
    ("arbitrate.md", "tests/labs/rows/services/arbitrate_units.py"): [
        'unit="qctl-run@',
        'systemctl edit "$unit"',
        'systemctl enable --now --no-block "$unit"',
    ],
    ("arbitrate.md", "cli/tests/arbitrate/address.rs"): [
        "qctl arbitrate --clean-up DISK",
        f"{ON_DATA} --again",
    ],
    ("arbitrate.md", "tests/labs/rows/nginx/site.py"): [
        "systemctl disable --now nginx",
        "mkfs.ext4 /dev/mapper/data",
        f"{MOUNTING}/var/www/html",
    ],
    ("arbitrate.md", "tests/lab/cases/mounts/a_log_in_a_file_serves_on_ext4_and_ntfs"): [
        f"{MOUNTING}/srv/q -- qctl log create",
        f"{MOUNTING}/srv/q --log",
    ],
    ("elect.md", "cli/tests/elect/examples.rs"): [f"{ELECTING}a", f"{ELECTING}b"],
    ("elect.md", "cli/tests/elect/leading.rs"): ["qctl disk hand-over"],
    ("pacemaker.md", "tests/labs/rows/pacemaker.py"): [
        "pcs stonith create disks fence_qctl",
        "pcs resource create quorum ocf:qctl:QuorumDisk",
        "pcs constraint colocation add db with quorum",
        "pcs constraint order quorum then db",
    ],
    ("install.md", "step long toolkit-install"): [
        "cargo install --path cli --no-default-features",
        "cli/dist/debian-package --toolkit",
        "cli/dist/rpm-package --toolkit",
        "apt install ./target/debian/qctl-toolkit_",
    ],
    ("performance.md", "benches/figures"): [
        "cargo build --release -p qctl -p benches --bins",
        "mkdir -p target/release-0.1.6 && git archive",
        "(cd target/release-0.1.6 && cargo build",
        "benches/figures run",
    ],
}
# The commands that nothing runs, and why.
NOT_RUN = {
    ("install.md", "the labs' hosts are Debian"): ["dnf install ./target/rpm/qctl-toolkit-"],
    ("measuring.md", "it is experimental"): ["qctl bench cluster /dev/sdb /dev/sdc /dev/sdd"],
    ("performance.md", "they are measurements by hand"): [
        "cargo run -p benches --profile bench --features peers",
        "cargo run -p benches --profile bench --bin groups -- --qctl target/release/qctl --groups",
    ],
}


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
        expect(old in self.text, f"no `{old}` in {self}")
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
    files += [ROOT / f"quorum/examples/{name}.rs" for name in ("leader", "daemon", "job_queue")]
    for file in files:
        comments = "".join(re.findall(r"^ *//[/!] ?(.*\n)", file.read_text(), re.MULTILINE))
        shell = [one for one in blocks(comments) if one.language in ("sh", "bash", "console")]
        markdown = "".join(f"```{one.language}\n{one.text}```\n" for one in shell)
        yield str(file.relative_to(ROOT)), markdown, True


def commands_in(name: str, page: str, tests_rust: bool) -> list[Command]:
    commands: list[Command] = []
    # A sample belongs to the last command of the shell block before it.
    last_of_block = None
    for block in blocks(page):
        anchor = re.sub(r"[^\w -]", "", block.heading).lower().replace(" ", "-")
        section = f"{name}#{anchor}" if anchor else name
        if block.language == "prose":
            inline = INLINE.findall(block.text)
            commands += [Command(section, " ".join(one.split())) for one in inline]
        elif block.language == "sh":
            commands += [Command(section, line) for line in block.commands()]
            last_of_block = commands[-1]
        else:
            is_known = block.language in ("text", "ini", "toml", *["rust"] * tests_rust)
            expect(is_known, f"{section}: nothing runs a block in the language `{block.language}`")
            is_next = last_of_block and last_of_block is commands[-1]
            if block.language == "text" and is_next and commands[-1].section == section:
                commands[-1] = commands[-1]._replace(sample=block.text)
            last_of_block = None
    return commands


def own_commands() -> list[Command]:
    """Returns the commands that need a procedure."""
    commands = [command for document in documents() for command in commands_in(*document)]
    for (page, _), beginnings in (ELSEWHERE | NOT_RUN).items():
        for start in beginnings:
            of_page = (one for one in commands if one.section.startswith(page))
            found = [one for one in of_page if one.text.startswith(start)]
            expect(len(found) == 1, f"{page} has {len(found)} commands that begin with `{start}`")
            commands.remove(found[0])
    return commands
