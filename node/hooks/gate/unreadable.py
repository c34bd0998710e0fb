"""Tells whether a line that was not understood may still meet a row of the danger table.

Most such lines have a syntax error, or are for another shell. Their text is read loosely, which is good enough for
accidents and not for a person's rules.
"""

from __future__ import annotations

import re

from hive.shell.invocation import RESERVED_WORDS, Invocation
from hive.shell.placeholders import RESERVED, is_unknown
from node.hooks.gate.call import Call
from node.hooks.gate.danger import find_dangers, fits_some_program, restores_a_copy
from node.hooks.gate.guessed import with_guessed
from node.hooks.gate.path_patterns import Places

CHARS_MAX = 100_000
"""Characters that are read loosely; a call with more asks."""
_BREAKS = r"\s;&|(){}`<>"
_PAIRED = rf"""(?>"[^"]*+"|'[^']*+'|[^{_BREAKS}"'])++|[;&|(){{}}`>\n]"""
_UNPAIRED = rf"""[^{_BREAKS}"']++|[;&|(){{}}`>\n"']"""
"""Tokens with quotes as they seem to pair, and with each quote as the start of a command, as after ``sh -c``."""
_CMDLET = r"\b(?:Get|Set|Select|ForEach|Where|Write|Out|New|Test|Join|Invoke)-[A-Z][a-z]"
_KEYWORDS = (*RESERVED_WORDS, "esac", "function", "select", "[[", "time")


def may_meet_a_row(call: Call, places: Places, protected: list[str]) -> bool:
    """Check the parts of a call that its commands do not cover; True if there is no way to."""
    if call.unread is None or sum(map(len, call.unread)) > CHARS_MAX:
        return True
    is_powershell = re.search(_CMDLET, call.subject) is not None
    for command in (one for one in call.certain.commands if one.script and one.script == one.program):
        # A variable alone is code, except in PowerShell.
        is_code = is_unknown(command.program) and all(map(is_unknown, command.words)) and not is_powershell
        if is_code or _may_be_dangerous_program(command, call, places, protected):
            return True
    lines = [_loose_line(text, tokens) for text in call.unread for tokens in (_PAIRED, _UNPAIRED)]
    return any(_meets_a_row(line, call, places, protected) for line in lines)


def _may_be_dangerous_program(command: Invocation, call: Call, places: Places, protected: list[str]) -> bool:
    """Check the arguments of an unknown program, which may also be a wrapper such as ``$SUDO``."""
    rest = " ".join(map(_quoted, command.words[1:]))
    folder = f"cd {_quoted(command.folder)}; "
    removes = any(re.fullmatch("-f?[rR]f?", word) for word in command.words[1:2])
    return fits_some_program(command) or _meets_a_row(folder + "rm " * removes + rest, call, places, protected)


def _meets_a_row(line: str, call: Call, places: Places, protected: list[str]) -> bool:
    loose = Call(call.cwd, "Bash", {"command": line, "workdir": call.folder})
    loose.own_top = call.own_top
    if loose.unread != [] or any(map(restores_a_copy, loose.commands)):
        return True
    return any(row != "open-shell" for row, _, _ in find_dangers(with_guessed(loose), places, protected))


def _loose_line(text: str, tokens: str) -> str:
    """Rewrite any text as a valid line, with a command for each run of words."""
    commands: list[list[str]] = [[]]
    is_target = False
    for token in re.findall(tokens, text.replace("\\\n", " ")):
        word = _quoted(token.replace('"', "").replace("'", ""))
        if token == ">":
            is_target = True
            continue
        if len(token) == 1 and token in ";&|(){}`\n\"'":
            commands.append(["|"] if token == "|" and commands[-1] not in ([], ["|"]) else [])
        elif is_target:
            commands[-1].append(f">{word}")
        elif token not in _KEYWORDS or commands[-1] not in ([], ["|"]):
            commands[-1].append(word)
        is_target = False
    return "".join(
        " ".join(words if words[0] == "|" else ["\n", *words]) + " " for words in commands if words not in ([], ["|"])
    )


def _quoted(word: str) -> str:
    """Quote a word, except for a leading ``~`` and its variables; a placeholder becomes a variable."""
    start = "~/" if word.partition("/")[0] == "~" else ""
    rest = re.sub(r'["`\\]|\$(?!\w)', r"\\\g<0>", word[len(start) :])
    return start + '"' + re.sub(f"[{RESERVED}]", "${unknown}", rest) + '"'
