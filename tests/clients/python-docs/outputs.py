"""Compares the output that a page shows with what its commands printed."""

import re

BLOCK = re.compile(r"^ *```text output\n(.*?)^ *```", re.DOTALL | re.MULTILINE)
# What differs between runs: UUIDs in Base64, and numbers with their units.
VARIABLE = re.compile(r"(?<![\w-])[\w-]{22}(?![\w-])|\d+([.,]\d+)*( ?(ms|s|min|B|[kKMGT]i?B)\b)?")


def normalize(text: str) -> str:
    """Masks ids and numbers, and removes the padding of columns."""
    return " ".join(VARIABLE.sub("#", text).split())


def first_missing(markdown: str, printed: str) -> str | None:
    """Returns the first line of the `text output` blocks that was not printed, in order. `…` stands for any text."""
    rest = normalize(printed)
    for line in "".join(BLOCK.findall(markdown)).splitlines():
        for part in filter(None, map(normalize, line.split("…"))):
            _, found, rest = rest.partition(part)
            if not found:
                return line.strip()
    return None
