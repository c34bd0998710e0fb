"""Converts claudectl's settings to rule lines and settings (docs/reference/other-tools.md).

claudectl matches substrings and HiveMesh words, so no conversion is exact. An ``allow`` line never covers more than its
original did; a part that has no such line is named instead.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice, product
from typing import NamedTuple

from mesh.base.errors import Usage
from node.base.config.gate_rules import (
    STATUSES,
    InvalidRule,
    format_rule,
    parse_rule_untrusted,
    pattern_from_substring,
    quoted,
)
from node.hooks.gate.rules.claudectl_file import split_list

PARTS_MAX = 500
"""Lines and unused keys of one file; a file with more is refused."""

_STATUSES = {
    "needsinput": "needs_you",
    "processing": "working",
    "waiting": "your_turn",
    "waitinginput": "your_turn",
    "idle": "your_turn",
    "finished": "ended",
    **{status.replace("_", ""): status for status in STATUSES},
}
_CHANGES = ("NeedsInput", "Processing", "Waiting", "Finished")
_HOOKS = {
    "on_needs_input": ("NeedsInput",),
    "on_finished": ("Finished",),
    "on_idle": ("Idle",),
    "on_status_change": _CHANGES,
}
_ACTIONS = {"approve": "allow", "deny": "deny", "terminate": "deny", "kill": "deny", "send": "when"}
_LISTS = ("match_tool", "match_command", "match_project", "match_status")
_TYPES: Mapping[str, tuple[type, ...]] = {
    **dict.fromkeys(("name", "action", "message"), (str,)),
    **dict.fromkeys(_LISTS, (str, list)),
    **dict.fromkeys(("match_last_error", "match_file_conflict"), (bool,)),
    "match_cost_above": (int, float),
}
_VARIABLES = {
    name: name for name in ("project", "status", "model", "cwd", "tokens_in", "tokens_out", "old_status", "context_pct")
}
_VARIABLES |= {"cost": "cost_usd", "session_id": "session", "new_status": "status"}
_PLACEHOLDER = rf"(\\?\$)?\{{({'|'.join(_VARIABLES)})\}}"
_FILE_TOOLS = ("read", "edit", "write", "multiedit", "notebookedit")
_SETTINGS: Mapping[str, tuple[type, ...]] = {
    **dict.fromkeys(("hive.share_categories", "hive.exclude_tools"), (str, list)),
    **dict.fromkeys(("hive.max_units", "hive.max_prompt_units", "relay.http_port"), (int,)),
    **dict.fromkeys(("hive.enabled", "brain.enabled", "brain.auto"), (bool,)),
    **dict.fromkeys(("brain.endpoint", "brain.model"), (str,)),
}
_AMOUNTS = {
    **dict.fromkeys(("budget", "defaults.budget"), "limit usd={} per=session then=ask"),
    "budget.daily_limit": "limit usd={} per=day then=ask",
    "budget.weekly_limit": "limit usd={} per=week then=ask",
    "health.decay_compaction_pct": "when context_pct={} then=compact",
    "lifecycle.auto_restart": "when context_pct={} then=restart",
}
_READ_WITH = {
    "webhook.events": "webhook.url",
    "context.warn_threshold": "hooks.on_context_high",
    "kill_on_budget": "budget",
    "defaults.kill_on_budget": "defaults.budget",
    "lifecycle.restart_threshold_pct": "lifecycle.auto_restart",
}
_ENDPOINT = r"(https?://[\w.:\[\]-]+(?:/[\w.-]+)*?)(?:(/api/generate|/api/chat)|/chat/completions|/completions)?/?"
_NO_COUNTERPART = "no counterpart in this version"
_INSTEAD = {
    "relay.auth_token": "a token is not copied; make one with hivemesh up --api-token-file FILE",
    "relay": "machines are linked anew, by hivemesh invite and hivemesh join",
    "idle": "work for your absence is a task file, see hivemesh job idle --help",
    "health": "the thresholds are fixed, see hivemesh help states",
    "models": "prices are taken over by hivemesh self import claudectl",
}
"""Reasons for keys, or all keys of a table, that are skipped."""
_BUDGET_HOOKS = {"hooks.on_budget_warning": 0.8, "hooks.on_budget_exceeded": 1.0}

Pairs = dict[str, str]


class Part(NamedTuple):
    """Result for one part of the file.

    Attributes:
        origin: Key or rule in the file.
        line: The rule; empty if the part has none.
        note: Why there is no line, or how it differs from the original.
        setting: Key and value, as for ``config set``, in place of a line.
    """

    origin: str
    line: str = ""
    note: str = ""
    setting: tuple[str, str] | None = None

    @property
    def needs_yes(self) -> bool:
        """True if the line or setting allows, runs or sends something."""
        if self.setting:
            return self.setting[0] in ("brain.url", "api.listen") or self.setting == ("gate.mode", "auto")
        rule = parse_rule_untrusted(self.line)
        return rule.action not in ("deny", "limit") and rule.pairs.get("then") not in ("notify", "end")


def status_of(word: str) -> str:
    """Translate a status of claudectl.

    Raises:
        Usage: It is none.
    """
    found = _STATUSES.get(re.sub("[ _-]", "", word.lower()))
    if found is None:
        raise Usage(
            f"{word[:20]!r} is not a status", hint="use NeedsInput, Processing, Waiting, Idle, Finished or Unknown"
        )
    return found


def webhook_lines(url: str, statuses: Sequence[str]) -> list[str]:
    """Write the lines of a webhook for some statuses of claudectl, or for each change of status.

    Raises:
        Usage: A status is unknown.
    """
    return [format_rule("when", _when(status) | {"then": f"webhook:{url}"}) for status in statuses or _CHANGES]


def convert_untrusted(keys: Mapping[str, object]) -> list[Part]:
    """Convert a file, given by its keys with the name of their top-level table and a dot before them.

    Returns:
        At least one part for each key that is not read together with another; all lines are valid.

    Raises:
        Usage: A rule has an unknown action or key, or a value has the wrong type.
    """
    parts = list(islice((part for key in keys for part in _convert(key, keys)), PARTS_MAX + 1))
    if len(parts) > PARTS_MAX:
        raise Usage(f"it has more than {PARTS_MAX} rules and settings")
    return [_checked(part) for part in parts]


def _checked(part: Part) -> Part:
    try:
        return part._replace(origin=part.origin[:80], line=part.line and str(parse_rule_untrusted(part.line)))
    except InvalidRule as error:
        return Part(part.origin[:80], note=error.why)


def _convert(key: str, keys: Mapping[str, object]) -> Iterator[Part]:
    value = keys[key]
    if key == "rules" and isinstance(value, list):
        yield from (part for number, table in enumerate(value, 1) for part in _rule(str(number), table))
    elif key.startswith("rules."):
        yield from _rule(key.removeprefix("rules."), value)
    elif key.startswith("hooks."):
        tables = value if isinstance(value, list) else [value]
        yield from (
            part for table in tables for part in _hook(key, table if isinstance(table, dict) else {"run": table}, keys)
        )
    elif key in ("webhook", "webhook.url", "defaults.webhook"):
        statuses = _items("webhook.events", keys.get("webhook.events", []))
        yield from (Part(key, line) for url in _texts(key, value) for line in webhook_lines(url, statuses))
    elif key in _SETTINGS or key in _AMOUNTS:
        yield _setting(key, value, keys) if key in _SETTINGS else _amount(key, keys)
    elif key == "deny.commands":
        yield from (
            Part(key, format_rule("deny", pairs)) for text in _items(key, value) for pairs in _subject("deny", "", text)
        )
    elif key == "deny.tools":
        yield from (Part(key, format_rule("deny", {"tool": tool})) for tool in _items(key, value))
    elif key in ("notify", "defaults.notify"):
        yield (
            Part(key, "when status=needs_you then=notify") if value is True else Part(key, note="it is not set to true")
        )
    elif _READ_WITH.get(key) not in keys:
        yield Part(key, note=_INSTEAD.get(key) or _INSTEAD.get(key.partition(".")[0], _NO_COUNTERPART))


def _number(keys: Mapping[str, object], key: str, default: int = 0) -> str:
    if type(value := keys.get(key, default)) not in (int, float):
        raise Usage(f"{key} has a value of the wrong type", hint="numbers, true and false have no quotes; texts have")
    return str(value).removesuffix(".0")


def _amount(key: str, keys: Mapping[str, object]) -> Part:
    """Convert a budget or threshold. claudectl only warns at them, unless it is to kill."""
    if key == "lifecycle.auto_restart":
        line = _AMOUNTS[key].format(_number(keys, "lifecycle.restart_threshold_pct", 90))
        return Part(key, line) if keys[key] is True else Part(key, note="it is not set to true")
    line = _AMOUNTS[key].format(_number(keys, key))
    if key.endswith("budget") and keys.get(key.removesuffix("budget") + "kill_on_budget") is True:
        return Part(key, line.replace("then=ask", "then=end"))
    return Part(key, line, "claudectl only warned here")


def _setting(key: str, value: object, keys: Mapping[str, object]) -> Part:
    """Convert a key of the tables ``[hive]`` and ``[brain]``."""
    if type(value) not in _SETTINGS[key]:
        raise Usage(f"{key} has a value of the wrong type", hint="numbers, true and false have no quotes; texts have")
    if key.startswith("brain.") and keys.get("brain.enabled") is False:
        return Part(key, note="brain.enabled is false")
    if key == "brain.enabled":
        return Part(key, note="a model is used whenever brain.url is set")
    if value in ("", []):
        return Part(key, note="it is empty")
    if key == "hive.enabled":
        return Part(
            key, note="it governs only whether agents get lessons", setting=("hive.lessons", "on" if value else "off")
        )
    if key == "relay.http_port":
        return Part(key, setting=("api.listen", f"127.0.0.1:{value}"))
    if key == "brain.auto":
        return Part(key, setting=("gate.mode", "auto" if value else "advise"))
    if key != "brain.endpoint":
        return Part(key, setting=(key, str(value) if isinstance(value, int) else ",".join(_texts(key, value))))
    if len(url := str(value).strip()) > 200 or not (found := re.fullmatch(_ENDPOINT, url, re.ASCII | re.IGNORECASE)):
        return Part(key, note="it must be a short http or https address without a password or query")
    return Part(key, setting=("brain.url", found[1] + "/v1" * bool(found[2] or found[1].count("/") == 2)))


def _texts(origin: str, value: object) -> list[str]:
    items = value if isinstance(value, list) else [value]
    texts = [item.strip() for item in items if isinstance(item, str) and item.strip()]
    if len(texts) != len(items):
        raise Usage(f"{origin[:100]} must be a text or a list of texts, none of them empty")
    return texts


def _items(origin: str, value: object) -> list[str]:
    """Read a list, which claudectl cuts at every comma, also inside quotes."""
    return [item for text in _texts(origin, value) for item in split_list(text) or [text]]


def _when(status: str) -> Pairs:
    return {"status": status_of(status)} | ({"for": "10m"} if status.strip().lower() == "idle" else {})


def _rule(name: str, table: object) -> Iterator[Part]:
    """Check a rule's table. TOML reads a ``[rules.NAME]`` that follows a ``[[rules]]`` as a part of that."""
    if not isinstance(table, dict):
        raise Usage(f"rule {name[:40]} must be a table below [[rules]] or [rules.NAME]")
    origin = f"rule {table['name'] or name if isinstance(table.get('name'), str) else name}"[:60]
    inner = {
        key: value for key, value in table.items() if isinstance(value, dict) and key not in _TYPES and name.isdecimal()
    }
    for key, value in table.items():
        if key not in _TYPES and key not in inner:
            raise Usage(f"{origin} has the unknown key {key[:40]}", hint=f"a rule has {', '.join(_TYPES)}")
        if key in _TYPES and type(value) not in _TYPES[key]:
            raise Usage(
                f"{origin}: {key} has a value of the wrong type",
                hint="numbers, true and false have no quotes; texts have",
            )
    word = table.get("action", "").strip().lower()
    if word not in _ACTIONS:
        found = f"the unknown action {word[:20]!r}" if word else "no action"
        raise Usage(f"{origin} has {found}", hint="action must be approve, deny, terminate or send")
    yield from _rule_lines(origin, word, table)
    for key, value in inner.items():
        yield from _rule(f"[{key}]" if key.isdecimal() else key, value)


