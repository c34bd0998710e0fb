"""Secret scanner of the indexer: a part of a file that seems to contain a secret is not indexed, only counted.

It looks for tokens of known formats, private keys in PEM, passwords in URLs, and ``name = value`` where the name means
a secret and the value looks random. Every regular expression is bounded, so that the time grows only linearly with the
text.
"""

from __future__ import annotations

import functools
import math
import re
from collections import Counter
from collections.abc import Callable, Iterator

from mesh.base.known_secrets import ANY_TOKEN
from query.search.spans import Range, merged

_KEY_BLOCK = re.compile(
    r"----[- ]BEGIN (?:[A-Z0-9]{1,20} ){0,4}(?:PRIVATE KEY(?: "
    r"BLOCK)?|OpenVPN Static key V1)[- ]----|-User-Key-File-[0-9]:"
)
_KEY_BLOCK_END = re.compile(r"-----END (?:[A-Z0-9]{1,20} ){0,4}PRIVATE KEY(?: BLOCK)?-----")
KEY_BLOCK_CHARS_MAX = 20_000
"""Characters after the start of a private key that are left out if its end is missing."""
_IN_ADDRESS = r"(?i)[a-z][a-z0-9+.-]{1,20}://[^\s/:@'\"<>{}$]{0,100}:([^\s/'\"`]{3,200})@"
_AUTHORIZATION = r"(?i)\b(?:bearer|basic|token)\s+([A-Za-z0-9+/_.~-]{20,500}={0,2})"
_NAMED = (
    r"(?i)(?=[acepst])(?:passw(?:or)?d|pwd|passphrase|secret|token|api[_-]?key|apikey|access[_-]?key|private[_-]?key|"
    r"auth[_-]?key"
    r"|signing[_-]?key|encryption[_-]?key|client[_-]?secret|credentials?)[\w-]{0,40}[\"'`]?\s{0,4}(?::=|=>|[:=])\s{0,4}"
    r"(?:\(\s{0,4})?[brfu]{0,2}([\"'`]?)([^\s\"'`]{8,500})\1"
)
_TYPED = (
    r"(?:(?<![A-Za-z0-9])[A-Z0-9_]{0,40}(?<!BY)(?<!COM)(?:PASS|PASSWORD|PASSWD|PWD|PW|PASSPHRASE|SECRET|TOKEN|"
    r"API_?KEY)=(?![\"'`/~.])"
    r"|\s(?:-u|--user)[ =][\"']?(?![0-9]{1,5}:[0-9]{1,5}\b)[^\s:\"'<>$/-][^\s:\"'<>$/]{0,63}:(?!//)"
    r"|\b(?:PASSWORD|password|IDENTIFIED BY|identified "
    r"by)\s{1,4}(?=['\"])|\bsshpass\s{1,4}-p\s{0,4}|\bmysql[a-z]{0,8}\s[^\n|;&]{0,160}?(?<=\s)-p"
    r"|\bpass:(?=\S))([\"']?)([^\s\"'`]{4,200})\1"
)
"""Places where people type passwords: any value there counts as a secret, except a placeholder."""
_LIKELY = (
    r"(?:\b[Xx]-[A-Za-z-]{0,24}?(?:[Aa]uth|[Kk]ey|[Tt]oken|[Ss]ecret)[A-Za-z-]{0,16}:\s{0,4}|[?&](?:key|sig|signature|"
    r"token|secret|password)="
    r"|(?<![\w-])--?(?:pass|pw|password|passphrase|token|secret|api-key)[ "
    r"=]{1,4}|(?<![A-Za-z])(?:[a-z0-9_]{0,24}_)?(?:pass|pw)="
    r"|\blogin\s{1,4}\S{1,64}\s{1,4}password\s{1,4})([\"']?)([^\s\"'`&]{6,200})"
)
"""Places where a value counts as a secret if it contains both letters and digits."""
_LITERAL = (
    r"(?:(?i:passw(?:or)?d|passphrase|\bpwd)|(?<![A-Za-z0-9])[A-Z0-9_]{0,40}(?:TOKEN|SECRET|API_?KEY))[\"'`]?\s{0,"
    r"4}(?::=|=>|[:=])\s{0,4}"
    r"[brfu]{0,2}([\"'])((?:(?!\1)[^\\\n]|\\.){4,200})\1"
)
"""Places where any quoted value counts as a secret if it is a single word."""
_ASSIGNED = (
    r"(?i)(?=[apst_-])(?:passw(?:or)?d|passphrase|secret|token|[_-](?:key|pass|pwd?|auth)|(?:api|access|secret|"
    r"private) ?key)(?:\[\])?[\"'`*]{0,3}"
    r"(?:(?:\??:[ \t]{0,4}[\w&'\[\]|. ]{1,32}?| string)?[ \t]{0,40}[:?+]{0,2}=|[ \t]{0,40}[:|>\uff1a]\*{0,2}| is:?|[ "
    r"\t](?=[ \t]{0,40}\"))"
    r"[ \t]{0,40}(?:b?[\"'`])?([!#-&(-;=?-_a-~]{6,200})"
)
"""Values after a name in YAML, Makefiles, XML, tables, sentences, ``#define`` and declarations with a type."""
_OPTION = (
    r"(?:\b(?:login|twine|redis-cli|codecov|publish|nuget|mongo[a-z]{0,8}|sqlcmd)\b[^\n|;&]{0,160}? -[pPatk]"
    r"|--[a-z-]{0,24}(?:auth|token|password|secret|api-?key)|_auth(?:Token)?|-(?:store|key)pass)[ "
    r"=]{1,4}[\"'\\]{0,2}([^\s\"'`&\\]{6,200})"
)
"""Options with which scripts and CI jobs log in."""
_STATED = (
    r"(?i)(?:password|passphrase|token|secret)(?: (?:for|of|to|on)(?: \S{1,40}){1,4}?)?(?:\s(?:is|was)(?: now)?:?|:)"
    r"\s{1,4}[\"'`]?(?!1password|[0-9]{1,4}-?(?:bit|byte|char|digit|hour|day|min)|[hre]s(?:256|384|512)\b)"
    r"([^\s\"'`)]{6,200})"
)
"""Values in sentences, except for words that describe one."""
_AS_USER = r"://([A-Za-z0-9_-]{20,200})(?::[\w-]{0,20})?@"
"""A token in the place of a URL's user."""
_PLACEHOLDER = re.compile(
    r"[<>{}()\[\]*]|\$[A-Za-z_{(]|\.\.\.|x{4}|your|example|sample|dummy|placeholder|changeme|change-me|redacted|"
    r"insert|replace|"
    r"123456|abcdef|foobar|passw|secret|\A(?:none|null|true|false|self|os|env|settings|config|str|string|token|pass|"
    r"pw|pwd|api_?key|user"
    r"|bearer|basic|hidden|test|required|optional)\b",
    re.IGNORECASE,
)
_CODE_WORD = re.compile(r"[A-Za-z_]+(?:[._/-][A-Za-z_]+)*[,;:.]*\Z")
_WHOLE_CHARS_MIN = 24
"""Characters from which a value counts as complete, so that dots after it end the sentence. A shorter value that ends
with dots was abbreviated by its author and is no secret."""
_TECHNICAL = re.compile(
    r"(?i)https?://|[&:]|(?:base|sha|utf|u?int|float|md|argon|pbkdf|oauth|ed|rsa|aes|x)-?[0-9]{1,5}[a-z_-]{0,16}[,"
    r";.]?\Z"
)
"""Links, references, and names of types and algorithms, which have digits without being passwords."""
_CONSTANT = re.compile(r"[A-Z_]{1,40}[,;.)]?\Z")
ENTROPY_BITS_MIN = 3.0
"""Entropy per character, in bits, from which a value after a secret name counts as random."""
_NAME_WORDS = b"pass pw secret token key auth credential"
_RULES: tuple[tuple[str, list[bytes], Callable[[re.Match[str]], object]], ...] = (
    (_IN_ADDRESS, [b"://"], lambda match: not _PLACEHOLDER.search(match[1])),
    (_AS_USER, [b"://"], lambda match: _is_random(match[1])),
    (_AUTHORIZATION, b"bearer basic token".split(), lambda match: _is_random(match[1])),
    (
        _NAMED,
        _NAME_WORDS.split(),
        lambda match: _is_random(match[2]) or (match[1] and _is_password(match[2], match[0])),
    ),
    (_TYPED, b"pass pw secret token key= -u identified mysql".split(), lambda match: _is_chosen(match[2])),
    (
        _LIKELY,
        b"x- key= -key sig= signature= token secret pass pw login".split(),
        lambda match: _is_chosen(match[2]) and _is_mixed(match[2]),
    ),
    (
        _LITERAL,
        b"pass pwd token secret apikey api_key".split(),
        lambda match: " " not in match[2] and _is_chosen(match[2]),
    ),
    (_ASSIGNED, _NAME_WORDS.split(), lambda match: _is_assigned(match[1], match[0])),
    (_OPTION, [b" -", b"_auth"], lambda match: _is_chosen(match[1]) and _is_mixed(match[1])),
)
"""Each expression, words of which every match has one in its first line, and the test of its value. An expression is
compiled when it is first needed, and runs only on lines with such a word."""
_WORDS = {word for _, words, _ in _RULES for word in words}
_REACH = 80
"""Characters after such a line in which a value may begin."""
_TOKEN_BYTES = bytes(ord("x" if chr(code).isalnum() or chr(code) in "_-./+=%&$:?" else " ") for code in range(256))
"""Table that turns the characters of known tokens into ``x``; each token has at least 15 in a row."""


