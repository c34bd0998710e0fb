"""Reads Codex's ``.rules`` files, which allow, ask about or forbid commands.

They are Starlark programs, whose syntax is Python's. Only rules with plain values are understood, and nothing is run.
"""

from __future__ import annotations

import ast
import json
import math
import shlex
import warnings
from collections.abc import Mapping, Sequence
from itertools import product
from typing import Any

from node.base.agents.codex import profiles
from node.base.agents.denials import Pairs

ALLOW, PROMPT, FORBIDDEN = "allow", "prompt", "forbidden"
RULES_STEPS_MAX = 200_000
"""Values and statements that are evaluated for one file; the rest counts as not understood."""
CHOICES_MAX = 256
"""Commands that one rule is written out to; a rule with more loses its last words, and so forbids more."""
_RULE_START = "prefix_rule(pattern="


def read_rules(text: str) -> tuple[dict[str, list[str]], bool]:
    """Return the rules by decision, each as one line of such a file, and whether that is all the file says."""
    reader = _Reader()
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            statements = ast.parse(text).body
        reader.run(statements)
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        reader.is_complete = False
    return reader.rules, reader.is_complete


def as_rules(denials: Sequence[str]) -> list[Pairs]:
    """Translate all denials; in the lines of :func:`read_rules`, each choice of words is written out."""
    commands = []
    for line in denials:
        if line.startswith(_RULE_START):
            pattern = json.JSONDecoder().raw_decode(line, len(_RULE_START))[0]
            choices = [[part] if isinstance(part, str) else part for part in pattern]
            while math.prod(map(len, choices)) > CHOICES_MAX:
                choices.pop()
            commands += [shlex.join(words) or "*" for words in product(*choices)]
    return [*({"command": command} for command in commands), *profiles.as_rules(denials)]


class _Reader:
    def __init__(self) -> None:
        self.rules: dict[str, list[str]] = {ALLOW: [], PROMPT: [], FORBIDDEN: []}
        self.is_complete = True
        self._variables: dict[str, Any] = {}
        self._steps = 0

    def run(self, statements: list[ast.stmt]) -> None:
        for statement in statements:
            self._count(1)
            try:
                self._run(statement)
            except (ValueError, KeyError):
                self.is_complete = False

    def _run(self, statement: ast.stmt) -> None:
        match statement:
            case ast.Assign([ast.Name(name)], value):
                self._variables[name] = self._value(value)
            case ast.For(ast.Name(name), values, body):
                for one in self._value(values):
                    self._variables[name] = one
                    self.run(body)
            case ast.Expr(ast.Call(ast.Name("prefix_rule"), positional, keywords)):
                given = dict(zip(("pattern", "decision"), positional, strict=False))
                given |= {one.arg or "": one.value for one in keywords}
                self._add({name: self._value(one) for name, one in given.items() if not name.endswith("match")})
            case ast.Expr(ast.Constant()):
                pass
            case _:
                raise ValueError("not a plain rule")

    def _value(self, node: ast.expr) -> Any:
        match node:
            case ast.Constant(str(text)):
                self._count(1 + len(text) // 16)
                return text
            case ast.List(items):
                self._count(1)
                return [self._value(one) for one in items]
            case ast.Name(name):
                self._count(1 + len(str(self._variables[name])) // 16)
                return self._variables[name]
        raise ValueError("not a plain value")

    def _count(self, steps: int) -> None:
        self._steps += steps
        if self._steps > RULES_STEPS_MAX:
            raise ValueError("too many steps")

    def _add(self, given: Mapping[str, Any]) -> None:
        """Write a rule anew. Codex loads no rule at all if one is invalid."""
        pattern, decision = given["pattern"], str(given.get("decision", ALLOW))
        if not isinstance(pattern, list) or not pattern:
            raise ValueError("no pattern")
        if not all(part != [] and all(isinstance(word, str) for word in part) for part in pattern):
            raise ValueError("a part is neither a word nor a choice of words")
        fields = {
            "pattern": pattern,
            "decision": decision,
            "justification": str(given.get("justification", "")).strip(),
        }
        line = ", ".join(f"{key}={json.dumps(value, ensure_ascii=False)}" for key, value in fields.items() if value)
        self.rules[decision].append(f"prefix_rule({line})".encode().decode())
