"""Finds the steps of a page, and compares their output.

A step is a command after a prompt such as `a# `, with its output up to the next prompt or the end
of the block, or a comment `<!-- lab: ACTION -->` for what the reader does by hand.
"""

import re
import textwrap

STEP = re.compile(
    r"^<!-- lab: (?P<action>.+) -->$"
    r"|^(?P<host>\w+)[#$] (?P<command>(?:.*\\\n)*.*)\n(?P<output>(?:(?!\w+[#$] |```).*\n)*)",
    re.MULTILINE,
)
COLUMNS = 120
# What differs between two correct runs.
VARYING = [
    r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d",
    r"\b\d[\d.]* (us|ms|s|min|%)(?!\w)",
    r"(?<=detect )[\d.]+|(?<=lease )[\d.]+|(?<=start )[\d.]+",
    r"\b(sd[a-z]|\d+:\d+:\d+:\d+)\b",
    # Whether the host is fast enough for a profile.
    r"(?<=\(pr\): )(yes, with \* to spare in timing constraint \S+"
    r"|yes, with a warning: .*? are expected"
    r"|no, .*? (is missed by|limit is) \*)",
]


def wrapped(output: str) -> str:
    """Returns a command's output as the page shows it."""
    wrapper = textwrap.TextWrapper(COLUMNS, break_long_words=False, break_on_hyphens=False)
    text = ""
    for line in output.rstrip().splitlines():
        wrapper.subsequent_indent = line.removesuffix(line.lstrip()) + "  "
        text += wrapper.fill(line) + "\n"
    return text


def comparable(output: str) -> str:
    """Returns output without its layout, and with a star for each part that varies."""
    text = " ".join(output.split())
    for pattern in VARYING:
        text = re.sub(pattern, "*", text)
    return text
