"""The title of an inbox item. It comes from the call itself, since the agent's description of a call can be wrong."""

from __future__ import annotations

import json
import re
from functools import lru_cache

from hive.shell.invocation import Invocation
from hive.shell.parts import HOME
from hive.shell.pattern import tool_name
from hive.shell.shell import read_line_untrusted
from node.base import replies
from node.base.agents.registry import all_of, title_of
from node.base.messages.inbox import PERMISSION, QUESTION
from node.inbox.items.call_text import EDIT_TOOLS, PLAN_ACTION, PLAN_TOOL

_WHOLE_CHARS = 40
_SINGLE_CHARS = 64
_SINGLE = re.compile(r"[\w ./:=@,+~*-]+", re.ASCII)
"""One command, in which no word hides another."""
_STAKE = re.compile(
    r"(?:\b|_)(?:delete|destroy|drop|truncate|remove|rm|purge|prune|reset|force|hard|push|deploy|publish|apply|prod"
    r"|production)(?:\b|_)|^-[rRf]{1,3}$",
    re.IGNORECASE,
)
_STAKES = 4
_STAKE_CHARS = 32
_PARSED_CHARS = 2_000
_NAMED = 5
_ACTION = re.compile(rf"(\w+)(?:, working on [^,]+,)? (?:wants to use ([^\s;]+)|({PLAN_ACTION})|(asks \w+ questions?))")
"""Items of tasks name their tool only in this sentence."""
_OF_JOB = re.compile(r"job [a-z2-7]{12}: ")
"""Scripts find the id of a job's item in its description. A person knows the job by its goal."""
_OF_TASK = {
    r"with the tree [\da-f]{12} of": "with a copy of",
    r"after its setup script [\da-f]{12}": "after its setup script",
    r"of job [a-z2-7]{12} in": "of a job in",
    r"in a sandbox \((bwrap|sandbox-exec), ": "in a sandbox (",
    r"(?<=[)\d]), with --auto(?=,|$)": (
        ", without prompts, with the internet, the sender's permissions and the project's hooks and MCP servers"
    ),
}
"""The ids and options in the description of a task, and the words that stand for them."""
_OF_THIS_MACHINE = "a limit of this machine "
_PATCHED = re.compile(r"^\s{0,80}\*\*\* (Add|Update|Delete|Move) (?:File|to): (.+)", re.MULTILINE)
_WORD = re.compile(r"\w[\w.+-]{0,23}", re.ASCII)
_BY_TOOL = {
    PLAN_TOOL: "Approve this plan?",
    "WebFetch": "Fetch a web page?",
    "WebSearch": "Search the web?",
    "Agent": "Start a sub-agent?",
}


def item_tool(row: replies.InboxItem) -> str | None:
    """Return the tool that an item asks about, by its name in rules."""
    action = _ACTION.match(row["what"]) if row["kind"] == PERMISSION else None
    if action is None:
        return None
    return PLAN_TOOL if action[3] else action[2] and tool_name(action[2])


def item_title(row: replies.InboxItem) -> str:
    """Say what is at stake, such as ``Run git push?``."""
    tool = item_tool(row)
    if of_job := _OF_JOB.match(row["what"]):
        return f"Job: {row['what'][of_job.end() :]}"
    if tool is None:
        action = _ACTION.match(row["what"])
        if action and action[4] and row["kind"] == QUESTION:
            return f"{title_of(action[1])} {action[4]}"
        first, space, rest = str(row["what"]).replace(f" ({row.get('cwd')})", "").partition(" ")
        return (title_of(first) if first == row.get("agent") else first) + space + rest
    # The start of a text says nothing about its end.
    text = row["command"] if row["complete"] else ""
    if tool == "Bash":
        is_line = len(text) <= _PARSED_CHARS and not text.startswith('{"') and "\\u{" not in text
        return f"Run {_commands(text if is_line else '')}?"
    if tool in EDIT_TOOLS or tool == "Read":
        return _file_title(tool if tool in ("Read", "Write") else "Edit", text)
    server, _, name = tool.removeprefix("mcp__").rpartition("__")
    return _BY_TOOL.get(tool, f"Use {server}: {name.replace('_', ' ')}?" if server else f"Use {tool}?")


def card_title(row: replies.InboxItem) -> str:
    """Return the title for a screen that can show the whole description on request, and so needs no ids in it."""
    title = item_title(row)
    if row["kind"] == "task":
        for pattern, words in _OF_TASK.items():
            title = re.sub(pattern, words, title, count=1)
    if title.startswith(_OF_THIS_MACHINE):  # Other machines show it too.
        return f"a limit on {row['name']} {title.removeprefix(_OF_THIS_MACHINE)}"
    return title


@lru_cache(256)
def _commands(line: str) -> str:
    """Name all programs of a line or none, so that a harmless start cannot stand for the rest."""
    whole_chars = _SINGLE_CHARS if _SINGLE.fullmatch(line) else _WHOLE_CHARS
    if 0 < len(line) <= whole_chars and not re.search(r"[\n#]", line):
        return line
    reading = read_line_untrusted(line, "/", {"HOME": HOME})
    commands = [command for command in reading.invocations if command.words and not command.is_guessed]
    if reading.problem or not commands or not all(_WORD.fullmatch(command.program) for command in commands):
        return "this command"
    names = list(dict.fromkeys(map(_command_name, commands)))
    named = all_of(names) if len(names) <= _NAMED else f"{len(commands)} commands"
    writes = any(path != "/dev/null" for command in reading.invocations for path in command.writes)
    return f"{named}, and write to a file" if writes else named


def _command_name(command: Invocation) -> str:
    """Keep the first words of a command, and those that say what is at stake."""
    words = command.words
    count = 2 if words[1:] and _WORD.fullmatch(words[1]) else 1
    stakes = [at for at in range(count, len(words)) if _STAKE.search(words[at][:_PARSED_CHARS])][:_STAKES]
    kept = list(words[:count])
    for at in range(count, len(words)):
        kept += _stakes_in(words[at]) if at in stakes else ["…"]
    return re.sub("…( …)+", "…", " ".join(kept))


def _stakes_in(word: str) -> list[str]:
    if len(word) <= _STAKE_CHARS and _SINGLE.fullmatch(word):
        return [word]
    return ["…", *(f"{found.strip('_')} …" for found in _STAKE.findall(word[:_PARSED_CHARS])[:2])]


def _file_title(verb: str, text: str) -> str:
    if text.startswith("--- "):
        paths = [text.partition("\n")[0].removeprefix("--- ")]
    elif patched := _PATCHED.findall(text):
        paths = [path for _, path in patched]
        changes = {change for change, _ in patched}
        verb = " or ".join(sorted(changes)).replace("Update", "Edit").capitalize()
    else:
        try:
            paths = [str(json.loads(text)["file_path"])]
        except (ValueError, KeyError, TypeError, RecursionError):
            return f"{verb} files?"
    names = all_of([path.rpartition("/")[2] for path in paths])
    if len(names) > _WHOLE_CHARS or not names.isprintable():
        names = f"{len(paths)} files" if paths[1:] else "a file"
    return f"{verb} {names}?"
