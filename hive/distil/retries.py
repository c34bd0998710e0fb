"""Cures without a model: the change after which a failed command worked, if two sessions made the same one.

A single success after a failure is often a coincidence, and after an edit the cure is in the code, so neither counts.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Sequence
from difflib import SequenceMatcher
from typing import NamedTuple

from hive.advice.trigger import with_trigger
from hive.distil.excerpts import PERSON, Excerpt, Step
from hive.distil.report import redacted_start
from hive.observation.command_kinds import CHECKS, classify_untrusted

COMMAND_CHARS_MAX = 100
"""Characters of a command that a cure quotes; of a longer one, only the changed words and the first ones are."""
ERROR_CHARS_MIN = 8
"""Characters that the errors of two sessions must have in common."""

_WORD = re.compile(r"""2>&1|(?>\\.|'[^']*+'|"[^"]*+"|[^\s;&|])++|&&|\|\|?|[;\n]""")
_QUOTES = str.maketrans("", "", "'\"\\")
_NAME = re.compile(r"[a-z][\w:-]*")


class _Retry(NamedTuple):
    """The way from a failure to a success.

    Attributes:
        changes: Each is a word that was added or removed, or a command that ran between, in a form to compare.
        call: The words by which the failing call is recognised.
    """

    changes: frozenset[str]
    call: list[str]
    rule: str
    steps: list[Step]


def cure_of(excerpts: Sequence[Excerpt]) -> tuple[str, str] | None:
    """Return the text and the evidence of a lesson, from the excerpts of one failure in several sessions."""
    found = [(one, one.cause.line, retry) for one in excerpts if one.cause and (retry := _retry(one))]
    for (one, line, retry), (other, other_line, other_retry) in itertools.combinations(found, 2):
        error = _common_words(line.split(), other_line.split())
        if retry.changes & other_retry.changes and len(error) >= ERROR_CHARS_MIN:
            shared = [word for word in retry.call if word in other_retry.call]
            call = " ".join(shared) if shared[:1] == retry.call[:1] else ""
            call = call if all(each.shows(call, error) for each in excerpts) else ""
            if one.shows(call, error) and other.shows(call, error):
                return with_trigger(call, error, retry.rule), one.evidence(retry.steps)
    return None


def _retry(excerpt: Excerpt) -> _Retry | None:
    failed, between = _commands(excerpt.step), list[Step]()
    for step in itertools.takewhile(lambda one: not one.edits and one.tool != PERSON, excerpt.around):
        if step.tool != "Bash" or step.failed or step.causes():
            continue
        worked = _commands(step)
        if failed and all(one in worked for one in failed):
            before = [*(words for one in between for words in _commands(one)), *worked[: worked.index(failed[-1])]]
            return _prepared(failed[-1], [one for one in before if one not in failed], [*between, step])
        pairs = [
            (old, new)
            for old in failed
            for new in worked
            if old not in worked and new not in failed and _may_replace(old, new)
        ]
        if pairs and _likeness(best := max(pairs, key=_likeness)) > 0.5:
            return _rewritten(*best, step, excerpt.cause.line if excerpt.cause else "")
        between += [step] if classify_untrusted(step.subject).commands else []
    return None


def _prepared(failed: list[str], before: list[list[str]], steps: list[Step]) -> _Retry | None:
    """Describe a command that worked unchanged after exactly one other."""
    lines = [" ".join(one) for one in before]
    lines = [
        one for one in lines if one.startswith(("cd ", "source ", ". ", "export ")) or classify_untrusted(one).commands
    ]
    if len(lines) != 1 or len(lines[0]) > COMMAND_CHARS_MAX:
        return None
    return _Retry(frozenset(lines), _name(failed), f"run `{lines[0]}` first.", steps)


def _rewritten(old: list[str], new: list[str], step: Step, error: str) -> _Retry:
    """Describe a command that worked with other words."""
    removed, added = [word for word in old if word not in new], [word for word in new if word not in old]
    if quoted := [word for word in added if word.translate(_QUOTES) in removed]:
        return _Retry(frozenset({"quotes"}), [], f"quote the argument, as in `{_short(new, quoted[:1])}`.", [step])
    changes = frozenset({*(f"- {word}" for word in removed), *(f"+ {word}" for word in added)})
    call = [*_name(old), *(word.partition("=")[0] for word in removed if word.startswith("-"))]
    call = call if any(word in error for word in call) else []  # Else the call is right, and mostly works.
    return _Retry(changes, call, f"`{_short(new, added)}` worked in place of `{_short(old, removed)}`.", [step])


def _commands(step: Step) -> list[list[str]]:
    """Split a redacted line into the words of its commands, without those that only filter the output."""
    found: list[list[str]] = [[]]
    for word in _WORD.findall(redacted_start(step.subject, 2000) if step.tool == "Bash" else ""):
        if word in ("&&", "||", "|", ";", "\n"):
            found.append([word] if word == "|" else [])
        elif not word.startswith("2>"):
            found[-1].append(word)
    return [words for words in found if words and words[0] not in ("|", "echo")][:8]


def _may_replace(old: list[str], new: list[str]) -> bool:
    """Tell whether a command can do the work of another: a linter that passes does not cure a test."""
    kinds = {one.kind for words in (old, new) for one in classify_untrusted(" ".join(words)).commands}
    return len(kinds.intersection(CHECKS)) < 2


def _name(words: list[str]) -> list[str]:
    return list(itertools.takewhile(_NAME.fullmatch, words[:3]))


def _likeness(pair: tuple[list[str], list[str]]) -> float:
    """Compare two commands; in those of two words, one may differ, as in ``python a.py`` and ``python3 a.py``."""
    old, new = ([word.translate(_QUOTES) for word in words] for words in pair)
    return 1.0 if old[1:] and old[1:] == new[1:] else SequenceMatcher(None, old, new).ratio()


def _short(words: list[str], changed: list[str]) -> str:
    if len(" ".join(words)) > COMMAND_CHARS_MAX:
        kept = (word if (at < 3 or word in changed) and len(word) < 60 else "..." for at, word in enumerate(words))
        words = [word for word, _ in itertools.groupby(kept)]
    return " ".join(words)[:COMMAND_CHARS_MAX]


def _common_words(one: list[str], other: list[str]) -> str:
    """Return the longest run of words that two errors share, without paths and numbers, which the next may not."""
    masked = ["" if re.search(r"[/<]|\b[0-9]", word) else word for word in one]
    match = SequenceMatcher(None, masked, other).find_longest_match()
    return " ".join(one[match.a : match.a + match.size][:12]).strip(":.,")
