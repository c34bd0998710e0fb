"""The screens of ``--help``."""

from __future__ import annotations

import argparse
from collections.abc import Sequence

from node.cli.commands.help.texts import all_texts, arguments_at, children, parser_at
from node.cli.text_width import wrapped

_HEADINGS = {
    "fleet": "Look",
    "run": "Act (NAME is any session, terminal, task or job from a list)",
    "machine": "Manage",
    "init": "Set up",
}
"""Headings of the top-level help, by the first command below each."""
_EXAMPLES = (
    "hivemesh # set up; then open the TUI",
    "hivemesh run mini -- pytest -q",
    'hivemesh say api "use the staging database"',
)
_GLOBAL = "Global options: --json, --yes, -q, -v, --home DIR"
NAME_COLUMNS_MAX = 24
"""Width of a name that has its description on the same line."""


def help_text(path: str, columns: int) -> str:
    """Return the help of a command, or the top-level help for an empty path."""
    blocks = _command_blocks(path, columns) if path else _top_blocks(columns)
    return "\n\n".join("\n".join(block) for block in blocks if block)


def listed(heading: str, rows: Sequence[tuple[str, str]], columns: int, width: int = 0) -> list[str]:
    """Lay out names and their descriptions below a heading; nothing without rows."""
    width = width or max((len(name) for name, _ in rows if len(name) <= min(NAME_COLUMNS_MAX, columns // 3)), default=2)
    lines = wrapped(heading, columns) if rows else []
    for name, about in rows:
        beside = name if len(name) <= width else ""
        lines += [] if beside else [f"  {name}"]
        for at, line in enumerate(wrapped(about, columns - width - 4, 0) if about or beside else ()):
            lines.append(f"  {'' if at else beside:<{width}}  {line}".rstrip())
    return lines


def _top_blocks(columns: int) -> list[list[str]]:
    groups: list[tuple[str, list[tuple[str, str]]]] = []
    for name, text in children("").items():
        groups += [(_HEADINGS[name], [])] if name in _HEADINGS else []
        groups[-1][1].append((name, text.about))
    return [
        wrapped("See, answer and steer the coding agents on all your machines.", columns, 0),
        ["Usage: hivemesh COMMAND [options]"],
        *(listed(heading, rows, columns, max(map(len, children("")))) for heading, rows in groups),
        _examples(_EXAMPLES, columns),
        [
            *wrapped(f"{_GLOBAL}, --version", columns),
            *wrapped("More: hivemesh COMMAND --help, hivemesh help WORDS", columns),
        ],
    ]


def _command_blocks(path: str, columns: int) -> list[list[str]]:
    text, arguments, commands, variants = all_texts()[path], arguments_at(path), [], []
    for name, child in children(path).items():
        if name.startswith("-"):
            variants.append((name, f"{child.about}; it has its own --help"))
            continue
        commands.append((name, child.about))
        commands += [
            (f"{name} {word}", one.about) for word, one in children(f"{path} {name}").items() if word[0] == "-"
        ]
    operands = [one for one in arguments if not one.option_strings]
    options = [(_option(one), _about(one)) for one in arguments if one.option_strings] + variants
    usage = [_operand(one) for one in operands] + [
        _option(one) for one in arguments if one.option_strings and one.required
    ]
    usage += ["[COMMAND]" if options else "COMMAND"] * bool(commands) + ["[options]"] * bool(options)
    parser = parser_at(path) if text.hidden else None
    ending = [
        text.settings and f"Settings (hivemesh config): {', '.join(text.settings)}",
        _GLOBAL,
        text.guide and f"Guide: hivemesh help {text.guide}",
    ]
    return [
        wrapped(f"{text.title or text.about}.", columns, 0),
        [
            f"{'      ' if at else 'Usage:'} hivemesh {path} {line}".rstrip()
            for at, line in enumerate(text.usage or [" ".join(usage)])
        ],
        *(wrapped(" ".join(paragraph.split()), columns, 0) for paragraph in text.text.split("\n\n") if paragraph),
        (parser.epilog or "").splitlines() if parser else [],
        listed("Commands", commands, columns),
        _examples(text.examples, columns),
        listed("Arguments", [(_value(one), _about(one)) for one in operands if one.help], columns),
        listed("Options", options, columns),
        [part for line in ending if line for part in wrapped(str(line), columns)],
    ]


def _examples(examples: Sequence[str], columns: int) -> list[str]:
    """Lay out examples so that each can be pasted: a comment that does not fit beside its command stands above it."""
    parts = [example.partition(" # ")[::2] for example in examples]
    width = max((len(command) for command, comment in parts if comment), default=0)
    lines = ["Examples"] if examples else []
    for command, comment in parts:
        beside = [f"  {command:<{pad}}  # {comment}" if comment else f"  {command}" for pad in (width, 0)]
        if fitting := [line for line in beside if len(line) <= columns or not comment]:
            lines.append(fitting[0])
        else:
            lines += [*(f"  # {line}" for line in wrapped(comment, columns - 4, 0)), f"  {command}"]
    return lines


def _value(action: argparse.Action) -> str:
    if isinstance(action.metavar, tuple):
        return " ".join(action.metavar)
    return str(action.metavar or "|".join(map(str, action.choices or ())) or action.dest.upper())


def _operand(action: argparse.Action) -> str:
    return {"?": "[{}]", "*": "[{}...]", "+": "{}..."}.get(str(action.nargs), "{}").format(_value(action))


def _option(action: argparse.Action) -> str:
    return ", ".join(action.option_strings) + ("" if action.nargs == 0 else f" {_operand(action)}")


def _about(action: argparse.Action) -> str:
    return (action.help or "") % {"default": action.default}
