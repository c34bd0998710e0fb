"""Targets of Makefiles and justfiles, with the comments that describe them. Recipes and variables are never quoted."""

from __future__ import annotations

import re
from collections.abc import Iterator

from query.indexing.extract.manifests.facts import fact, task_heading
from query.indexing.extract.sections import view_of
from query.search.spans import FILE_SPANS_MAX, Span

COMMENT_LINES_MAX = 12
"""Lines of the comment above a target; a longer one is taken for the file's header and left out."""

_NAME = rb"[A-Za-z0-9\x80-\xff](?>[\w\x80-\xff./+-]|\\:)*+"
_MAKE_LINE = re.compile(rb"(?>[^\\\n]++|\\ *+\n|\\)*+\n?")
_MAKE_RULE = re.compile(
    rb"(?!(?:export|override|ifn?eq|ifn?def|include|vpath) )(?P<names>"
    + _NAME
    + rb"(?>[ \t]++"
    + _NAME
    + rb")*+)[ \t]*+:++(?![^;#=]*+=)"
    rb"(?>[\w\x80-\xff \t./+|:-]|\$[({][\w-]++[)}])*+(?:#.*+)?"
)
_DEFINE = re.compile(rb" *+(?>(?:export|override|private)[ \t]++)*+(?:(define)[ \t]|endef\b)")
_FILE = re.compile(r"\.(?:[a-z]{1,2}|\d|cpp|hpp|obj|exe|dll|lib|txt|html|json|xml|pdf|ya?ml|stamp)\Z")
_STRING = (
    rb"""'''[\s\S]*?(?:'''|\Z)|\"\"\"[\s\S]*?(?:\"\"\"|\Z)|```[\s\S]*?(?:```|\Z)|'[^']*+'?|"(?>[^"\\]|\\[\s\S])*+"?|"""
    rb"""`[^`]*+`?"""
)
_JUST_LINE = re.compile(rb"[ \t].*+\n?|(?>" + _STRING + rb"|#.*+|\\ *+\n|.)*+\n?")
_JUST_RULE = re.compile(rb"@?(?P<names>[A-Za-z][\w-]*+)(?>" + _STRING + rb"|[^:#\n])*+:(?!=)[\w \t&:-]*+(?:#.*+)?")
_ATTRIBUTE = re.compile(
    rb"\.PHONY[ \t]*+:[^;=]*+|\[(?>(?:doc|group|confirm)[(:] ?(?:'[^']*+'|\"[^\"]*+\")\)?|[\w, -])*+\]\s*+"
)
_PRIVATE = re.compile(rb"\[(?:[^\n]{0,200}, ?)?private[,\]]")
_DISABLED = re.compile(rb"#++(?:!| ?\t| *+[@$]| *+(?:export )?[\w.-]++[ \t]*+[:?+!]{0,2}=)")
"""Recipe line or assignment that is commented out."""
_DISABLED_RULE = re.compile(rb"#++ ?(?!usage|example)[a-z][\w.-]*+:")
_INDENTED = re.compile(rb"#++ {3}")


def extract_untrusted(format_name: str, data: bytes) -> list[Span]:
    """Extract the targets that people run; private ones, pattern rules and rules for files are left out.

    Args:
        format_name: ``make`` or ``just``.
        data: Content of the file, at most 1 MiB, UTF-8.

    Returns:
        Spans of kind ``fact`` in the file's order.
    """
    view = view_of(data)
    is_make = format_name == "make"
    spans: list[Span] = []
    above: list[re.Match[bytes]] = []
    for line in _make_lines(view) if is_make else _JUST_LINE.finditer(view):
        if line[0].startswith((b"#", b"[", b".PHONY")):
            above.append(line)
            continue
        rule = (_MAKE_RULE if is_make else _JUST_RULE).match(view, *line.span())
        names = (
            [name for name in rule["names"].decode().replace("\\", "").split() if not _FILE.search(name)]
            if rule
            else []
        )
        if rule and names and not any(_PRIVATE.match(other[0]) for other in above):
            end = rule.end("names") if not is_make and b"`" in rule[0].partition(b": #")[0] else rule.end()
            heading = ", ".join(map(task_heading, names[:20]))
            spans += fact(
                view,
                heading,
                ("make targets" if is_make else "just recipes",),
                _described_from(above, rule.start()),
                end,
            )
        above = []
        if len(spans) > FILE_SPANS_MAX:
            break
    return spans


def _make_lines(view: bytes) -> Iterator[re.Match[bytes]]:
    """Yield the lines of a Makefile with their continuations, except those between ``define`` and ``endef``."""
    depth = 0
    for line in _MAKE_LINE.finditer(view):
        if not depth:
            yield line
        if found := _DEFINE.match(line[0]):
            depth = depth + 1 if found[1] else max(0, depth - 1)


def _described_from(above: list[re.Match[bytes]], start: int) -> int:
    """Return the start of the comment above a target, or the target's own start if it has none."""
    for line in reversed(_after_disabled_recipes(above)) if len(above) <= COMMENT_LINES_MAX else ():
        if _DISABLED.match(line[0]) or not (line[0].startswith(b"#") or _ATTRIBUTE.fullmatch(line[0])):
            break
        if line[0].strip(b"#-=* \t\n") and (b"#" in line[0] or not line[0].startswith(b".PHONY")):
            start = line.start()
    return start


def _after_disabled_recipes(comment: list[re.Match[bytes]]) -> list[re.Match[bytes]]:
    """Skip the indented lines at the start of a comment, and those below a rule that is commented out."""
    first = 0
    for at, line in enumerate(comment):
        if _INDENTED.match(line[0]) and (at == first or _DISABLED_RULE.match(comment[at - 1][0])):
            first = at + 1
    return comment[first:]
