"""Finds the parts of a Markdown or MDX file that are not its text: front matter, comments, scripts, badges and
navigation.

Code fences are found in the same pass, because a comment in an example is visible and a fence in a comment is not.
Where renderers differ, text counts as hidden.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field

from query.indexing.extract.sections import blanked, indent_of, line_end
from query.search.spans import Range, data_urls, is_inline_code

_FRONT_MATTER = re.compile(
    rb"\s*+(?:---[ \t]*+\n(?=(?>[ \t]*+(?:#[^\n]*+)?\n"
    rb")*+[ \t]*+(?:[^\s:]++(?: [^\s:]++){0,2} ?:|\{|---)).*?^(?:---|\.\.\.)"
    rb"|\+\+\+[ \t]*+\n.*?^\+\+\+)[ \t]*+$",
    re.MULTILINE | re.DOTALL,
)
_TITLE = re.compile(
    rb"^title[ \t]*+[:=][ \t]*+(?:[>|]-?[ \t]*+)?(?:\n[ \t]++)?"
    rb"""(?:"((?>[^"\\\n]|\\.)*+)"|'((?>[^'\n]|'')*+)'|((?>(?!(?<=\s)#).)*+))""",
    re.MULTILINE | re.IGNORECASE,
)
_OPENING = re.compile(
    rb"\n(?P<margin>[ \t>]*+(?:(?:[-*+]|\d{1,9}[.)])[ \t]++)?)(?:"
    rb"(?P<fence>`{3,}+(?![^`\n]*+`)|~{3,}+)"
    rb"|(?P<definition>\[(?!\^)[^\]\n]{1,999}+\]:\s++\S++(?:\s++(?:\"[^\"]{0,999}+\"|'[^']{0,999}+'|\([^()]{0,999}+\))"
    rb")?(?=[ \t]*+\n))"
    rb"|(?P<remark>\[[^\]\n]{0,999}+\]:[ \t]*+(?:#|<>)(?![\w-])))"
    rb"|\n(?P<obsidian>%%(?=[ \t]*+\n))|%(?P<aside>(?<=[ \t]%)%[^%\n]{1,999}+%%)"
    rb"|\n(?P<line>%|\([^()\n]{1,200}+\)=[ \t]*+\n|\[\[?_?(?:TOC|toc)_?\]\]?[ \t]*+\n)"
    rb"|\n(?P<module>(?:import|export)[ \t{])"
    rb"|<(?P<html>!--)|<(?P<script>(?i:script|style)(?=[\s>]))"
    rb"|\{(?P<jsx>(?:\{-?)?\s{0,40}+/\*)|\{(?P<liquid>%-? ?comment\b)|\{(?P<jinja>#-?\s)|\{(?P<kramdown>::comment\})"
    rb"|\{(?P<jsx_line>(?>\s{0,40}+//[^\n]{0,400}+){1,40}+\s{1,40}+\})"
    rb"|<(?P<element>div|span|p|section|details|table|tr|ul|li|a)(?:\s++[\w-]++(?:=\"[^\"<>]*+\"|='[^'<>]*+')?){0,20}?"
    rb"\s++(?:hidden(?=[\s>]|=[\"'])|style=[^<>=]{0,200}?display: ?[\"']?none)[^<>]*+(?<!/)>"
)
_CLOSING = {
    "html": re.compile(rb"-->"),
    "script": re.compile(rb"</(?:script|style)\s*+>", re.IGNORECASE),
    "jsx": re.compile(rb"\*/\s*+-?\}\}?"),
    "liquid": re.compile(rb"\{%-? ?endcomment ?-?%\}"),
    "jinja": re.compile(rb"#\}"),
    "kramdown": re.compile(rb"\{:/(?:comment)?\}"),
    "obsidian": re.compile(rb"%%"),
    "remark": re.compile(rb"(?=\n[ \t]*+\n)"),
    "module": re.compile(rb"(?=\n[ \t]*+\n(?![\s})\]]))"),
}
_BEFORE_SCRIPT = re.compile(rb"[\n>] {0,3}\Z")
"""Text before a ``<script>`` that runs; any other is named in a sentence, or stands in an indented example."""
_COMMENT = re.compile(rb"<!--|\]:[ \t]*+(?:#|<>)")
_IMPORT = re.compile(rb"import\s[^'\"`]{0,400}?\bfrom ['\"]")
_DIRECTIVE = re.compile(rb"[ \t]*+(?:\{(?!code|r\b|python)([a-z-]++)\}|mdx-code-block)")
_HIDDEN_DIRECTIVES = (b"toctree", b"contents", b"comment", b"todo", b"raw", b"include")
_RST_COMMENT = re.compile(rb"^[ \t]*+\.\.(?=\s)(?! [\w:-]{1,80}::).*+(?>\n++[ \t].*+)*+", re.MULTILINE)
_TARGET = rb"(?:\([^()\n]{0,999}+\)|\[[^\[\]\n]{0,200}+\])"
_IMAGE = rb"!\[[^\[\]]{0,200}+\]" + _TARGET + b"?"
_BADGES = re.compile(rb"\[" + _IMAGE + rb"\]" + _TARGET + rb"|(?=!\[[^)\n]{0,200}(?:shields\.io|badge))" + _IMAGE)
_LINK_LIST = re.compile(
    rb"(?>\n[ \t]*+(?:[-*+]|\d{1,3}\.)[ \t]++[*_]{0,2}\[.{1,300}?(?:\n[^\[\n]{1,200}?)?\]\(#[^)\n]*+\)[*_ \t]*+(?=\n"
    rb"|\Z)){2,}+"
)
_ANNOUNCEMENT = re.compile(rb"(?:\w+ ){4}\S+:\s*\Z")


