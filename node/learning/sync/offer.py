"""Collects offers from a Claude Code folder, and validates them; sender and receiver apply the same checks."""

from __future__ import annotations

import os
import re
import unicodedata
from collections.abc import Collection, Iterator, Sequence
from itertools import islice
from pathlib import Path

from hive.observation.text import without_split_secrets
from hive.redaction.redact import contains_secret, redact
from mesh.base.codec import decode_untrusted, encode
from mesh.base.errors import Refused, Usage
from node.base.agents.extras import LIBRARY
from node.base.messages.sync import (
    FILE_BYTES_MAX,
    FILES_MAX,
    OFFER_BYTES_MAX,
    RULE_BYTES_MAX,
    RULES_MAX,
    Offer,
    OfferedFile,
)
from node.learning.sync import files, section, settings
from node.learning.sync.files import unusable

OFFERS_MAX = 64
"""Offers that one command sends, and that wait from one machine; further ones are named and left out."""
MEMORY, RULES = LIBRARY.instructions, "rules"
_OWN_PLUGIN = "skills/hivemesh"
_PART = r"\w(?:[\w .+-]{0,62}\w)?"
_SKILL = re.compile(f"skills/{_PART}")
_PATH = re.compile(f"{_PART}(?:/{_PART}){{0,5}}")
_RULE = re.compile(r"[A-Za-z][\w.*-]*(?:\(.+\))?", re.ASCII)
_INVISIBLE = re.compile(
    r"\r(?!\n)|[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2028\u2029\u3164\uffa0\ufe00-\ufe0d\U000e0000-\U000e0fff]"
    r"|(?<![^\x00-\x7f])(?<![#*0-9])[\u200c\u200d\ufe0e\ufe0f]|[\ufe0e\ufe0f]{2}|[\u200c\u200d]{2}"
)
"""Invisible characters outside the control categories, and joiners and selectors where no emoji or script needs them.
"""


def decode_offer_untrusted(data: bytes) -> Offer:
    """Decode an offer; raises ``Malformed``, or ``Refused`` with the cause."""
    offer = decode_untrusted(Offer, data, bytes_max=OFFER_BYTES_MAX)
    check_offer(offer)
    return offer


def check_offer(offer: Offer) -> None:
    """Refuse an offer that names other files than its kind has, or that a person cannot read in full."""
    paths = [file.path for file in offer.files]
    if offer.name == RULES:
        if offer.restrictions is None:
            raise unusable("it", "was offered without its denials; on its machine: hivemesh lesson sync --mine")
        is_valid = not paths and all(map(_is_rule, offer.rules)) and all(map(_is_restriction, offer.restrictions))
    elif offer.name == MEMORY:
        is_valid = paths == [MEMORY] and not offer.rules
    else:
        is_valid = (
            _is_name(offer.name, _SKILL)
            and _folded(offer.name) != _OWN_PLUGIN
            and "SKILL.md" in paths
            and not offer.rules
        )
    if not is_valid:
        raise unusable("it", "is not CLAUDE.md, plain permissions, or a skill with a plain name and a SKILL.md")
    check_files(offer)


def check_files(offer: Offer) -> None:
    """Refuse an offer with a path that is not plain, or with a file that a person cannot read in full."""
    paths = [file.path for file in offer.files]
    for file in offer.files:
        if not _is_name(file.path, _PATH):
            raise unusable(ascii(file.path), "is no plain path")
        if sum(f"{_folded(path)}/".startswith(f"{_folded(file.path)}/") for path in paths) > 1:
            raise unusable(file.path, "collides with another path")
        text = files.text_of(file.data, file.path).removeprefix("\ufeff")
        if (at := _hidden_at(text)) is not None:
            cause = (
                "is not UTF-8"
                if "\udc80" <= text[at] <= "\udcff"
                else f"has the hidden character U+{ord(text[at]):04X}"
            )
            raise unusable(file.path, cause + " in line " + str(text.count("\n", 0, at) + 1))
        if offer.name == MEMORY and (section.split(text)[1] or section.notes_of(text)):
            raise unusable(MEMORY, "has exported lessons outside their section")


def _folded(path: str) -> str:
    return unicodedata.normalize("NFKC", path).casefold()


def _hidden_at(text: str) -> int | None:
    hidden = [
        text.index(char)
        for char in set(text) - set("\t\r\n\u200c\u200d")
        if unicodedata.category(char) in ("Cc", "Cf", "Cs")
    ]
    return found.start() if (found := _INVISIBLE.search(text)) else min(hidden, default=None)


def _is_name(name: str, form: re.Pattern[str]) -> bool:
    return bool(form.fullmatch(name)) and _hidden_at(name) is None and len(name.encode()) <= 200


def _is_rule(rule: str) -> bool:
    return (
        rule.isprintable()
        and len(rule.encode()) <= RULE_BYTES_MAX
        and bool(_RULE.fullmatch(rule))
        and _hidden_at(rule) is None
    )


def _is_restriction(line: str) -> bool:
    action, _, rule = line.partition(" ")
    # An exception, as in Read(!sample.env), would cancel one of the receiver's own denials.
    return action in ("ask", "deny") and _is_rule(rule) and "(!" not in rule


def _rule_has_secret(rule: str) -> bool:
    return _has_secret(rule.partition("(")[2].removesuffix(")").removesuffix(":*") or rule)


