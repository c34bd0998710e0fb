"""The keys of a profile and the rows of models: their meaning, and validation of what people, plans and agents give for
them.
"""

from __future__ import annotations

import difflib
import re
import shlex
import tomllib
from collections.abc import Mapping
from typing import Any, Literal, NamedTuple

from msgspec.structs import replace

from mesh.base.errors import Usage
from mesh.base.text import text_of
from node.base.agents.roles import ROLES, check_field, flat_keys, split_key
from node.base.config.task_environment import why_never_sent
from node.base.messages.auto_setup import INSTALL_BYTES_MAX
from node.jobs.plan.profile import Choice, ModelRow, Profile

TEXT_CHARS_MAX = 2_000
"""Characters of a command, a pattern or a variable's value in a profile; a longer one is refused."""
ITEMS_MAX = 64
"""Patterns or variables of one key of a profile; more are refused."""
PROFILE_BYTES_MAX = 64 << 10
"""Bytes of the profile that an agent writes; a larger one is refused."""


class Key(NamedTuple):
    """The definition of one key."""

    kind: Literal["command", "text", "patterns", "variables", "delivery", "remote", "setup"]
    about: str


KEYS = {
    "check": Key("command", "The full check; work is merged only if it passes."),
    "test_one": Key("command", "Runs the one test that replaces {test}."),
    "test_passed": Key("text", "Text in that output which proves that the test ran and passed."),
    "affected": Key("command", "Reads changed paths, and prints the command that tests them."),
    "source": Key("patterns", "The source code."),
    "protected": Key("patterns", "Further paths that a step may change only if it owns them by name."),
    "hub": Key("patterns", "Files on which much depends; their steps run alone."),
    "generated": Key("patterns", "Files that tools write."),
    "deliver": Key("delivery", "The way in which work arrives: local, in your branch, or pr, as pull requests."),
    "remote": Key("remote", "The git remote that gets the pull requests; empty for that of the branch."),
    "env": Key("variables", "Variables of these commands; not for secrets."),
    "setup": Key("setup", "Installs the dependencies before each task: auto, none, or a command."),
}
_OTHER_NAMES = {
    "single_test": "test_one",
    "delivery": "deliver",
    "delivery.mode": "deliver",
    "delivery.remote": "remote",
}
_OF_AGENTS = ("check", "setup", "test_one", "test_passed", "source", "protected", "hub", "generated")


def key_of(name: str) -> str:
    """Return the key that a name means.

    Raises:
        Usage: There is none.
    """
    if (key := _OTHER_NAMES.get(name, name)) in KEYS:
        return key
    close = difflib.get_close_matches(name[:40], KEYS, 1)
    raise Usage(
        f"{name[:40]!r} is not a key of a profile",
        hint=f"did you mean {close[0]}?" if close else f"the keys are {', '.join(KEYS)}",
    )


def _line(key: str, raw: object) -> str:
    if not isinstance(raw, str) or len(raw) > TEXT_CHARS_MAX:
        raise Usage(f"{key} must be a text of at most {TEXT_CHARS_MAX} characters")
    if hidden := next((sign for sign in raw if not sign.isprintable()), ""):
        raise Usage(
            f"{key} must be one line of visible text, and contains {hidden!a}",
            hint="join several commands with &&" * (hidden == "\n"),
        )
    return raw


def _patterns(key: str, raw: object) -> tuple[str, ...]:
    items = [raw] if isinstance(raw, str) else raw
    if not isinstance(items, (list, tuple)) or len(items) > ITEMS_MAX:
        raise Usage(f"{key} must be a list of at most {ITEMS_MAX} paths or patterns")
    patterns = tuple(dict.fromkeys(_line(key, item).removeprefix("./") for item in items))
    for pattern in patterns:
        if not pattern or pattern.startswith(("/", "~")) or ".." in pattern.split("/"):
            raise Usage(f"{key} cannot contain {pattern[:60]!r}: it is not a path in the repository")
    return patterns


def _variables(raw: object) -> dict[str, str]:
    if not isinstance(raw, dict) or len(raw) > ITEMS_MAX:
        raise Usage(f"env must be a table of at most {ITEMS_MAX} variables")
    for name in raw:
        if why := why_never_sent(name):
            raise Usage(
                f"env cannot contain {name[:64]!r}: {why}",
                hint="if a command needs it, write NAME=VALUE before that command",
            )
    return {name: _line(f"env.{name}", value) for name, value in raw.items()}


