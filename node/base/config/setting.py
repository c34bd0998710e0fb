"""Type of a single setting, and validation of its values from the file or the command line."""

from __future__ import annotations

import os
import re
import tomllib
from contextlib import suppress
from dataclasses import dataclass
from typing import Literal

from mesh.base.errors import Usage
from mesh.base.names import NAME_BYTES_MAX, clean_name
from mesh.base.quantities import parse_duration_s, read_bytes, read_count
from mesh.link.address import read_url
from node.base.agents.roles import check_field, split_key
from node.base.config.addresses import read_endpoint
from node.base.config.egress_rules import is_place
from node.base.config.file import Value, read_colour
from node.base.config.gate_rules import parse_rule_untrusted
from node.base.config.policy_rules import LINES_MAX, read_line
from node.base.config.sandbox_paths import refused_path
from node.base.config.task_environment import why_never_sent
from node.base.messages.tasks import VARIABLES_MAX

ADDRESSES_MAX = 16
"""Addresses in one setting; more are refused."""
PATH_BYTES_MAX = 1024
"""Bytes of a path in a setting; a longer one is refused."""
MACHINES_MAX = 8
"""Machines in the setting ``answer_from``; more are refused."""
RULES_MAX = 2_000
"""Lines of the setting ``rules``; more are refused."""
PATHS_MAX = 32
"""Files and folders in one setting; more are refused."""

Kind = Literal[
    "text",
    "line",
    "switch",
    "number",
    "choice",
    "addresses",
    "address or off",
    "folders",
    "paths",
    "places",
    "policy",
    "rules",
    "variables",
    "machines",
    "names",
    "words",
    "url",
    "file",
    "model",
    "folder of a tree",
    "program",
    "colour",
]


@dataclass(frozen=True, slots=True)
class Setting:
    """Definition of one setting.

    Attributes:
        key: Name in the file, with dots for tables.
        default: Value if the file does not contain the setting.
        about: Purpose of the setting, in one sentence.
        low: Lowest allowed number.
        high: Highest allowed number, also of machines in a list.
        choices: Allowed words.
        stops: An invalid value prevents the node from starting; otherwise it causes a warning and the default is used.
        details: What the manual says after ``about``, in Markdown.
    """

    key: str
    kind: Kind
    default: Value
    about: str
    low: int = 0
    high: int = 0
    choices: tuple[str, ...] = ()
    stops: bool = False
    details: str = ""

    @property
    def field(self) -> str:
        """Name of the attribute of ``Settings`` with this setting's value."""
        return "dialog_wait_s" if self.key == DIALOG_WAIT_KEY else self.key.replace(".", "_")


def check_value(setting: Setting, raw: object) -> Value:
    """Validate a value for a setting.

    Args:
        setting: The setting.
        raw: The value from the file or a caller.

    Returns:
        The value, normalised.

    Raises:
        Usage: The value has the wrong type, is out of range, or is not an allowed word.
    """
    value = _CHECKS[setting.kind](
        setting, read_typed(setting, raw) if isinstance(raw, str) and setting.kind in SINGLE_WORDS else raw
    )
    if value is None:
        stated = ", ".join(map(str, raw)) if isinstance(raw, list) else str(raw)
        raise Usage(f"{setting.key} cannot be {stated[:80]!r}: it must be {_expected(setting)}")
    return value


def _expected(setting: Setting) -> str:
    if setting.kind == "choice":
        return "one of " + ", ".join(setting.choices)
    if setting.kind == "number":
        number = f"a whole number from {setting.low} to {setting.high}"
        if setting.key.endswith(("bytes_max", "bytes_s")):
            return f"{number}, or a size such as 10MB"
        if unit := {"_s": "seconds", "_h": "hours", "_d": "days"}.get(setting.key[-2:]):
            return f"{number}, or a duration of that many whole {unit}"
        return number
    if setting.choices:
        return "a list of " + ", ".join(setting.choices)
    if setting.kind == "machines":
        return (
            f"a list of at most {setting.high or MACHINES_MAX} machines as NAME~ID; "
            "while the node runs, `hivemesh config add` looks the id up"
        )
    return _EXPECTED[setting.kind]


_EXPECTED = {
    "switch": "true or false",
    "line": f"one line of at most {PATH_BYTES_MAX} bytes",
    "program": "one program without arguments: its name, or a path that begins with / or ~/",
    "colour": "#RRGGBB, or one of red, green, yellow, blue, magenta, cyan, white",
    "folder of a tree": "a path from the top of a repository, without blanks, such as docs/design",
    "words": f"a list of at most {PATHS_MAX} names without blanks",
    "text": f"text of at most {NAME_BYTES_MAX} bytes",
    "addresses": f"HOST:PORT, or a list of at most {ADDRESSES_MAX} of them; :PORT is every interface, "
    "and advertise also takes wss://NAME/PATH",
    "address or off": "HOST:PORT with an address of this machine, or off",
    "folders": f"an absolute path, or a list of at most {PATHS_MAX} of them",
    "places": f"a list of at most {PATHS_MAX} of HOST or HOST:PORT",
    "paths": (
        f"a list of at most {PATHS_MAX} absolute paths, none of them a folder that holds homes, devices or everything"
    ),
    "variables": f"a list of at most {VARIABLES_MAX} names of variables",
    "names": (
        f"a list of at most {PATHS_MAX} names or paths of a tree, or ~/ and a path of a task's home, without blanks"
    ),
    "policy": f"a list of at most {LINES_MAX} lines such as `allow owner=NAME project=P`",
    "rules": f'a list of at most {RULES_MAX} lines such as `deny command="git push --force*"`',
}


