"""Rules for likely secrets: a name or place means a secret, and the value looks like one. They spare prose and code."""

from __future__ import annotations

import re

from mesh.base.secret_scan.rule import Rule, compiled, entropy_bits, is_mixed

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
_PLACEHOLDER = (
    r"(?i)[<>{}()\[\]*]|\$[A-Za-z_{(]|\.\.\.|x{4}|your|example|sample|dummy|placeholder|changeme|change-me|redacted|"
    r"insert|replace|"
    r"123456|abcdef|foobar|passw|secret|\A(?:none|null|true|false|self|os|env|settings|config|str|string|token|pass|"
    r"pw|pwd|api_?key|user"
    r"|bearer|basic|hidden|test|required|optional)\b"
)
_CODE_WORD = re.compile(r"[A-Za-z_]+(?:[._/-][A-Za-z_]+)*[,;:.]*\Z")
_WHOLE_CHARS_MIN = 24
"""Characters from which a value counts as complete, so that dots after it end the sentence. A shorter value that ends
with dots was abbreviated by its author and is no secret."""
_TECHNICAL = (
    r"(?i)https?://|[&:]|(?:base|sha|utf|u?int|float|md|argon|pbkdf|oauth|ed|rsa|aes|x|[hre]s(?=256|384|512))"
    r"-?[0-9]{1,5}[a-z_-]{0,16}[,;.]?\Z"
)
"""Links, references, and names of types and algorithms, which have digits without being passwords."""
_CONSTANT = re.compile(r"[A-Z_]{1,40}[,;.)]?\Z")
ENTROPY_BITS_MIN = 3.0
"""Entropy per character, in bits, from which a value after a secret name counts as random."""
_NAME_WORDS = "pass,pw,secret,token,key,auth,credential"
RULES = (
    Rule("://", _IN_ADDRESS, lambda match: not compiled(_PLACEHOLDER).search(match[1])),
    Rule("://", _AS_USER, lambda match: _is_random(match[1])),
    Rule("bearer,basic,token", _AUTHORIZATION, lambda match: _is_random(match[1])),
    Rule(_NAME_WORDS, _NAMED, lambda match: _is_random(match[2]) or (match[1] and _is_password(match[2], match[0]))),
    Rule("pass,pw,secret,token,key=,-u,identified,mysql", _TYPED, lambda match: _is_chosen(match[2])),
    Rule(
        "x-,key=,-key,sig=,signature=,token,secret,pass,pw,login",
        _LIKELY,
        lambda match: _is_chosen(match[2]) and is_mixed(match[2]),
    ),
    Rule("pass,pwd,token,secret,apikey,api_key", _LITERAL, lambda match: " " not in match[2] and _is_chosen(match[2])),
    Rule(_NAME_WORDS, _ASSIGNED, lambda match: _is_assigned(match[1], match[0])),
    Rule(" -,_auth", _OPTION, lambda match: _is_chosen(match[1]) and is_mixed(match[1])),
)
"""Each match has one of its rule's words in its first line, so only such lines are searched."""


def states_secret(text: str) -> bool:
    """Return whether prose gives a password or token of letters and digits, even one too short to look random."""
    values = compiled(_STATED).findall(text)
    return any(
        is_mixed(one) and not compiled(_TECHNICAL).match(one) and not one.startswith((*"/~$<[(", "./", "op://"))
        for one in values
    )


def _is_random(value: str) -> bool:
    """Return whether a value looks like a random key and not like words or code."""
    trimmed = value.rstrip(".,;")
    value = trimmed if len(trimmed) >= _WHOLE_CHARS_MIN else value
    if len(value) < 12 or compiled(_PLACEHOLDER).search(value) or _CODE_WORD.match(value):
        return False
    return is_mixed(value) and entropy_bits(value) >= ENTROPY_BITS_MIN


def _is_password(value: str, whole: str) -> bool:
    """Return whether a quoted value after a name such as ``password`` could be a password chosen by a person."""
    if not re.match(r"passw|pwd|passphrase", whole, re.IGNORECASE) or compiled(_PLACEHOLDER).search(value):
        return False
    return is_mixed(value)


def _is_assigned(value: str, whole: str) -> bool:
    """Return whether a value of _ASSIGNED is a secret: random, or letters and digits after a password's or a variable's
    name.
    """
    if not _is_chosen(value) or compiled(_TECHNICAL).match(value):
        return False
    if re.match(r"(?i:[_-]?p[aw])|TOKEN|SECRET|API", whole):
        return is_mixed(value)
    return _is_random(value)


def _is_chosen(value: str) -> bool:
    """Return whether a value could be a password, and not a placeholder, reference, constant or path."""
    return not (
        compiled(_PLACEHOLDER).search(value) or _CONSTANT.match(value) or value.startswith(("/", "./", "~/", "$", "%"))
    )
