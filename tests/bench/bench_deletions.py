"""Counts the calls of recorded sessions that would be held if what they delete had no copy.

``python -m tests.bench.bench_deletions TRANSCRIPTS``

TRANSCRIPTS is as for ``bench_dangers``. A transcript does not say how large a file was, so this gives upper bounds, and
prints the deletions of whole folders for a reader to judge. Calls are only parsed; none is run.
"""

from __future__ import annotations

import json
import os
import sys
from collections import Counter
from pathlib import Path

from hive.shell.invocation import joined
from node.hooks.gate.call import Call
from node.hooks.gate.danger import is_scratch
from node.hooks.undo.git_calls import git_effect
from node.undo.build_output import TOOL_FOLDERS
from tests.bench.bench_dangers import HOMES, read_calls

HOME = "/home/replayed"


def kind_of(call: Call) -> str:
    """Return ``folders`` or ``files`` for the most that a call says it deletes; else an empty text."""
    kind = ""
    for command in call.commands:
        given = command.arguments
        if command.program == "git" and (effect := git_effect(command, command.folder)):
            if effect.untracked or effect.ignored or effect.work_trees:
                return "folders"
            kind = "files"
        elif command.program in ("rm", "rimraf", "unlink") or (command.program == "find" and given.has("-delete")):
            paths = [os.path.normpath(joined(command.folder, path)) for path in given.operands]
            if all(is_scratch(path, call) or TOOL_FOLDERS.intersection(path.split("/")) for path in paths):
                continue
            if given.has("-r", "-delete") or command.program == "rimraf":
                return "folders"
            kind = "files"
    return "folders" if call.removes_work_tree else kind


def main() -> None:
    """Print the deletions of folders, and the counts of distinct calls."""
    os.environ["HOME"] = HOME
    texts = {json.dumps(call) for path in Path(sys.argv[1]).rglob("*.jsonl") for call in read_calls(path)}
    kinds: Counter[str] = Counter()
    for text in sorted(texts):
        fields = json.loads(HOMES.sub(HOME, text))
        call = Call(fields["cwd"], fields["tool"], fields["input"])
        kinds[kind := kind_of(call)] += 1
        if kind == "folders":
            print(repr(call.subject[:300]))
    print(f"{len(texts)} calls; {kinds['folders']} delete folders, {kinds['files']} only files, edits or refs")


if __name__ == "__main__":
    main()