def _rule_lines(origin: str, word: str, table: Mapping[str, object]) -> Iterator[Part]:
    action = _ACTIONS[word]
    facts: Pairs = {}
    if "match_cost_above" in table:
        facts["cost_usd"] = str(table["match_cost_above"]).removesuffix(".0")
    if "match_file_conflict" in table:
        facts["conflict"] = "yes" if table["match_file_conflict"] else "no"
    ends = (
        word in ("terminate", "kill")
        and not any(table.get(key) for key in ("match_tool", "match_command"))
        and "match_last_error" not in table
    )
    notes = (
        ["denies the session's calls, and does not end its process"]
        if word in ("terminate", "kill") and not ends
        else []
    )
    if "match_last_error" in table:
        if action == "allow" or not table["match_last_error"]:
            yield Part(origin, note=f"match_last_error has {_NO_COUNTERPART}")
            return
        facts["errors"] = "1"
        notes.append("counts any failed call of the session, not only the last")
    message = str(table.get("message", "")).strip()
    last = {"then": f"say:{message or 'continue'}"} if action == "when" else {"say": message} if message else {}
    notes += ["once a session; times= allows more"] if action == "when" else []
    for tool, text, project, status in product(
        *(_items(f"{origin}: {key}", table.get(key, [])) or [""] for key in _LISTS)
    ):
        scope = facts | ({"project": f"*{project}*" if action == "deny" else project} if project else {})
        if ends:
            ended = (
                facts
                | (_when(status or "Processing") if status or not facts else {})
                | ({"project": project} if project else {})
            )
            yield Part(origin, format_rule("when", ended | {"then": "end"}))
            continue
        if action == "when":
            scope |= _when(status or "Waiting")
        elif status and status_of(status) not in ("needs_you", "working"):
            yield Part(
                origin, note=f"a session with the status {status_of(status)} makes no call that could be decided"
            )
            continue
        subjects = _subject(action, tool, text)
        yield from (
            Part(origin, format_rule(action, ((pairs | scope) or {"tool": "*"}) | last), "; ".join(notes))
            for pairs in subjects
        )
        if not subjects:
            yield Part(
                origin,
                note=f"match_command for the tool {tool[:40]} cannot be converted; write a line with path= or url=",
            )