@dataclass(slots=True)
class Layout:
    """Result of the first pass over a file.

    Attributes:
        title: Title from the front matter, with its markup.
        title_range: Position of that title.
        hidden: Ranges that are never quoted.
        fences: End of each fenced code block, by the start of its first line.
    """

    title: str = ""
    title_range: Range = (0, 0)
    hidden: list[Range] = field(default_factory=list)
    fences: dict[int, int] = field(default_factory=dict)


def layout_of(view: bytes, *, is_mdx: bool) -> Layout:
    """Find the title, the hidden text and the code blocks of a file."""
    layout = Layout(hidden=data_urls(view))
    at = 0
    if front := _FRONT_MATTER.match(view):
        at = front.end()
        layout.hidden.append((0, at))
        if (title := _TITLE.search(front[0])) and b"<!--" not in title[0]:
            layout.title_range = title.span(title.lastindex or 0)
            layout.title = title[title.lastindex or 0].decode().replace("''", "'").replace('\\"', '"')
    _Lexer(view, layout, is_mdx=is_mdx).run(at)
    layout.hidden += _navigation(blanked(view, layout.fences.items()))
    return layout


class _Lexer:
    """Single pass over comments and fences.

    It searches a copy with a line feed in front, since patterns that start with a literal are much faster than ``^``.
    So a match that starts with a line feed has the position of its line in the view; all others are one too high.
    """

    def __init__(self, view: bytes, layout: Layout, *, is_mdx: bool) -> None:
        self._view, self._layout, self._is_mdx = view, layout, is_mdx
        self._padded = b"\n" + view + b"\n"
        self._fence_end, self._is_in_doubt = 0, False
        self._hidden_until: dict[str | None, int] = {}
        self._unclosed: set[str] = set()

    def run(self, at: int) -> None:
        """Search on inside all hidden text but HTML comments, since a comment of another kind may reach
        beyond its end.
        """
        while found := _OPENING.search(self._padded, at):
            at = found.start() + 1
            if found.lastgroup == "fence":
                at = self._fence(found)
            elif found.start() >= self._hidden_until.get(found.lastgroup, 0) and (hidden := self._hidden(found)):
                self._layout.hidden.append(hidden)
                self._hidden_until[found.lastgroup] = hidden[1]
                at = hidden[1] if found.lastgroup == "html" else at

    def _hidden(self, found: re.Match[bytes]) -> Range | None:
        view, kind = self._view, found.lastgroup or ""
        start = found.start() - (not found[0].startswith(b"\n"))
        if kind == "definition":
            return start, found.end() - 1
        if kind == "line":
            return start, line_end(view, start)
        if kind == "module" and not self._is_module(start):
            return None
        if kind == "script" and not _BEFORE_SCRIPT.search(self._padded, max(0, start - 4), start + 1):
            return None
        if kind in self._unclosed or is_inline_code(self._padded, start + 1):
            return None
        if kind in ("aside", "jsx_line"):
            return start, found.end() - 1
        if kind == "element":
            return start, _element_end(view, start, found[kind])
        if closing := _CLOSING[kind].search(view, found.end() - 1):
            return start, closing.end()
        if kind in ("script", "jinja", "liquid", "obsidian") or (kind == "jsx" and not self._is_mdx):
            self._unclosed.add(kind)
            return None
        return start, len(view)

    def _is_module(self, start: int) -> bool:
        """Return whether a line that begins with ``import`` or ``export`` is JavaScript, and not part of a sentence."""
        above = self._view[max(0, start - 100) : max(0, start - 1)].rpartition(b"\n")[2].strip()
        return bool(_IMPORT.match(self._view, start)) or (
            self._is_mdx and (not above or above.startswith((b"#", b"---", b"{", b"<", b"```")))
        )

    def _fence(self, found: re.Match[bytes]) -> int:
        """Record a code block, and return where the search goes on: after it, or inside if it may hold comments."""
        start = found.start()
        if start < max([self._fence_end, *self._hidden_until.values()]):
            return found.end()
        end, is_certain = _fence_end(self._view, start, found["margin"], found["fence"])
        # After one doubtful block, a renderer may take each closing fence for an opening one.
        self._is_in_doubt |= not is_certain
        if self._is_in_doubt and _COMMENT.search(self._view, start, end):
            is_certain = False
        self._fence_end = self._layout.fences[start] = end
        if directive := _DIRECTIVE.match(self._padded, found.end()):
            if directive[1] in _HIDDEN_DIRECTIVES:
                self._layout.hidden.append((start, end))
            self._layout.hidden += (comment.span() for comment in _RST_COMMENT.finditer(self._view, start, end))
        return end if is_certain and not directive else found.end()