def secret_ranges(text: str) -> list[Range]:
    """Find parts of a text that look like secrets.

    Args:
        text: A whole file of at most 1 MiB, or a heading or path. Whole files are scanned, so that a secret is found
            even if it lies across two spans.

    Returns:
        Ranges of characters, in no order; a private key is one range from start to end.
    """
    folded = text.encode("ascii", errors="replace").lower()
    found = list(_key_blocks(text))
    for run in re.finditer(rb"xxxxxxxxxxxxxxxx*", folded.translate(_TOKEN_BYTES)):
        found += map(re.Match.span, _compiled(ANY_TOKEN).finditer(text, *run.span()))
    lines = {word: list(_lines_with(folded, word)) for word in _WORDS if word in folded}
    for expression, words, is_secret in _RULES if lines else ():
        for start, end in merged(line for word in words for line in lines.get(word, ())):
            found.extend(match.span() for match in _compiled(expression).finditer(text, start, end) if is_secret(match))
    return found


@functools.cache
def _compiled(expression: str) -> re.Pattern[str]:
    return re.compile(expression)


def _lines_with(folded: bytes, word: bytes) -> Iterator[Range]:
    """Find the lines that contain a word, each with the line end before it and the lines within _REACH after it."""
    line_end = end = 0
    while (at := folded.find(word, line_end)) >= 0:
        line_end = folded.find(b"\n", at) + 1 or len(folded)
        if end <= line_end + _REACH:
            end = folded.find(b"\n", line_end + _REACH) + 1 or len(folded)
        yield max(0, folded.rfind(b"\n", 0, at)), end


