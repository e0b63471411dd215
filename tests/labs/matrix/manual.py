"""Commands that rows take from the manual."""

import re
from collections.abc import Iterator
from typing import NamedTuple

from matrix.checks import ROOT, expect

FIGURES_AND_NAMES = {
    r"\b0x[0-9a-f]{16}\b": "KEY",
    r"\bg\d+-[0-9a-f]{8}\b": "TOKEN",
    r"\biqn\.\S+": "INITIATOR",
    r"^(emu|iscsi):.*wwid.*": "DISK",
    r"(?<![\w.-])\d+(\.\d+)?( ?m?s)?\b|(?<=T)[\d:.]+Z|(?<=\d)-\d+": "N",
    r"[ \t]+": " ",
}


def manual(page: str, beginning: str) -> str:
    """Returns the last command of a page that begins with these words, without its comment.

    Call it where a module is imported, so that `matrix-lab --list`, and with it CI, fails when the
    page loses the command.
    """
    lines = re.sub(r"\s*\\\n\s*", " ", (ROOT / "docs" / page).read_text()).splitlines()
    commands = [line.split("  #")[0].strip() for line in lines if line.startswith(beginning)]
    expect(commands, f"docs/{page} has no command that begins with: {beginning}")
    return commands[-1]


class Block(NamedTuple):
    """A block of code in a page, or the text between two, whose language is `prose`."""

    heading: str
    language: str
    text: str

    def commands(self) -> list[str]:
        """Returns the lines of a shell block without their comments, each joined with its rest."""
        lines = re.sub(r"\\\n\s*", "", self.text).splitlines()
        return [command for line in lines if (command := re.sub(r"(^|\s+)# .*", "", line))]


def blocks(markdown: str) -> Iterator[Block]:
    heading, end = "", 0
    for part in re.finditer(r"(?ms)^```(\w*)\n(.*?)^```$|^#+ ([^\n]*)|\Z", markdown):
        yield Block(heading, "prose", markdown[end : part.start()])
        heading, end = part[3] or heading, part.end()
        if part[2] is not None:
            yield Block(heading, part[1], part[2])


def masked(text: str, masks: dict[str, str]) -> str:
    """Replaces what differs between a sample and a run, such as times and keys."""
    for pattern, replacement in masks.items():
        text = re.sub(pattern, replacement, text, flags=re.MULTILINE)
    return text


def check_sample(sample: str, printed: str) -> None:
    """Fails unless the sample's lines were printed in their order, apart from figures and names."""
    lines = map(str.strip, masked(printed, FIGURES_AND_NAMES).splitlines())
    for wanted in map(str.strip, masked(sample, FIGURES_AND_NAMES).splitlines()):
        is_found = wanted in ("", "...") or wanted in lines
        expect(is_found, f"the page shows this line: {wanted}\nbut the output is:\n{printed}")