def _check_text(setting: Setting, raw: object) -> Value | None:
    if not isinstance(raw, str) or len(raw.encode(errors="replace")) > NAME_BYTES_MAX:
        return None
    return clean_name(raw, fallback="") if raw else ""


def _check_switch(setting: Setting, raw: object) -> Value | None:
    return raw if isinstance(raw, bool) else None


def _check_number(setting: Setting, raw: object) -> Value | None:
    if isinstance(raw, bool) or not isinstance(raw, int):
        return None
    return raw if setting.low <= raw <= setting.high else None


def _check_choice(setting: Setting, raw: object) -> Value | None:
    return raw if isinstance(raw, str) and raw in setting.choices else None


def _texts(raw: object, count_max: int) -> list[str] | None:
    """Return one text or several as a new list; None for anything else, or for too many."""
    texts = [raw] if isinstance(raw, str) else raw
    if not isinstance(texts, list) or len(texts) > count_max or not all(isinstance(text, str) for text in texts):
        return None
    return list(texts)


def _check_addresses(setting: Setting, raw: object) -> Value | None:
    texts = _texts(raw, ADDRESSES_MAX)
    if texts is None or (not texts and setting.key == "listen"):
        return None
    takes_urls = setting.key == "advertise"
    found = [(takes_urls and read_url(text.strip())) or read_endpoint(text) for text in texts]
    if None in found:
        return None
    if setting.key == "advertise" and any(one is not None and not (one.host and one.port) for one in found):
        return None
    return [str(one) for one in found]


def _check_address_or_off(setting: Setting, raw: object) -> Value | None:
    if raw == "off":
        return "off"
    found = read_endpoint(raw) if isinstance(raw, str) else None
    return str(found) if found and found.host else None


def _check_folders(setting: Setting, raw: object) -> Value | None:
    """Validate one folder or several; a single one stays a text, as versions that know no lists need it."""
    texts = [] if raw == "" else _texts(raw, PATHS_MAX)
    if texts is None or any(len(text.encode(errors="replace")) > PATH_BYTES_MAX for text in texts):
        return None
    if any("\0" in text or not os.path.isabs(os.path.expanduser(text)) for text in texts):
        return None
    return texts if len(texts) > 1 else "".join(texts)


def _check_paths(setting: Setting, raw: object) -> Value | None:
    texts = _texts(raw, PATHS_MAX)
    if texts is None or any(len(text.encode(errors="replace")) > PATH_BYTES_MAX for text in texts):
        return None
    found = [os.path.expanduser(text) for text in texts]
    return None if any(refused_path(path, ()) for path in found) else found


def _check_places(setting: Setting, raw: object) -> Value | None:
    texts = _texts(raw, PATHS_MAX)
    return [text.lower() for text in texts] if texts is not None and all(map(is_place, texts)) else None


def _check_policy(setting: Setting, raw: object) -> Value | None:
    texts = _texts(raw, LINES_MAX)
    return None if texts is None else [read_line(text).text for text in texts]


def _check_rules(setting: Setting, raw: object) -> Value | None:
    if (texts := _texts(raw, RULES_MAX)) is None:
        raise Usage(f"{setting.key} must be {_expected(setting)}")  # Without the value, which may hold a secret URL.
    for text in texts:
        parse_rule_untrusted(text)
    return texts


def _check_variables(setting: Setting, raw: object) -> Value | None:
    texts = _texts(raw, VARIABLES_MAX)
    for text in texts or ():
        if why := why_never_sent(text):
            raise Usage(f"{setting.key} cannot contain {text[:64]!r}: {why}")
    return texts


def _check_machines(setting: Setting, raw: object) -> Value | None:
    texts = _texts(raw, setting.high or MACHINES_MAX)
    return texts if texts is not None and all(map(_MACHINE.fullmatch, texts)) else None


def _check_names(setting: Setting, raw: object) -> Value | None:
    texts = _texts(raw, PATHS_MAX)
    return texts if texts is not None and all(map(_NAME.fullmatch, texts)) else None


def _check_tree_folder(setting: Setting, raw: object) -> Value | None:
    if not isinstance(raw, str):
        return None
    path = raw.strip().removeprefix("./").removesuffix("/")
    return path if not raw.strip() or (_NAME.fullmatch(path) and not path.startswith("~")) else None


