"""Redaction rules for secrets that are announced by a name: ``password=...``, options, HTTP headers, login commands.

A value is replaced as a whole, with nested and escaped quotes and any text joined to a closing quote. Every regular
expression is bounded or possessive, so that the time it takes grows only linearly with the text.
"""

from __future__ import annotations

import re

from hive.redaction.prefilter import Prefiltered

_WORD = (
    r"(?P<word>[Pp]assw(?:or)?d|PASSW(?:OR)?D|[Pp]assphrase|PASSPHRASE|[Ss]ecret|SECRET|[Tt]oken|TOKEN|[Cc]redential|"
    r"CREDENTIAL"
    r"|(?:[Aa]pi|API|[Aa]ccess|ACCESS|[Pp]rivate|PRIVATE|[Ss]igning|SIGNING|[Ee]ncryption|ENCRYPTION|[Aa]uth|AUTH)[_-]?"
    r"(?:[Kk]ey|KEY)|[A-Za-z0-9]_(?:KEY|AUTH|PAT|PWD|CREDS|DSN|COOKIE|SALT)(?![A-Za-z])|\b[Pp]wd(?=\s?=\s?[^/~\s]))"
)
_KEYWORDS = "passw passphrase secret token credential key _auth _pat pwd _creds _dsn _cookie _salt"
_SHORT_NAME = (
    r"(?<![A-Za-z0-9])(?:\w{0,24}_)?(?:pass|pw)=|(?<![A-Z0-9])[A-Z0-9_]{0,24}(?<!BY)(?<!COM)(?:PASS|PW)=|"
    r"(?<![A-Za-z0-9_])(?:KEY|PIN)="
)
_ESCAPED_QUOTES = r"\\{1,3}\"[^\"\n]++\"?|\\{1,3}'[^'\n]++'?"
_QUOTES = r"\"(?>[^\"\\\n]|\\.)++\"|'(?>[^'\\\n]|\\.)++'|`[^`\n]++`"
_JOINED = r"[\"'](?=[\w$])[^\s\"'`;&|<>]++[\"']?"
_BARE = r"(?:\\[^\n\"']|\$\([^()\n]{0,200}\)|[^\s\"'`;&|<>()\\])"
_VALUE = (
    rf"(?P<value>{_ESCAPED_QUOTES}|(?:(?:{_QUOTES})(?![^\w$\\])|[\"'`][^\"'`\n"
    rf"]++(?![\"'`])|&?{_BARE})(?>{_BARE}|{_JOINED})*+|{_QUOTES})"
)

_ASSIGNED = Prefiltered(
    _KEYWORDS, _WORD + r"(?P<suffix>[\w.-]{0,24})[\\\"'\]]{0,4}(?P<sign>\s{0,4}(?::=|=>|={1,2}|:)\s{0,4})" + _VALUE
)
_FLAG = Prefiltered(
    _KEYWORDS, r"(?<![\w-])--?[\w-]{0,24}?" + _WORD + r"(?P<suffix>[\w-]{0,24})(?P<sign>\s{1,4})(?!-)" + _VALUE
)
_SHORT = Prefiltered("pass pw key= pin=", rf"(?:{_SHORT_NAME}|(?<![\w-])--?(?:pass|pw)(?:=|\s{{1,4}}(?!-)))" + _VALUE)
_PHRASE = Prefiltered(
    "password passphrase identified",
    r"(?<![\w-])(?:[Pp]assword|PASSWORD|[Ii]dentified\s{1,4}[Bb]y|IDENTIFIED\s{1,4}BY)\s{1,4}"
    r"(?P<value>\\{0,3}(?P<quote>[\"'])[^\"'\n<>]++\\{0,3}(?P=quote))"
    r"|(?<!\w)(?:login|user)\s{1,8}\S{1,64}\s{1,8}password\s{1,8}(?P<netrc>[^\s\"'`<>]++)"
    r"|(?<![\w-])(?:password|passphrase)\s{1,4}(?!sha|md5|base|argon|oauth|utf)(?P<said>(?=[a-z]*+[A-Z0-9])(?=\D{0,"
    r"40}\d)[A-Za-z0-9]{6,64}+)(?![\w(./=-])",
)
_QUERY = re.compile(
    r"[?&](?:key|sig|signature|token|access_token|auth|secret|password|pw|api_?key)=(?P<value>[^\s&\"'`<>#{}$]++)"
)
_HEADER = Prefiltered(
    "authorization bearer cookie: x-",
    r"(?:[Aa]uthorization|AUTHORIZATION)[\\\"'\]]{0,4}\s{0,4}[:=]\s{0,4}[\\\"']{0,4}(?>(?:[Bb]earer|[Bb]asic|[Tt]oken|"
    r"[Dd]igest|ApiKey)\s{1,4})?+"
    r"(?P<bare>[^\s\"'`<>]++(?>\s{1,3}[A-Za-z]{2,24}=[^\s\"'`<>]++)*+)"
    r"|(?:[Bb]earer|BEARER)\s{1,4}(?P<bearer>[\w.~+/=-]{12,}+)"
    r"|(?:[Cc]ookie|COOKIE):\s{0,4}+(?P<cookie>[^\n\"'`<>]++)"
    r"|(?<![\w-])[Xx]-[\w-]{0,24}?(?:[Aa]uth|[Kk]ey)(?:-[\w-]{0,16})?:\s{0,4}(?P<own>[^\s\"'`<>]++)",
)