def _has_secret(text: str) -> bool:
    return contains_secret(text) or any(without_split_secrets(part) != part for part in text.split("\n\n"))


def collect(folder: Path, named: Sequence[str], exported: Collection[str]) -> tuple[dict[str, bytes], dict[str, str]]:
    """Return the encoded offers and the reasons for all that stays, both by name; blocks.

    Args:
        folder: The user's Claude Code folder.
        named: Names of offers, or ``skills``; none means all.
        exported: Allow rules that came from lessons. They stay, like the section of CLAUDE.md, so that
            ``lesson remove`` finds every copy.
    """
    try:
        skills = [
            f"skills/{name}"
            for name in sorted(os.listdir(folder / "skills"))
            if os.path.lexists(folder / "skills" / name / "SKILL.md")
        ]
    except OSError:
        skills = []
    names = [MEMORY, RULES, *(name for name in skills if name != _OWN_PLUGIN)]
    if unknown := sorted(set(named) - {*names, "skills"}):
        raise Usage(f"there is no {unknown[0]!r} to offer", hint="name CLAUDE.md, rules, skills or skills/NAME")
    offers: dict[str, bytes] = {}
    withheld: dict[str, str] = {}
    for name in (name for name in names if not named or name in named or name.partition("/")[0] in named):
        try:
            if len(offers) >= OFFERS_MAX:
                raise unusable("it", f"is beyond the {OFFERS_MAX} offers of one command; name it")
            offer = (
                _rules(folder, exported, withheld)
                if name == RULES
                else _memory(folder)
                if name == MEMORY
                else read_skill(folder, name)
            )
            if offer.files or offer.rules or offer.restrictions:
                check_offer(offer)
                offers[name] = encode_offer(offer)
        except Refused as error:
            withheld[redact(name)] = redact(error.message)
    return offers, withheld


def encode_offer(offer: Offer) -> bytes:
    """Encode an offer whose files were checked; ``Refused`` if it has a secret or is too large."""
    for file in offer.files:
        if contains_secret(offer.name) or contains_secret(file.path) or _has_secret(file.data.decode()):
            lines = enumerate(file.data.decode().split("\n"), 1)
            raise unusable(
                file.path,
                "seems to contain a secret" + next((f" in line {at}" for at, line in lines if _has_secret(line)), ""),
            )
    if len(data := encode(offer)) > OFFER_BYTES_MAX:
        raise unusable("it", f"is larger than {OFFER_BYTES_MAX >> 10} KiB")
    return data


def _memory(folder: Path) -> Offer:
    head, _, tail = section.split(files.text_of(files.read(files.own_path(folder / MEMORY), FILE_BYTES_MAX), MEMORY))
    return Offer(
        MEMORY, (OfferedFile(MEMORY, files.bytes_of(head + tail)),) if (head + tail).strip("\ufeff \t\r\n") else ()
    )


def _rules(folder: Path, exported: Collection[str], withheld: dict[str, str]) -> Offer:
    path = files.own_path(folder / LIBRARY.rules)
    permissions, sent = settings.parse_rules_untrusted(files.text_of(files.read(path), path), path), []
    rules, restrictions = permissions["allow"], []
    for action in ("ask", "deny"):
        for number, rule in enumerate(permissions[action], 1):
            if not _is_rule(rule) or _rule_has_secret(rule):
                raise unusable(f"{action} rule {number}", "is unsupported or has a secret, so no permissions are sent")
            # The other machine may have its home folder elsewhere.
            spellings = dict.fromkeys((rule, rule.replace(f"(/{Path.home()}/", "(~/")))
            restrictions += [f"{action} {one}" for one in spellings if "(!" not in one]
    if max(len(rules), len(restrictions)) > RULES_MAX:
        raise unusable(path, f"has more than {RULES_MAX} allow rules, or other rules")
    for number, rule in enumerate(rules, 1):
        if not _is_rule(rule):
            withheld[f"allow rule {number}"] = "it is too long, or no plain rule on one line"
        elif _rule_has_secret(rule):
            withheld[f"allow rule {number}"] = "it seems to contain a secret"
        elif rule in exported:
            withheld[f"allow rule {number}"] = "it is an exported lesson; accept and export that there"
        else:
            sent.append(rule)
    return Offer(RULES, rules=tuple(sent), restrictions=tuple(restrictions))


def read_skill(folder: Path, name: str) -> Offer:
    """Read the files of ``skills/NAME``, unchecked; ``Refused`` for a link inside it, and beyond the bounds."""
    top = files.own_path(folder / name)
    try:
        paths = list(islice(_walk(top, 6), FILES_MAX + 1))
    except OSError as error:
        raise unusable(error.filename, f"cannot be read: {error.strerror}") from None
    if len(paths) > FILES_MAX:
        raise unusable("it", f"has more than {FILES_MAX} files")
    return Offer(
        name, tuple(OfferedFile(str(path.relative_to(top)), files.read(path, FILE_BYTES_MAX) or b"") for path in paths)
    )


def _walk(folder: Path, depth: int) -> Iterator[Path]:
    for path in sorted(folder.iterdir()):
        if (
            not path.name.startswith(".")
            and not path.name.endswith("~")
            and path.name not in ("__pycache__", "node_modules")
        ):
            yield from _walk(path, depth - 1) if depth and path.is_dir() and not path.is_symlink() else [path]
