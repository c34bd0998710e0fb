"""Reads Codex's ``.rules`` files, which allow, ask about or forbid commands and hosts."""

from __future__ import annotations

import json
import math
import re
import shlex
from collections.abc import Iterable, Sequence
from itertools import product
from typing import Any

from node.base.agents.codex.starlark import run_starlark
from node.base.agents.denials import Pairs

ALLOW, PROMPT, FORBIDDEN = "allow", "prompt", "forbidden"
RULES_STEPS_MAX = 200_000
"""Steps that a file may take beyond those that its length explains; the rest counts as not understood."""
CHOICES_MAX = 256
"""Commands that one rule is written out to; a rule with more loses its last words, and so forbids more."""
_RULE_START = "prefix_rule(pattern="
_HOST_START = "network_rule(host="
_HOST = re.compile(r"(?:(?P<name>[\w.-]+)|\[(?P<bracketed>[\da-f:.]+)\])(?::\d+)?|(?P<bare>[\da-f:.]+)")


def read_rules(text: str, steps_max: int = RULES_STEPS_MAX) -> tuple[dict[str, list[str]], bool]:
    """Return the rules by decision, each as one line of such a file, and whether that is all the file says."""
    policy = _Policy()
    functions = {name: getattr(policy, name) for name in ("prefix_rule", "network_rule", "host_executable")}
    try:
        run_starlark(text, functions, steps_max + 4 * len(text))
        is_complete = True
    except ValueError:
        is_complete = False
    policy.rules[FORBIDDEN] += policy.denied_hosts.values()
    return policy.rules, is_complete


def received_rules(lines: Iterable[str], decision: str) -> list[str]:
    """Write another machine's lines anew. Each is a program of its own, so that none can cancel a later one."""
    return [rule for line in lines for rule in read_rules(line, steps_max=0)[0][decision]]


def host_rules(denials: Sequence[str]) -> list[Pairs]:
    """Translate the denials of hosts, which bind every command at home."""
    lines = received_rules(denials, FORBIDDEN)
    hosts = [_first_argument(line, _HOST_START) for line in lines if line.startswith(_HOST_START)]
    return [{"url": f"[{host}]" if ":" in host else host, "sandbox": "yes"} for host in hosts]


def _first_argument(line: str, start: str) -> Any:
    return json.JSONDecoder().raw_decode(line, len(start))[0]


def as_rules(denials: Sequence[str]) -> list[Pairs]:
    """Translate all denials; in the lines of :func:`read_rules`, each choice of words is written out."""
    commands = []
    for line in received_rules(denials, FORBIDDEN):
        if line.startswith(_RULE_START):
            pattern = _first_argument(line, _RULE_START)
            choices = [[part] if isinstance(part, str) else part for part in pattern]
            while math.prod(map(len, choices)) > CHOICES_MAX:
                choices.pop()
            commands += [shlex.join(words) or "*" for words in product(*choices)]
    return [*({"command": command} for command in commands), *host_rules(denials)]


class _Policy:
    """The functions that Codex gives a file, with their parameters. They write each rule anew."""

    def __init__(self) -> None:
        self.rules: dict[str, list[str]] = {ALLOW: [], PROMPT: [], FORBIDDEN: []}
        self.denied_hosts: dict[str, str] = {}

    def prefix_rule(
        self,
        pattern: object,
        decision: str = ALLOW,
        match: object = None,
        not_match: object = None,
        justification: str = "",
        canonical_matching: bool = False,
    ) -> None:
        """Add a rule for commands. It must be valid, since Codex loads no rule at all if one is not."""
        if not isinstance(pattern, list) or not pattern:
            raise ValueError("no pattern")
        for part in pattern:
            choices = part if isinstance(part, list) else [part]
            if not choices or not all(isinstance(word, str) for word in choices):
                raise ValueError("a part is neither a word nor a choice of words")
        arguments = [f"pattern={_literal(pattern)}", f"decision={_literal(decision)}"]
        if justification and justification.strip():
            arguments.append(f"justification={_literal(justification.strip())}")
        if canonical_matching:
            arguments.append("canonical_matching=True")
        self.rules[decision].append(f"prefix_rule({', '.join(arguments)})")

    def network_rule(self, host: str, protocol: str, decision: str, justification: str = "") -> None:
        """Note a rule for a host. As in Codex, the last one decides, for all ports and protocols."""
        found = _HOST.fullmatch(host.strip().lower())
        name = (found["name"] or found["bracketed"] or found["bare"]).rstrip(".") if found else ""
        if decision == ALLOW:
            self.denied_hosts.pop(name, None)
        elif decision in (FORBIDDEN, "deny") and name:
            line = f'{_HOST_START}{_literal(name)}, protocol="https", decision="{FORBIDDEN}")'
            self.denied_hosts[name] = line
        elif decision != PROMPT:
            raise ValueError("an invalid host or decision")

    def host_executable(self, name: str, paths: object) -> None:
        """Ignore the paths to which a program's rules are limited; on another machine it lies elsewhere."""


def _literal(value: object) -> str:
    return json.dumps(value, ensure_ascii=False).encode().decode()  # Half a surrogate pair raises ValueError.
