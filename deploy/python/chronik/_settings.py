"""Turns the caller's settings into the broker's configuration file.

A file accepts what flags do not, such as passwords, and unlike the environment it rejects unknown names.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping

Settings = Mapping[str, object]
"""Broker settings by name. A value is a string, number, boolean or path, or a list of those."""


def resolve(
    settings: Settings, data_dir: str | os.PathLike[str] | None, apply_file: str | os.PathLike[str] | None
) -> dict[str, str]:
    """Returns the settings as text, with dotted names and the defaults for tests."""
    if not isinstance(settings, Mapping):
        raise TypeError(f'settings must be a dict such as {{"num.partitions": 3}}, not a {type(settings).__name__}')
    given = list(settings.items())
    if data_dir is not None:
        given.append(("data.dir", data_dir))
    if apply_file is not None:
        given.append(("apply.file", apply_file))
    resolved: dict[str, str] = {}
    for spelling, value in given:
        name = dotted(spelling)
        if name in resolved:
            raise ValueError(f"the setting {name} is given twice: remove one")
        resolved[name] = _text(name, value)

    if resolved.setdefault("until.stdin.closes", "true") != "true":
        raise ValueError("until.stdin.closes makes the broker exit with this process, and cannot be changed: remove it")
    if resolved.get("data.dir") == "":
        raise ValueError("the data directory is empty: name one, or omit it to use a temporary directory")
    if "data.dir" not in resolved:
        resolved.setdefault("ephemeral", "true")
    if "listeners" not in resolved:
        resolved.setdefault("listen", "127.0.0.1:0")
    if "log.level" in resolved and not {"info", "debug", "trace"} & set(resolved["log.level"].lower().split(",")):
        # start() waits for a line that the node logs at this level.
        resolved["log.level"] += ",chronik_node=info"
    return resolved


def dotted(name: str) -> str:
    """Returns `num.partitions` for `num_partitions` or `num-partitions`."""
    # A dotted name is kept, because a listener's name within it may contain underscores.
    return name if "." in name else re.sub("[-_]", ".", name)


def uses_tls(settings: Mapping[str, str]) -> bool:
    """Returns whether the first listener requires TLS."""
    listener = settings.get("listeners", "").partition("://")[0].strip().upper()
    protocols = dict(re.findall(r"([^\s,:]+)\s*:\s*(\w+)", settings.get("listener.security.protocol.map", "").upper()))
    return (
        protocols.get(listener, listener) in ("SSL", "SASL_SSL") or settings.get("tls.required", "").lower() == "true"
    )


def to_toml(settings: Mapping[str, str]) -> bytes:
    """Returns the contents of the configuration file."""
    return "".join(f"{_quoted(name)} = {_quoted(value)}\n" for name, value in settings.items()).encode()


def _text(name: str, value: object) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, str):
        return value
    if isinstance(value, (int, float)):
        return str(value)
    if isinstance(value, os.PathLike):
        return os.fsdecode(value)
    if isinstance(value, (list, tuple)):
        return ",".join(_text(name, item) for item in value)
    raise TypeError(f"the setting {name} must be a string, number, boolean, path or list, not a {type(value).__name__}")


def _quoted(text: str) -> str:
    return '"' + re.sub(r'[\x00-\x1f\x7f"\\]', lambda found: f"\\u{ord(found[0]):04x}", text) + '"'