def _key_blocks(text: str) -> Iterator[Range]:
    """Find PEM private keys; the search continues after each one, so that many start lines cost no more than one."""
    at = 0
    while match := _KEY_BLOCK.search(text, at):
        limit = min(len(text), match.end() + KEY_BLOCK_CHARS_MAX)
        end = _KEY_BLOCK_END.search(text, match.end(), limit)
        at = end.end() if end else limit
        yield match.start(), at


def has_key_block(text: str) -> bool:
    """Return whether a private key starts in a text; it is the only secret that reaches far beyond its first line."""
    return _KEY_BLOCK.search(text) is not None


def has_secret(text: str) -> bool:
    """Return whether a text seems to contain a secret."""
    return bool(secret_ranges(text))


def states_secret(text: str) -> bool:
    """Return whether prose gives a password or token of letters and digits, even one too short to look random."""
    values = _compiled(_STATED).findall(text)
    return any(
        _is_mixed(one) and not _TECHNICAL.match(one) and not one.startswith((*"/~$<[(", "./", "op://"))
        for one in values
    )


def _is_random(value: str) -> bool:
    """Return whether a value looks like a random key and not like words or code."""
    trimmed = value.rstrip(".,;")
    value = trimmed if len(trimmed) >= _WHOLE_CHARS_MIN else value
    if len(value) < 12 or _PLACEHOLDER.search(value) or _CODE_WORD.match(value):
        return False
    if not _is_mixed(value):
        return False
    counts = Counter(value)
    bits = -sum(n / len(value) * math.log2(n / len(value)) for n in counts.values())
    return bits >= ENTROPY_BITS_MIN


def _is_password(value: str, whole: str) -> bool:
    """Return whether a quoted value after a name such as ``password`` could be a password chosen by a person."""
    if not re.match(r"passw|pwd|passphrase", whole, re.IGNORECASE) or _PLACEHOLDER.search(value):
        return False
    return _is_mixed(value)


def _is_assigned(value: str, whole: str) -> bool:
    """Return whether a value of _ASSIGNED is a secret: random, or letters and digits after a password's or a variable's
    name.
    """
    if not _is_chosen(value) or _TECHNICAL.match(value):
        return False
    if re.match(r"(?i:[_-]?p[aw])|TOKEN|SECRET|API", whole):
        return _is_mixed(value)
    return _is_random(value)


def _is_mixed(value: str) -> bool:
    return bool(re.search(r"[0-9]", value)) and bool(re.search(r"[A-Za-z]", value))


def _is_chosen(value: str) -> bool:
    """Return whether a value could be a password, and not a placeholder, reference, constant or path."""
    return not (_PLACEHOLDER.search(value) or _CONSTANT.match(value) or value.startswith(("/", "./", "~/", "$", "%")))
