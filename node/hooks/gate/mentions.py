"""Checks the files that an agent attaches to a prompt, as for ``@.env``. They reach the model without a tool call."""

from __future__ import annotations

import os

from hive.shell.placeholders import is_glob
from node.base.agents.registry import find_agent
from node.hooks.gate.check import check_call
from node.hooks.gate.decide import quoted

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_LONG_CHARS = 1024
"""Length beyond which a mention is normalised, and is no pattern."""
_PUNCTUATION = ",;:!?()[]{}<>\"'`#。、，；！？"
_PATHS_AT_ONCE = 100


def attachment_refusal(
    gate_dir: str, compiled: dict[str, Any] | None, prompt: str, *, agent: str, session: str, cwd: str
) -> str:
    """Return why a prompt must not be sent, or an empty text. An ``ask`` line passes it, since a person named the file.

    The arguments are those of ``check_call``.
    """
    record = find_agent(agent)
    has_escape = bool(record and record.prompt_mention)
    paths = [path for path in mentioned_paths(prompt, has_escape=has_escape) if _may_exist(path, cwd)]
    for at in range(0, len(paths), _PATHS_AT_ONCE):  # A call with too many paths would only ask.
        decision = check_call(
            gate_dir,
            compiled,
            agent=agent,
            session=session,
            cwd=cwd,
            tool="Read",
            tool_input={"paths": paths[at : at + _PATHS_AT_ONCE]},
            remember=False,
            brakes=False,
        )
        if decision["verdict"] == "deny":
            cause = decision["because"][0]
            return (
                f"HiveMesh did not send this prompt: it would attach a file that is denied by {cause['id']}, "
                f"{quoted(cause['text'])}. Name the file without @, or leave it out."
            )
    return ""


def mentioned_paths(prompt: str, *, has_escape: bool = False) -> list[str]:
    """List all that the mentions in a prompt may mean, since each agent ends a name at other characters.

    With ``has_escape``, the agent attaches nothing for an @ after a backslash.
    """
    paths = []
    for opening in ('@"', '<file name="'):  # The second is how pi hands on an argument `@FILE`.
        pieces = prompt.split(opening)
        for at, rest in enumerate(pieces[1:]):
            if has_escape and opening == '@"' and pieces[at].endswith("\\"):
                continue
            name = rest.partition('"')[0]
            paths += [name, name.partition("#")[0]]
    for word in prompt.replace("\\ ", "\0").split():
        if "@" not in word or (has_escape and "@" not in word.replace("\\@", "")):
            continue
        whole = word.partition("@")[2].replace("\0", " ")
        for name in (whole, *whole.split("@")):
            end = next((at for at, character in enumerate(name) if character in _PUNCTUATION), len(name))
            paths += [name, name.partition("#")[0], name.rstrip(_PUNCTUATION + ".*_-"), name[:end].rstrip(".")]
    # An agent may normalise a path before it opens it, so one that is padded with `./` can name a file at any length.
    paths = [os.path.normpath(path) if len(path) > _LONG_CHARS else path for path in paths]
    return [path for path in dict.fromkeys(paths) if path and "\0" not in path]


def _may_exist(path: str, cwd: str) -> bool:
    """Tell a file from a person's name or a decorator."""
    if len(path) <= _LONG_CHARS and is_glob(path) and path.strip("*/"):
        from glob import iglob

        return any(iglob(os.path.join(cwd, os.path.expanduser(path))))
    return os.path.lexists(os.path.join(cwd, os.path.expanduser(path)))
