"""Rules for possible secrets: any value after ``password=``, an option, a header or a login command; cut tokens; random
strings. They suit texts in which a needless placeholder costs little.

A value counts as a whole, with nested and escaped quotes and any text joined to a closing quote.
"""

from __future__ import annotations

import re

from mesh.base.secret_scan.rule import Rule, entropy_bits

_WORD = (
    r"(?P<word>[Pp]assw(?:or)?d|PASSW(?:OR)?D|[Pp]assphrase|PASSPHRASE|[Ss]ecret|SECRET|[Tt]oken|TOKEN|[Cc]redential|"
    r"CREDENTIAL"
    r"|(?:[Aa]pi|API|[Aa]ccess|ACCESS|[Pp]rivate|PRIVATE|[Ss]igning|SIGNING|[Ee]ncryption|ENCRYPTION|[Aa]uth|AUTH)[_-]?"
    r"(?:[Kk]ey|KEY)|[A-Za-z0-9]_(?:KEY|AUTH|PAT|PWD|CREDS|DSN|COOKIE|SALT)(?![A-Za-z])|\b[Pp]wd(?=\s?=\s?[^/~\s]))"
)
_KEYWORDS = "passw,passphrase,secret,token,credential,key,_auth,_pat,pwd,_creds,_dsn,_cookie,_salt"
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
_REST = r"[^\n;|&]{0,160}?\s"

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
_NEAR_CHARS = 64
_NEAR = re.compile(r"key|token|secret|passw|passphrase|credential|auth", re.IGNORECASE)
_PARTS = re.compile(r"[_/+=-]")


def value_span(found: re.Match[str]) -> tuple[int, int]:
    """Return the place of a match's secret, without the quotes that a named group has around it."""
    group = found.lastindex or 0
    start, end = found.span(group)
    opening = re.match(r"\\*([\"'`])", found[group])
    if opening is None or found.lastgroup is None:
        return start, end
    quote, inner = opening[1], found[group][opening.end() :]
    start_inside = start + opening.end()
    if not inner.endswith(quote):
        return start_inside, end
    text = inner[:-1].rstrip("\\") if opening.end() > 1 else inner[:-1]
    if quote in text.replace("\\" + quote, ""):
        return start, end
    return start_inside, start_inside + len(text)


def _value(found: re.Match[str]) -> str:
    start, end = value_span(found)
    return found.string[start:end]


def _is_written_out(found: re.Match[str]) -> bool:
    text = _value(found)
    return bool(text) and not (_PLACEHOLDER.match(text) or _REFERENCE.match(text))


def _is_named_value(found: re.Match[str]) -> bool:
    text = _value(found)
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
    return not harmless and _is_written_out(found)


def _is_random(found: re.Match[str]) -> bool:
    """Estimate whether 20 or more characters are a random key; short ones count only after a word such as "key"."""
    run = found[0][:256]
    if all(part.isalpha() or part.isdigit() or len(part) <= 4 for part in _PARTS.split(run)):
        return False
    upper = sum(c.isupper() for c in run)
    lower = sum(c.islower() for c in run)
    digits = sum(c.isdigit() for c in run)
    entropy = entropy_bits(run)
    if _NEAR.search(found.string, max(0, found.start() - _NEAR_CHARS), found.start()):
        mixed = digits >= 3 and upper + lower >= 3
        return mixed and (entropy >= 3.0 if "/" not in run else min(upper, lower) >= 3 and entropy >= 4.0)
    return len(run) >= 40 and min(upper, lower, digits) >= 5 and entropy >= 4.5