def _check_words(setting: Setting, raw: object) -> Value | None:
    texts = _texts(raw, PATHS_MAX)
    if texts is None or not all(map(_WORD.fullmatch, texts)):
        return None
    if not setting.choices:
        return texts
    words = [text.lower().replace("-", "_") for text in texts]
    return words if set(words) <= set(setting.choices) else None


def _check_line(setting: Setting, raw: object) -> Value | None:
    return raw.strip() if isinstance(raw, str) and raw.isprintable() and len(raw.encode()) <= PATH_BYTES_MAX else None


def _check_url(setting: Setting, raw: object) -> Value | None:
    url = _check_line(setting, raw)
    if url != "":
        from node.base.config.model_endpoint import api_base

        api_base(str(url or ""))
    return url


def _check_file(setting: Setting, raw: object) -> Value | None:
    path = _check_line(setting, raw)
    if path != "" and not str(path).startswith(("/", "~/")):
        # Without the value, which may be the key itself.
        raise Usage(f"{setting.key} must be the absolute path of a file")
    return path


def _check_program(setting: Setting, raw: object) -> Value | None:
    program = _check_line(setting, raw)
    return program if re.fullmatch(r"~?/.*[^/]|(\w[\w.+@-]*)?", str(program)) else None


def _check_colour(setting: Setting, raw: object) -> Value | None:
    return read_colour(raw)


def _check_model(setting: Setting, raw: object) -> Value | None:
    return check_field(split_key(setting.key)[1], raw)


_WORD = re.compile(r"[\w.:-]{1,64}", re.ASCII)
_NAME = re.compile(r"(?!.{200})(~/)?(?!\.{1,2}(/|$)|\.git(/|$))[\w.+@-]+(/(?!\.{1,2}(/|$))[\w.+@-]+)*", re.ASCII)
_MACHINE = re.compile(r"([^~]{1,63}~)?[a-z2-7]{26}")
_CHECKS = {
    "text": _check_text,
    "switch": _check_switch,
    "number": _check_number,
    "choice": _check_choice,
    "addresses": _check_addresses,
    "address or off": _check_address_or_off,
    "folders": _check_folders,
    "paths": _check_paths,
    "places": _check_places,
    "policy": _check_policy,
    "rules": _check_rules,
    "variables": _check_variables,
    "machines": _check_machines,
    "names": _check_names,
    "folder of a tree": _check_tree_folder,
    "words": _check_words,
    "line": _check_line,
    "url": _check_url,
    "file": _check_file,
    "model": _check_model,
    "program": _check_program,
    "colour": _check_colour,
}
_UNITS_S = {"_s": 1, "_h": 3600, "_d": 86_400}
SINGLE_WORDS = ("switch", "number", "choice", "address or off")
"""Kinds of settings whose value is one word or number; letter case and quotation marks make no difference."""
DIALOG_WAIT_KEY = "sessions.codex_wait_s"
"""Setting for every dialog that appears only after its hook; it is named after the first agent that had one."""
LISTS = ("addresses", "paths", "places", "policy", "rules", "variables", "machines", "names", "words")
"""Kinds of settings that contain a list of values."""


_PARTS = re.compile(r"""(?:"[^"]*"|'[^']*'|[^,"']|["'])+""")
"""Parts of a text between commas; commas inside quotation marks do not separate."""


def _read_number(key: str, text: str) -> int | None:
    """Read a number, which may have a unit that fits the end of its key: ``2h`` for ``_s``, ``10GB`` for bytes."""
    if key.endswith(("bytes_max", "bytes_s")):
        return read_bytes(text)
    if (unit_s := _UNITS_S.get(key[-2:])) is None:
        return read_count(text)
    if re.fullmatch(r"[0-9]{1,15}", text):
        return int(text)
    try:
        whole, rest = divmod(parse_duration_s(text), unit_s)
    except Usage:
        return None
    return None if rest else whole


def read_typed(setting: Setting, text: str) -> object:
    """Convert a setting's value from the command line to its type, without validation.

    Args:
        setting: The setting.
        text: The value as typed.

    Returns:
        The value; if it cannot be converted it stays a text, which the validation refuses.
    """
    plain = text.strip()
    if setting.kind == "switch":
        return {"on": True, "true": True, "yes": True, "off": False, "false": False, "no": False}.get(
            plain.lower(), plain
        )
    if setting.kind == "number":
        number = _read_number(setting.key, plain)
        return plain if number is None else number
    if (setting.kind == "folders" or setting.kind in LISTS) and re.match(r"\[\s*[\"']", plain):
        # A list as the settings file has it. The quote tells it from an IPv6 address.
        with suppress(ValueError, RecursionError):
            return tomllib.loads(f"list = {plain}")["list"]
    if setting.kind == "folders":
        return [part.strip() for part in re.split(r",(?=\s*[/~])", plain)] if plain else ""
    if setting.kind in LISTS:
        return [part.strip() for part in _PARTS.findall(plain)]
    return plain.lower() if setting.kind in SINGLE_WORDS else plain