def _element_end(view: bytes, start: int, name: bytes) -> int:
    """Return the end of an HTML element, which may contain others of its name."""
    depth = 0
    for tag in re.compile(rb"<%s[\s>]|(</%s>)" % (name, name)).finditer(view, start):
        depth += -1 if tag[1] else 1
        if not depth:
            return tag.end()
    return len(view)


def _fence_end(view: bytes, start: int, margin: bytes, fence: bytes) -> tuple[int, bool]:
    """Return the end of a code block, and whether all renderers agree: a fence closes it, and all lines are aligned
    with it.
    """
    at, is_aligned = line_end(view, start), True
    column, is_quoted = len(margin.expandtabs()), b">" in margin
    while at < len(view):
        line = view[at : line_end(view, at)]
        words = line.strip(b" \t\n>" if is_quoted else None)
        if words and column > 1 and (b">" not in line if is_quoted else indent_of(line) < column):
            is_aligned = False
        if words.startswith(fence) and not words.strip(fence[:1]) and indent_of(line) < column + 4:
            return at + len(line), is_aligned and indent_of(line) <= max(3, column)
        if (is_quoted and not line.lstrip().startswith(b">")) or (
            not is_quoted and column > 1 and _leaves_item(line, column)
        ):
            break
        at += len(line)
    return at, False


def _leaves_item(line: bytes, column: int) -> bool:
    """Return whether a line ends an indented code block; below four columns the block need not be in a list."""
    return (
        not line[:1].isspace() if column > 3 else not line[:1].isspace() and (b"<!--" in line or line.startswith(b"##"))
    )


def _navigation(view: bytes) -> list[Range]:
    """Find badges and tables of contents. A list of links that a sentence announces is content, and stays."""
    found = (
        [badge.span() for badge in _BADGES.finditer(view) if not _is_in_row(view, badge.start())]
        if b"![" in view
        else []
    )
    for links in _LINK_LIST.finditer(b"\n" + view) if b"](#" in view else ():
        if not _ANNOUNCEMENT.search(view, max(0, links.start() - 80), links.start()):
            found.append((links.start(), links.end() - 1))
    return found


def _is_in_row(view: bytes, at: int) -> bool:
    """Return whether a position is in a table row or list item, which would fall apart if a badge were cut out."""
    return view[max(0, at - 1_000) : at].rpartition(b"\n")[2].lstrip().startswith((b"|", b"- ", b"* "))
