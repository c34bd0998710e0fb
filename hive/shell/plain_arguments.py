"""Checks that a command's arguments are plain: listed options, and paths inside the work tree that are neither hidden
nor sensitive.
"""

from __future__ import annotations

import re

from hive.shell.command_pattern import is_sensitive
from hive.shell.placeholders import fits
from hive.shell.plain_programs import CONTROL_FILES

_NAME = re.compile(r"[\w\[(][\w.,+@ \[\]()-]*+")
_VALUE = re.compile(r"\+?\w[\w.,-]*+(?>::\w*+)*+")
_REVISION = re.compile(r"\w[\w~^-]*+(?>(?:/|\.{1,3})\w[\w~^-]*+)*+")
_SUBSTITUTION = re.compile(r"s(?:/(?>[^/\\\[\n]|\\[b.()])*+){2}/g?")
_GLOB = re.compile(r"(?:[\w./-]++\*|\*\.)[\w.-]*+")
_LINES = re.compile(r"[0-9]+(?:,(?:[0-9]+|\$))?p")


def below(path: str, folder: str, top: str) -> str | None:
    """Make a path relative to the work tree's top; None if it lies outside or has ``..``, which a link can lead
    anywhere.
    """
    whole = path if path.startswith("/") else f"{folder}/{path}"
    names = [name for name in whole[len(top) :].split("/") if name not in ("", ".")]
    return "/".join(names) if top.strip("/") and (whole + "/").startswith(top + "/") and ".." not in names else None


def is_plain_path(inside: str | None, *, written: bool = False) -> bool:
    """Check a result of :func:`below`: no part is hidden or sensitive, or, if it is written, one of
    ``CONTROL_FILES``.
    """
    if not inside:
        return inside is not None
    names = inside.lower().split("/")
    if is_sensitive(inside) or not all(map(_NAME.fullmatch, names)):
        return False
    return not written or not (
        names[0] == "hooks" or any(fits(pattern, name) for name in names for pattern in CONTROL_FILES)
    )


def is_plain_elsewhere(path: str, home: str) -> bool:
    """Check that an absolute path outside the work tree may be read: a plain one, and not the system's settings,
    devices or processes.
    """
    in_home = below(path, "/", home)
    if in_home is not None:
        return "/" in in_home and is_plain_path(in_home) and not in_home.lower().startswith("library/")
    return (
        path.startswith(("/tmp/", "/private/tmp/", "/usr/", "/opt/", "/var/log/"))
        and "/etc/" not in path
        and is_plain_path(path[1:])
    )


def kept_options(row: str, words: list[str], folder: str, top: str, globs: list[str]) -> list[str] | None:
    """Check arguments against a row of ``hive.shell.plain_programs``; returns the options that stay in the pattern, or
    None.
    """
    known, rest = set(row.split()), words[::-1]
    kept: set[str] = set()
    operands: list[str] = []
    late = len(words) - words.index("--") - 1 if "--" in words else 0
    while rest:
        word = rest.pop()
        if not word.startswith("-"):
            operands.append(word)
        elif "!" + word in known:
            kept.add(word)
        elif not _take_option(known, word, rest, is_late=len(rest) < late or (word == "-d" and bool(operands))):
            # BSD's cut
            return None
    if operands and "SUBSTITUTION" in known and not (len(operands) == 2 and _SUBSTITUTION.fullmatch(operands[0])):
        return None
    if operands and "LINES" in known and not _LINES.fullmatch(operands[0]):
        return None
    operands = operands[bool(known & {"SEARCH", "LINES", "SUBSTITUTION"}) :]
    if not all(_GLOB.fullmatch(glob) and 0 < words.count(glob) == operands.count(glob) for glob in globs):
        return None
    operands = [word.replace("*", "x") if word in globs else word for word in operands]
    return sorted(kept) if all(_is_operand(known, word, folder, top) for word in operands) else None


def _take_option(known: set[str], word: str, rest: list[str], *, is_late: bool) -> bool:
    """Check one word of options, and take its value from the rest. After ``--`` a text may be read as a path, so it
    must not look like one.
    """
    if (word in known and word[-1] not in "=:#") or ("-#" in known and word[1:].isdecimal()):
        return True
    if word.startswith("--") or "WORDS" in known:
        name, attached, value = word.partition("=")
    else:
        at = next((at for at in range(1, len(word)) if not word[at].isalnum() or "-" + word[at] not in known), 0)
        if not at:
            return word != "-"
        name, value = "-" + word[at], word[at + 1 :]
        attached = value
    if not attached:
        value = rest.pop() if rest else "-"
    if name + ":" in known:
        may_name_files = name in ("-g", "--glob", "--include", "-t")  # npm hands the value of -t on as an operand
        is_odd_path = value.startswith(("/", ".")) or "/." in value or is_sensitive(value)
        return not value.startswith(("-", "@")) and not ((is_late or may_name_files) and is_odd_path)
    return name + "=" in known and _VALUE.fullmatch(value) is not None and not is_sensitive(value)


def _is_operand(known: set[str], word: str, folder: str, top: str) -> bool:
    if "TEXTS" in known:
        return True
    if "NAMES" in known:
        return _VALUE.fullmatch(word) is not None
    if "REVISIONS" in known and _REVISION.fullmatch(word):
        return not is_sensitive(word)
    if "PACKAGES" in known:
        return word.startswith(".") and is_plain_path(below(word.removesuffix("/..."), folder, top))
    if "TESTS" in known:
        path, _, test = word.partition("::")
        inside = below(path, folder, top)
        return "/" not in test and is_plain_path(inside) and re.search(r"test|spec|^[^.]*$", inside or "") is not None
    takes_paths = bool(known & {"PATHS", "FILES", "SEARCH", "LINES", "REVISIONS"})
    return takes_paths and is_plain_path(below(word, folder, top), written="FILES" in known)