_REST = r"[^\n;|&]{0,160}?\s"
_TOOLS = Prefiltered(
    "sshpass mysql mariadb login redis-cli mongo ldap zip 7z smbclient htpasswd aws secret heroku kubectl curl",
    r"(?<![\w./-])(?:sshpass\s{1,4}-p\s{0,4}"
    rf"|(?:mysql|mysqldump|mysqladmin|mariadb){_REST}-p"
    rf"|(?:docker|podman|helm|oc|buildah|skopeo){_REST}{{0,1}}login{_REST}-p\s{{0,4}}"
    rf"|redis-cli{_REST}(?:-a|--pass)\s{{1,4}}|(?:mongo|mongosh|mongodump|mongorestore){_REST}-p\s{{0,4}}"
    rf"|ldap(?:search|modify|add|delete|whoami){_REST}-w\s{{0,4}}|(?:zip|unzip){_REST}-P\s{{0,4}}|7z[ar]?{_REST}-p"
    rf"|smbclient{_REST}-U\s{{0,4}}[\w.-]{{1,32}}%|htpasswd\s{{1,4}}-\w{{0,4}}b\w{{0,4}}\s{{1,4}}\S{{1,64}}\s{{1,"
    rf"4}}\S{{1,64}}\s{{1,4}}"
    r"|vault\s{1,4}login\s{1,4}(?!-)|aws\s{1,4}configure\s{1,4}set\s{1,4}\w{0,24}(?:key|token)\w{0,8}\s{1,4}"
    rf"|gh\s{{1,4}}secret\s{{1,4}}set{_REST}(?:--body|-b)[\s=]{{1,4}}|heroku\s{{1,4}}config:set\s{{1,4}}\w{{1,40}}="
    rf"|kubectl{_REST}--from-literal[\s=]{{1,4}}[\w.-]{{1,64}}=|curl{_REST}(?:-b|--cookie)[\s=]{{1,4}}(?=[\"']?\w{{1,"
    rf"40}}=)"
    r")(?!<)(?=[^\s-])" + _VALUE,
)
_FRAGMENT = re.compile(r"(?:--from-literal[\s=]{1,4}[\w.-]{1,64}=|-pass(?:in|out)?\s{1,4}pass:)(?!<)" + _VALUE)
_PIPED = Prefiltered(
    "passw",
    r"(?<!\w)(?:echo|printf)\s{1,4}(?:-n\s{1,4})?(?!<)(?P<value>\"[^\"\n<>]{1,200}+\"|'[^'\n"
    r"<>]{1,200}+'|[^\s\"'|<>;&]{1,200}+)"
    r"\s{0,4}\|\s{0,4}(?:sudo\s{1,4})?(?:chpasswd|passwd|[a-z][^\n|;&]{0,120}--password-stdin)",
)
_LOGIN = Prefiltered(
    "-u",
    r"(?<![\w-])(?:-u|--user)(?:\s{1,4}|=)?[\"']?"
    r"(?P<login>[^\s:\"'<>/-][^\s:\"'<>/]{0,63}:(?!\d{1,5}(?:[\s\"'/]|\Z)|\s|//)[^\s\"'<>]++)",
)
_INVITE = re.compile(r"(?:(?<=hivemesh join )|(?<=hivemesh machine join )|(?<=relay join ))[^\s<>-][^\s<>]{11,}+")

