"""Commands that rows take from the manual."""

import re

from matrix.checks import ROOT, expect


def manual(page: str, beginning: str) -> str:
    """Returns the last command of a page that begins with these words, without its comment.

    Call it where a module is imported, so that `matrix-lab --list`, and with it CI, fails when the
    page loses the command.
    """
    lines = re.sub(r"\s*\\\n\s*", " ", (ROOT / "docs" / page).read_text()).splitlines()
    commands = [line.split("  #")[0].strip() for line in lines if line.startswith(beginning)]
    expect(commands, f"docs/{page} has no command that begins with: {beginning}")
    return commands[-1]