def check_value(key: str, raw: object) -> Any:
    """Validate the value of a key.

    Raises:
        Usage: It is invalid.
    """
    kind = KEYS[key].kind
    if kind == "patterns":
        return _patterns(key, raw)
    if kind == "variables":
        return _variables(raw)
    text = _line(key, raw).strip()
    if kind == "delivery" and (text := text or "local") not in ("local", "pr"):
        raise Usage("deliver must be local or pr")
    if kind == "remote" and not re.fullmatch(r"(\w[\w./-]{0,99})?", text, re.ASCII):
        raise Usage("remote must be the name of a git remote, such as origin")
    if kind == "setup" and len(text.encode()) > INSTALL_BYTES_MAX:
        raise Usage(
            f"setup must have at most {INSTALL_BYTES_MAX} bytes", hint="put longer commands into .hivemesh/setup"
        )
    if key == "test_one" and text and "{test}" not in text:
        raise Usage("test_one must contain {test}, where the name of the test goes", hint='as in "pytest -q {test}"')
    return text


def read_typed(key: str, text: str) -> object:
    """Convert a value from the command line: patterns with commas, variables as ``A=1 B=2``, or both as in TOML.

    Raises:
        Usage: It has neither form.
    """
    kind, text = KEYS[key].kind, text.strip()
    if kind not in ("patterns", "variables"):
        return text
    try:
        if re.match(r"""\[\s*["'\]]|\{""", text):
            return tomllib.loads(f"value = {text}")["value"]
        if kind == "patterns":
            return [part.strip() for part in text.split(",") if part.strip()]
        return {name: value for name, value in (word.split("=", 1) for word in shlex.split(text))}
    except (ValueError, RecursionError):
        raise Usage(
            f"{key} cannot be {text[:60]!r}",
            hint="write src/**,lib/**" if kind == "patterns" else "write NAME=VALUE NAME=VALUE",
        ) from None


def value_text(value: object) -> str:
    """Format a value as it is typed."""
    if isinstance(value, dict):
        return " ".join(f"{name}={shlex.quote(one)}" for name, one in value.items())
    return ", ".join(value) if isinstance(value, (list, tuple)) else str(value)


def with_value(profile: Profile, key: str, value: object) -> Profile:
    """Return a profile with a validated value; another check has not been proved anywhere."""
    if value == getattr(profile, key):
        return profile
    return replace(profile, **{key: value}, **({"ok_on": ()} if key == "check" else {}))


def choice_of(model: str, effort: str = "") -> Choice:
    """Convert a validated ``AGENT:MODEL``."""
    agent, _, name = model.partition(":")
    return Choice(agent, "" if name == "default" else name, effort)


def model_text(choice: Choice | None) -> str | None:
    """Format a choice as ``AGENT:MODEL``; None if it names no agent."""
    return f"{choice.agent}:{choice.model or 'default'}" if choice and choice.agent else None


def model_rows(stated: Mapping[str, object]) -> dict[str, ModelRow]:
    """Make rows of keys such as ``models.reviewer.model``. Of a role's names the first one with a value gives the whole
    row.

    Raises:
        Usage: A key or a value is invalid.
    """
    by_name: dict[str, dict[str, str]] = {}
    for key, raw in stated.items():
        name, field = split_key(key)
        if value := check_field(field, raw):
            by_name.setdefault(name, {})[field] = value
    found = {
        role: next((by_name[name] for name in (role, *others) if name in by_name), None)
        for role, others in ROLES.items()
    }
    return {
        role: ModelRow(
            choice_of(row.get("model", ""), row.get("effort", "")),
            choice_of(row["fallback"]) if "fallback" in row else None,
        )
        for role, row in found.items()
        if row
    }


def override(profile: Profile, table: Mapping[str, object]) -> Profile:
    """Apply a plan's ``[profile]``; it can add protected paths, but remove none.

    Raises:
        Usage: A key or a value is invalid.
    """
    for name, raw in table.items():
        if name == "models":
            profile = replace(profile, models=profile.models | model_rows(dict(flat_keys(name, raw))))
        else:
            value = check_value(key := key_of(name), raw)
            profile = with_value(
                profile, key, tuple(dict.fromkeys(profile.protected + value)) if key == "protected" else value
            )
    return profile


def parse_profile_untrusted(data: bytes) -> tuple[Profile, str]:
    """Parse the ``profile.toml`` of an agent, which sets neither models nor variables.

    Returns:
        The profile, and the name of an existing test with which ``test_one`` can be proved.

    Raises:
        Usage: It is invalid; the message is for the agent.
    """
    if len(data) > PROFILE_BYTES_MAX:
        raise Usage(f"profile.toml is larger than {PROFILE_BYTES_MAX} bytes")
    try:
        table = tomllib.loads(text_of(data, "profile.toml"))
    except (ValueError, RecursionError) as error:
        raise Usage(f"profile.toml is not valid TOML: {str(error)[:200]}") from None
    if list(table) == ["profile"] and isinstance(table["profile"], dict):
        table = table["profile"]
    sample = _line("sample_test", table.pop("sample_test", ""))
    for name in table:
        if _OTHER_NAMES.get(name, name) not in _OF_AGENTS:
            raise Usage(f"profile.toml cannot have {name[:40]!r}; its keys are {', '.join(_OF_AGENTS)} and sample_test")
    if not (profile := override(Profile(), table)).check:
        raise Usage("profile.toml names no check")
    return profile, sample
