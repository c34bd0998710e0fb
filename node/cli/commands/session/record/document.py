"""Writes a conversation as Markdown or as one HTML file. In both, all that people and agents wrote stays text."""

from __future__ import annotations

import re
from base64 import b64encode
from collections.abc import Iterable, Iterator, Mapping
from hashlib import sha256
from html import escape
from typing import Any

from node.cli.commands.session.record.highlights import SPACES, Part
from node.cli.console import shown

CUT = "The conversation goes on; the rest is left out."
_STYLE = """
:root{color-scheme:light dark;--dim:light-dark(#59636e,#9198a1);--box:light-dark(#f3f5f7,#1e2228);--red:light-dark(#b3261e,#f47067)}
body{font:16px/1.5 system-ui,sans-serif;max-width:52rem;margin:2rem auto;padding:0 1rem;overflow-wrap:anywhere}
h1{font-size:1.5rem;margin:0}h2,header p,footer{font-size:.85rem;color:var(--dim)}h2{margin:1.6rem 0 .3rem}
.text,.notice,pre{white-space:pre-wrap;margin:.5rem 0}.notice{color:var(--dim);font-style:italic}footer{margin-top:2rem}
.user{border-left:3px solid #4493f8;background:var(--box);padding:.5rem .8rem}
details{background:var(--box);border-radius:6px;margin:.4rem 0;padding:.3rem .7rem}
summary,pre{font:13px/1.45 ui-monospace,Menlo,Consolas,monospace}summary{cursor:pointer}
.failed summary,del{color:var(--red)}ins{color:light-dark(#1a7f37,#6bc46d)}ins,del{text-decoration:none}.result{color:var(--dim)}
"""  # noqa: E501
_POLICY = (
    f"default-src 'none'; style-src 'sha256-{b64encode(sha256(_STYLE.encode()).digest()).decode()}'; "
    "base-uri 'none'; form-action 'none'; require-trusted-types-for 'script'"
)
_BLANK = re.compile(f"([\\t\\n{SPACES}])")
_FOOT = "Secrets that were recognised are replaced, and long texts end with an ellipsis."


def title_of(facts: Mapping[str, Any]) -> str:
    """Name a session by its project and title."""
    return shown(": ".join(filter(None, (facts["project"], facts["title"] or f"session {facts['session'][:8]}"))))


def _about(facts: Mapping[str, Any]) -> str:
    return shown(", ".join(filter(None, (facts["agent"], facts["model"], f"session {facts['session']}"))))


def _printable(text: str) -> str:
    pieces = _BLANK.split(re.sub("\r\n?", "\n", text).strip("\n"))
    return "".join(piece if at % 2 else shown(piece) for at, piece in enumerate(pieces))


def _headed(parts: Iterable[Part]) -> Iterator[tuple[str, Part]]:
    """Yield each part with the heading of the turn that it begins, or an empty one."""
    role = None
    for part in parts:
        at = f", {part['at'][:10]} {part['at'][11:16]} UTC" if part["at"] else ""
        at += ", rewound" * ("rewound" in part)
        yield ("Prompt" + at if part["role"] == "user" else "Agent" + at if part["role"] != role else ""), part
        role = part["role"]


def _call(part: Part) -> tuple[str, list[tuple[str, str]]]:
    """Return the first line of a tool call, and its blocks with their kinds."""
    subject = _printable(part["text"])
    line = subject.partition("\n")[0][:160]
    others = (
        ""
        if part["diff"]
        else "\n".join(f"{name}: {value}" for name, value in (part["input"] or {}).items() if value != part["text"])
    )
    blocks = (
        ("text", "" if line == subject or part["diff"] else subject),
        ("text", others),
        ("diff", part["diff"]),
        ("result", part["result"]),
    )
    return f"{shown(part['tool'])}: {line}{' …' * (line != subject)}", [
        (kind, _printable(text)) for kind, text in blocks if text
    ]


def markdown(facts: Mapping[str, Any], parts: Iterable[Part]) -> Iterator[str]:
    """Yield the document. Every text is code, which is the only place where no renderer makes links, pictures or
    mentions of it.
    """
    yield f"# {_code(title_of(facts))}\n\n{_code(_about(facts))}\n\n"
    for heading, part in _headed(parts):
        yield f"## {heading}\n\n" if heading else ""
        if part["tool"] is None:
            yield "Notice:\n\n" * (part["kind"] != "text") + _fenced(_printable(part["text"]), "text")
        else:
            line, blocks = _call(part)
            yield f"{'**Failed:**' if part['ok'] is False else 'Call:'} {_code(line)}\n\n"
            yield from (_fenced(text, "diff" if kind == "diff" else "text") for kind, text in blocks)
    yield f"{CUT} " * facts["cut"] + f"{_FOOT}\n"


def _ticks(text: str, least: int) -> str:
    return "`" * max(least, max(map(len, re.findall("`+", text)), default=0) + 1)


def _code(line: str) -> str:
    return f"{(ticks := _ticks(line, 1))} {line} {ticks}"


def _fenced(text: str, language: str) -> str:
    return f"{(ticks := _ticks(text, 3))}{language}\n{text}\n{ticks}\n\n"


def html(facts: Mapping[str, Any], parts: Iterable[Part]) -> Iterator[str]:
    """Yield the page, whose policy lets it run and load nothing."""
    title = escape(title_of(facts))
    yield (
        '<!doctype html>\n<html><head><meta charset="utf-8"><meta http-equiv="Content-Security-Policy" '
        f'content="{_POLICY}">\n'
        f'<meta name="viewport" content="width=device-width,initial-scale=1"><title>{title}</title><style>{_STYLE}</'
        "style></head>\n"
        f"<body><header><h1>{title}</h1><p>{escape(_about(facts))}</p></header>\n"
    )
    for heading, part in _headed(parts):
        yield f"<h2>{escape(heading)}</h2>\n" if heading else ""
        if part["tool"] is None:
            kind = "text user" if part["role"] == "user" else "text" if part["kind"] == "text" else "notice"
            yield f'<div class="{kind}" dir="auto">{escape(_printable(part["text"]))}</div>\n'
        else:
            line, blocks = _call(part)
            start = (
                f'<details class="failed" open><summary>{part.get("outcome", "failed")}: '
                if part["ok"] is False
                else f"<details{' open' * bool(part['diff'])}><summary>"
            )
            body = "".join(
                f'<pre class="{kind}">{_diff(text) if kind == "diff" else escape(text)}</pre>' for kind, text in blocks
            )
            yield f"{start}{escape(line)}</summary>{body}</details>\n"
    yield f"<footer>{f'{CUT} ' * facts['cut']}{_FOOT}</footer></body></html>\n"


def _diff(text: str) -> str:
    forms = {"+": "<ins>{}</ins>", "-": "<del>{}</del>"}
    return "\n".join(forms.get(line[:1], "{}").format(escape(line)) for line in text.split("\n"))
