"""The `chronik` command."""

import os
import sys

from . import BINARY


def main() -> None:
    """Replaces this process with the binary, which so gets its signals and sets its exit code."""
    os.execv(BINARY, ["chronik", *sys.argv[1:]])


if __name__ == "__main__":
    main()