RULES = (
    # Common tokens also count when they are cut off, or in lower case as in a project's name.
    Rule(
        "akia,asia,agpa,aida,aroa,anpa,anva,abia,acca,ghp_,gho_,ghu_,ghs_,ghr_,"
        "github_pat_,glp,gldt,glrt,glcbt,gls,xox,xapp-,sk,k_live,k_test,"
        "aiza,ya29.,npm_,pypi-,hf_,dop_v1_,sg.,key-,fq_,shp,dapi,eaa,dckr_,hv,atatt3,sq0,://,ntfy,lin_api_,:aa,hm,eyj",
        r"(?P<aws>(?:AKIA|ASIA|AGPA|AIDA|AROA|ANPA|ANVA|ABIA|ACCA)[A-Z0-9]{16}|akia[a-z0-9]{16}(?![a-z0-9]))"
        r"|(?P<github>(?:gh[pousr]_|github_pat_)\w{6,}+)"
        r"|(?P<gitlab>gl(?:pat|ptt|dt|rt|cbt|soat)-[\w-]{8,}+)"
        r"|(?P<slack>xox[a-z]-[A-Za-z0-9-]{8,}+|xapp-[A-Za-z0-9-]{8,}+)"
        r"|(?P<api>(?<![A-Za-z0-9])sk-[\w-]{12,}+|[rsp]k_(?:live|test)_\w{8,}+)"
        r"|(?P<google>AIza[\w-]{24,}+|aizasy[\w-]{24,}+|ya29\.[\w-]{16,}+)"
        r"|(?P<token>npm_[A-Za-z0-9]{20,}+|pypi-[\w-]{20,}+|hf_[A-Za-z0-9]{16,}+|dop_v1_[a-f0-9]{32,}+"
        r"|SG\.[\w-]{16,}+(?:\.[\w-]++)?|AGE-SECRET-KEY-1[A-Z0-9]{16,}+|fq_[\w-]{20,}+|shp(?:at|ca|pa|ss)_[A-Fa-f0-9]{16,}+"
        r"|(?<![A-Za-z0-9])(?:dapi[a-f0-9]{24,}+|key-[a-f0-9]{24,}+|SK[a-f0-9]{32}(?![A-Za-z0-9])|EAA[A-Z][A-Za-z0-9]{24,"
        r"}+)"
        r"|dckr_[po]at_[\w-]{16,}+|hv[sbr]\.[\w-]{16,}+|ATATT3[\w=-]{16,}+|sq0[a-z]{3}-[\w-]{16,}+|glsa_\w{20,}+"
        r"|https?://(?:(?<=webhook:http://)|(?<=webhook:https://)|(?<=ntfy:http://)|(?<=ntfy:https://))[\w./~%=?+:@,-]++|"
        r"ntfy\.sh/[\w-]++"
        r"|lin_api_\w{20,}+|(?<!\d)\d{8,10}:AA[\w-]{30,36}+|(?<![A-Za-z0-9])hm[a-hj-z]_[\w-]{16,}+)"
        r"|(?P<invite>(?<![A-Za-z0-9])hmi_[\w-]{12,}+)"
        r"|(?P<jwt>eyJ[\w-]{12,}+(?:\.[\w-]++){0,4})",
    ),
    Rule(
        _KEYWORDS,
        _WORD + r"(?P<suffix>[\w.-]{0,24})[\\\"'\]]{0,4}(?P<sign>\s{0,4}(?::=|=>|={1,2}|:)\s{0,4})" + _VALUE,
        _is_named_value,
    ),
    Rule(
        _KEYWORDS,
        r"(?<![\w-])--?[\w-]{0,24}?" + _WORD + r"(?P<suffix>[\w-]{0,24})(?P<sign>\s{1,4})(?!-)" + _VALUE,
        _is_named_value,
    ),
    Rule(
        "pass,pw,key=,pin=",
        rf"(?:{_SHORT_NAME}|(?<![\w-])--?(?:pass|pw)(?:=|\s{{1,4}}(?!-)))" + _VALUE,
        _is_written_out,
    ),
    Rule(
        "password,passphrase,identified",
        r"(?<![\w-])(?:[Pp]assword|PASSWORD|[Ii]dentified\s{1,4}[Bb]y|IDENTIFIED\s{1,4}BY)\s{1,4}"
        r"(?P<value>\\{0,3}(?P<quote>[\"'])[^\"'\n<>]++\\{0,3}(?P=quote))"
        r"|(?<!\w)(?:login|user)\s{1,8}\S{1,64}\s{1,8}password\s{1,8}(?P<netrc>[^\s\"'`<>]++)"
        r"|(?<![\w-])(?:password|passphrase)\s{1,4}(?!sha|md5|base|argon|oauth|utf)(?P<said>(?=[a-z]*+[A-Z0-9])(?=\D{0,"
        r"40}\d)[A-Za-z0-9]{6,64}+)(?![\w(./=-])",
        _is_written_out,
    ),
    Rule(
        "key=,sig=,signature=,token=,auth=,secret=,password=,pw=",
        r"[?&](?:key|sig|signature|token|access_token|auth|secret|password|pw|api_?key)=(?P<value>[^\s&\"'`<>#{}$]++)",
        _is_written_out,
    ),
    Rule(
        "authorization,bearer,cookie:,x-",
        r"(?:[Aa]uthorization|AUTHORIZATION)[\\\"'\]]{0,4}\s{0,4}[:=]\s{0,4}[\\\"']{0,4}(?>(?:[Bb]earer|[Bb]asic|[Tt]oken|"
        r"[Dd]igest|ApiKey)\s{1,4})?+"
        r"(?P<bare>[^\s\"'`<>]++(?>\s{1,3}[A-Za-z]{2,24}=[^\s\"'`<>]++)*+)"
        r"|(?:[Bb]earer|BEARER)\s{1,4}(?P<bearer>[\w.~+/=-]{12,}+)"
        r"|(?:[Cc]ookie|COOKIE):\s{0,4}+(?P<cookie>[^\n\"'`<>]++)"
        r"|(?<![\w-])[Xx]-[\w-]{0,24}?(?:[Aa]uth|[Kk]ey)(?:-[\w-]{0,16})?:\s{0,4}(?P<own>[^\s\"'`<>]++)",
        _is_written_out,
    ),
    Rule(
        "sshpass,mysql,mariadb,login,redis-cli,mongo,ldap,zip,7z,smbclient,htpasswd,aws,secret,heroku,kubectl,curl",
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
        _is_written_out,
    ),
    Rule(
        "--from-literal,pass:",
        r"(?:--from-literal[\s=]{1,4}[\w.-]{1,64}=|-pass(?:in|out)?\s{1,4}pass:)(?!<)" + _VALUE,
        _is_written_out,
    ),
    Rule(
        "passw",
        r"(?<!\w)(?:echo|printf)\s{1,4}(?:-n\s{1,4})?(?!<)(?P<value>\"[^\"\n<>]{1,200}+\"|'[^'\n"
        r"<>]{1,200}+'|[^\s\"'|<>;&]{1,200}+)"
        r"\s{0,4}\|\s{0,4}(?:sudo\s{1,4})?(?:chpasswd|passwd|[a-z][^\n|;&]{0,120}--password-stdin)",
        _is_written_out,
    ),
    Rule(
        "-u",
        r"(?<![\w-])(?:-u|--user)(?:\s{1,4}|=)?[\"']?"
        r"(?P<login>[^\s:\"'<>/-][^\s:\"'<>/]{0,63}:(?!\d{1,5}(?:[\s\"'/]|\Z)|\s|//)[^\s\"'<>]++)",
    ),
    Rule(" join ", r"(?:hivemesh|hivemesh machine|relay) join (?P<invite>[^\s<>-][^\s<>]{11,}+)"),
    # In NAME=VALUE, the name is no part of the random string.
    Rule("", r"(?a)(?<![\w+/-])(?![A-Za-z_]{1,64}=[\w+/-])[\w+/-][\w+/=-]{19,}+", _is_random),
)