def _subject(action: str, tool: str, text: str) -> list[Pairs]:
    """Convert a tool and a substring of its input; either may be empty."""
    named = {"tool": tool} if tool else {}
    if not text:
        return [named]
    if action != "deny":
        return [named | {"command": f"{text} *"}] if tool.lower() in ("", "bash") else []
    is_file = " " not in text and not text.startswith("-") and ("." in text or "/" in text)
    found = []
    if tool.lower() in ("", "bash"):
        found += [{"command": f"*{text}*" if is_file and "/" not in text else pattern_from_substring(text)}]
    if tool.lower() in _FILE_TOOLS or (is_file and tool.lower() in ("", "bash")):
        found += [
            {
                "path": "**/"
                + (text.lstrip("/") if text[0] == "/" else "*" + text.removeprefix("./").removeprefix("~/"))
                + "*"
            }
        ]
    if tool.lower() == "webfetch":
        found += [{"url": f"*{text}*"}]
    return [named | pairs for pairs in found]


def _hook(key: str, table: Mapping[str, object], keys: Mapping[str, object]) -> Iterator[Part]:
    threshold = keys.get("context.warn_threshold", 75)
    events = {
        **{name: [_when(status) for status in statuses] for name, statuses in _HOOKS.items()},
        "on_conflict_detected": [{"conflict": "yes"}],
        "on_context_high": [{"context_pct": str(threshold) if isinstance(threshold, int) else "?"}],
    }.get(key.removeprefix("hooks."))
    if key in _BUDGET_HOOKS:
        budget = keys.get("defaults.budget", keys.get("budget"))
        if not isinstance(budget, (int, float)) or not 0 < budget < 1e9:
            yield Part(key, note="it needs a budget in the same file")
            return
        events = [{"cost_usd": f"{budget * _BUDGET_HOOKS[key]:.2f}".removesuffix(".00")}]
    if events is None or "run" not in table:
        yield Part(key, note=_NO_COUNTERPART if events is None else "it has no command in run")
        return
    yield from (Part(f"{key}.{name}", note=_NO_COUNTERPART) for name in table if name != "run")
    for command in _texts(f"{key}.run", table["run"]):
        if missing := re.search(r"\{(pid|elapsed)\}", command):
            yield Part(key, note=f"{missing[0]} has {_NO_COUNTERPART}")
        else:
            yield from (Part(key, _run_line(event, with_variables(command))) for event in events)


def _run_line(event: Pairs, command: str) -> str:
    """Write a line with the quotes that leave its command easiest to read."""
    written = quoted(command) if "'" in command or '"' not in command else f"'{command}'"
    return f"{format_rule('when', event)} then=run:{written}"


def with_variables(command: str) -> str:
    """Replace claudectl's ``{name}`` in a shell command by an environment variable in double quotes, so that the shell
    runs no value.
    """

    def variable(found: re.Match[str]) -> str:
        return ("\\$" if found[1] else "") + f"${{HIVEMESH_{_VARIABLES[found[2]].upper()}}}"

    def requote(found: re.Match[str]) -> str:
        text = found[0]
        if not re.search(_PLACEHOLDER, text):
            return text
        inner = re.sub(r'[\\"$`]', r"\\\g<0>", text[1:-1]) if text[0] == "'" else text[1:-1] if text[0] == '"' else text
        return f'"{re.sub(_PLACEHOLDER, variable, inner)}"'

    return re.sub(rf"""'[^']*+'|"(?>[^"\\]|\\.)*+"|\\.|{_PLACEHOLDER}""", requote, command)