_PLACEHOLDER = re.compile(r"<[a-z-]{3,12}>\Z")
_REFERENCE = re.compile(r"\$(?:[A-Za-z_]\w*|\{[^{}]*\}|\([^()]*\)|)\Z|%[A-Z_]+%\Z|\$?\{\{[^{}]*+\}{0,2}\Z|\*\Z")
_HARMLESS_SUFFIX = re.compile(
    r"(?:iz|[_-]?(?:count|limit|budget)|.*(?:file|path|stdin|dir|bytes|chars|_max|type|stream)\Z)", re.IGNORECASE
)
_NUMBER = re.compile(r"\d[\d_.]{0,9}[,)]?\Z")
_TYPE = re.compile(r"(?:bytes|str|int|bool|None|null|True|False|true|false|string|number|boolean)[,;)\]]{0,2}\Z")
_PROSE = re.compile(r"[A-Za-z][a-z]{0,15}[,.]?\Z")
_NEXT_WORD = re.compile(r" [a-z]")
_LETTERS = re.compile(r"[A-Za-z]++[,.;:]?\Z")
_NAME_IN_CODE = re.compile(r"[A-Za-z_][\w.]*+\Z")


def drop_named(text: str) -> str:
    """Replace values after names and options such as ``API_KEY=`` and ``--password``."""
    for rule in (_ASSIGNED, _FLAG):
        text = rule.sub(_replace_named_value, text)
    return _QUERY.sub(_replace_value, _PHRASE.sub(_replace_value, _SHORT.sub(_replace_value, text)))


def drop_headers(text: str) -> str:
    """Replace the values of HTTP headers that authenticate: Authorization, Cookie, X-Auth and similar."""
    return _HEADER.sub(_replace_value, text)


def drop_typed(text: str) -> str:
    """Replace passwords and logins in commands that take them as arguments or input, and HiveMesh invites."""
    text = _PIPED.sub(_replace_value, _FRAGMENT.sub(_replace_value, _TOOLS.sub(_replace_value, text)))
    text = _LOGIN.sub(lambda found: _replace_group(found, "login", "<login>"), text)
    return _INVITE.sub("<invite>", text) if " join " in text else text


def _replace_group(found: re.Match[str], group: str, placeholder: str) -> str:
    start, end = found.start(group) - found.start(), found.end(group) - found.start()
    return found[0][:start] + placeholder + found[0][end:]


def _unquoted(value: str) -> tuple[str, str, str]:
    """Split a value into opening quote, text and closing quote; the quotes are empty if it has none."""
    opening = value[: len(value) - len(value.lstrip("\\"))]
    quote = value[len(opening) : len(opening) + 1]
    if quote not in ("'", '"', "`") or not quote:
        return "", value, ""
    opening += quote
    inner = value[len(opening) :]
    if not inner.endswith(quote):
        return opening, inner, ""
    inner = inner[:-1]
    text = inner.rstrip("\\") if len(opening) > 1 else inner
    if quote in text.replace("\\" + quote, ""):
        return "", value, ""
    return opening, text, inner[len(text) :] + quote


def _replace_value(found: re.Match[str]) -> str:
    group = next(
        name
        for name, value in found.groupdict().items()
        if value is not None and name not in ("word", "suffix", "sign", "quote")
    )
    opening, text, closing = _unquoted(found[group])
    if not text or _PLACEHOLDER.match(text) or _REFERENCE.match(text):
        return found[0]
    return _replace_group(found, group, f"{opening}<secret>{closing}")


def _replace_named_value(found: re.Match[str]) -> str:
    text = _unquoted(found["value"])[1]
    suffix, sign = found["suffix"], found["sign"]
    plural = suffix.lower() == "s"
    token = found["word"].lower() == "token"
    after = found.string[found.end() : found.end() + 1]
    harmless = (
        _HARMLESS_SUFFIX.match(suffix)
        or _TYPE.match(text)
        or ((plural or token) and _NUMBER.match(text))
        or (plural and token and suffix == "s")
        or (plural and ":" in sign and _LETTERS.match(text))
        or (
            ":" in sign
            and found["word"].lower() in ("token", "secret")
            and _PROSE.match(text)
            and _NEXT_WORD.match(found.string, found.end())
        )
        or (after == "(" and " " in sign and _NAME_IN_CODE.match(text))
    )
    return found[0] if harmless else _replace_value(found)
