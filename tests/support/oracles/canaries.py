"""Canaries for the bodies of real files: declarations that would be quoted if they stood outside the body."""

from __future__ import annotations

import random

CANARIES = {
    "python": b'def Canary7():\n    """Canary7 words."""\n',
    "go": b"// Canary7 words.\ntype Canary7 int\n",
    "rust": b"/// Canary7 words.\npub fn Canary7() {}\n",
    "java": b"/** Canary7 words. */\npublic class Canary7 {}\n",
    "javascript": b"/** Canary7 words. */\nCanary7(a)\n{}\n/** Canary7 words. */\nexports.Canary7 = function () {};\n",
    "c": b"/** Canary7 words. */\nint Canary7(int a) {}\n",
}
DAMAGE = (
    b"}",
    b"{",
    b"(",
    b")",
    b"[",
    b"]",
    b'"',
    b"'",
    b"`",
    b"@ ? $",
    b"class",
    b"if (",
    b"a <b",
    b"=> =",
    b"new syntax { a b } c",
    b"\\",
)


def planted(
    language: str, data: bytes, marks: list[tuple[str, int, int]], damage: bytes, chance: random.Random
) -> bytes:
    """Put a canary into every body, and a syntax error before one of them."""
    bodies = sorted({(start, end) for kind, start, end in marks if kind == "body"}, reverse=True)
    damaged = chance.choice(bodies) if bodies else None
    for start, end in bodies:
        text = (damage if (start, end) == damaged else b"") + b"\n" + CANARIES[language]
        if language != "python":
            at = data.index(b"{", start) + 1
            data = data[:at] + b"\n" + text + data[at:]
        elif (indent := data[data.rfind(b"\n", 0, start) + 1 : start]).isspace():
            data = data[:start] + text.replace(b"\n", b"\n" + indent) + data[start:]
        elif start < end:
            data = data[:start] + (b"; Canary7()" if data[start - 1] in b"'\"" else b"Canary7(); ") + data[start:]
    return data
