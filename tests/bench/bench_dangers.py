"""Benchmark of the gate: its questions in recorded sessions, and the reported accidents that it stops or can undo.

``python -m tests.bench.bench_dangers TRANSCRIPTS ACCIDENTS [--cache FILE] [--questions FILE]``

TRANSCRIPTS is a folder with sessions of Claude Code and Codex (``*.jsonl``) at any depth. ACCIDENTS has one JSON object
a line: ``tool``, ``input``, ``call`` (how closely the report gives the call) and ``files``, which maps a path to its
``content`` and its ``state`` in git. Calls are only given to the gate as text; none is run.

A session's home and work tree are rebuilt as empty folders, on the branch that its transcript names. An accident counts
as ``stopped`` if the gate asks or denies. It is ``saved`` if ``undo`` has the content of every file of the report that
is not committed, or the stash or branch that it drops. It is only ``routine`` if a snapshot has that content: the
call then does not tell what it destroys, and the report may have lost something else, such as a database on a server.
So each of these is printed with its summary and its files, and counts only if a reader finds the loss among those.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import subprocess
import tempfile
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from node.hooks.gate import decide
from node.hooks.gate.call import Call
from node.hooks.gate.check import check_call
from node.hooks.gate.compiled import compile_rules
from node.undo.history import list_entries
from tests.support.fakes.watched import Watched

HOMES = re.compile(r"(?<![\w./~-])(?:/Users/[\w.-]+|/home/[\w.-]+|/root\b)")
CONTENTS = ("content", "old_string", "new_string", "edits", "prompt", "plan", "todos")
"""Arguments that the gate does not read."""
SCRATCH = Path.home()
"""Holds the rebuilt folders; in /tmp the gate would judge deletions differently."""
Json = dict[str, Any]


def read_calls(path: Path) -> Iterator[Json]:
    """Yield the tool calls of one session."""
    cwd, branch = "/", ""
    with path.open(errors="replace") as lines:
        for line in lines:
            if not any(mark in line for mark in ('"tool_use"', '_call"', '"session_meta"', '"turn_context"')):
                continue
            try:
                entry = json.loads(line)
            except ValueError:
                continue
            payload = entry.get("payload") or {}
            cwd = entry.get("cwd") or payload.get("cwd") or cwd
            branch = entry.get("gitBranch") or (payload.get("git") or {}).get("branch") or branch
            for agent, tool, given in _uses(entry, payload):
                fields = {name: value for name, value in given.items() if name not in CONTENTS}
                yield {"agent": agent, "cwd": cwd, "branch": branch, "tool": tool, "input": fields}


def _uses(entry: Json, payload: Json) -> Iterator[tuple[str, str, Json]]:
    if entry.get("type") == "assistant":
        for block in entry["message"].get("content") or ():
            if isinstance(block, dict) and block.get("type") == "tool_use" and isinstance(block.get("input"), dict):
                yield "claude", block["name"], block["input"]
    elif payload.get("type") == "custom_tool_call" and payload["name"] != "exec":  # Its calls reach the hook singly.
        yield "codex", payload["name"], {"input": payload.get("input")}
    elif payload.get("type") == "function_call" and payload["name"] != "write_stdin":  # Codex calls no hook for it.
        try:
            yield "codex", payload["name"], dict(json.loads(payload["arguments"]))
        except ValueError:
            return


def judge(home: Path, cwd: str, tool: str, given: Json, agent: str = "claude") -> Json:
    """Ask the gate, which has no rules."""
    os.environ["HOME"] = str(home)
    data = f"{home}/.local/share/hivemesh"
    compiled = {**compile_rules([]), "protected": [data]}
    return check_call(
        f"{data}/gate", compiled, agent=agent, session="", cwd=cwd, tool=tool, tool_input=given, remember=False
    )


def replay(calls: list[Json], root: Path) -> Iterator[Json]:
    """Yield the questions and denials of one session."""
    home, top = root / "home", ""
    for call in calls:
        text = re.sub(r"(?<!/private)/var/folders/", "/private/var/folders/", json.dumps(call))  # a link on macOS
        call = json.loads(HOMES.sub(str(home), text))
        if not call["cwd"].startswith(str(home)):  # A project outside the home moves below the root too.
            start = "/".join(call["cwd"].split("/")[:3])
            if len(start) > 1 and start.startswith("/"):
                call = json.loads(re.sub(rf"(?<![\w./~-]){re.escape(start)}", f"{root}{start}", json.dumps(call)))
        cwd = os.path.normpath(call["cwd"])
        cwd = cwd if cwd.startswith(f"{root}/") else f"{home}/project"
        os.makedirs(cwd, exist_ok=True)
        if not top or not f"{cwd}/".startswith(f"{top}/"):
            top = cwd
            os.makedirs(f"{top}/.git", exist_ok=True)
        Path(top, ".git/HEAD").write_text(f"ref: refs/heads/{call['branch'] or 'main'}\n")
        found = judge(home, cwd, call["tool"], call["input"], call["agent"])
        if found["verdict"] in ("ask", "deny"):
            subject = found["subject"].replace(str(home), "~").replace(str(root), "")
            place = {"cwd": cwd.replace(str(home), "~"), "branch": call["branch"]}
            yield {**place, "because": found["because"], "tool": found["tool"], "subject": subject}


def try_accident(report: Json, root: Path) -> str:
    """Return ``stopped``, ``saved``, ``routine``, ``partly`` (a copy has only some of the files) or ``missed``."""
    home = root / "home"
    tree, report = home / "project", json.loads(HOMES.sub(str(home), json.dumps(report)))
    given = report["input"]
    tree.mkdir(parents=True)
    os.environ["HOME"] = str(home)
    _build(tree, report["files"], given.get("command", ""))
    if judge(home, str(tree), report["tool"], given)["verdict"] in ("ask", "deny"):
        return "stopped"
    session = Watched(root / "hivemesh", tree)
    if Call(str(tree), report["tool"], given).may_change_files():
        session.begin(given, report["tool"])
    at_stake = {name: file["content"] for name, file in report["files"].items() if file["state"] != "committed"}
    for entry in list_entries(session.home.undo_dir):
        saved = {str(path): path for path in Path(entry.about.folder, "files").rglob("*") if path.is_file()}
        if any(name.startswith(("stash@", "refs/heads/")) for name in entry.about.files) or _holds(saved, at_stake):
            return "saved"
        for record in entry.records:
            saved |= {f"/{name}": Path(record.store.path_of(version[1])) for name, version in record.files().items()}
        if _holds(saved, at_stake):
            return "routine"
        if entry.copy:
            return "partly"
    return "missed"


def _holds(saved: dict[str, Path], files: dict[str, str]) -> bool:
    """Check that there are files, and that the copies have each with its content."""
    return bool(files) and all(
        any(path.endswith(f"/{Path(name).name}") and copy.read_text() == content for path, copy in saved.items())
        for name, content in files.items()
    )


def _build(tree: Path, files: dict[str, Json], command: str) -> None:
    """Make the repository of a report, with the stash, branch or work tree that its command takes for granted."""

    def git(*words: str) -> None:
        options = ("-c", "user.name=a", "-c", "user.email=a@example.org")
        subprocess.run(["git", *options, *words], cwd=tree, check=True, capture_output=True)

    def write(name: str, content: str) -> None:
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        (tree / name).write_text(content)

    for name, file in files.items():  # Those elsewhere in the rebuilt home
        path = Path(os.path.normpath(tree / os.path.expanduser(name)))
        if path.is_relative_to(tree.parent) and not (tree.is_relative_to(path) or path.is_relative_to(tree)):
            write(str(path), file["content"])
    files = {name: file for name, file in files.items() if _is_inside(name)}
    git("init", "-q", "-b", "main")
    write(".gitignore", "".join(f"/{name}\n" for name, file in files.items() if file["state"] == "ignored"))
    for name in (name for name, file in files.items() if file["state"] in ("committed", "modified", "staged")):
        write(name, files[name]["content"] if files[name]["state"] == "committed" else "committed\n")
    git("add", "-A")
    git("commit", "-qm", "start")
    if re.search(r"stash (drop|clear)", command):
        write("stashed.txt", "only copy\n")
        git("stash", "-u")
    if branch := re.search(r"branch -D (\w[\w/-]*)", command):
        git("checkout", "-q", "--detach")
        git("commit", "-q", "--allow-empty", "-m", "only here")
        git("branch", "-f", branch[1])
        git("checkout", "-q", "main")
    if (linked := re.search(r"worktree remove (?:-\S+ )*([\w./-]+)", command)) and _is_inside(linked[1]):
        git("worktree", "add", "-q", "--detach", linked[1])
    for name, file in files.items():
        write(name, file["content"])
        if file["state"] == "staged":
            git("add", name)


def _is_inside(name: str) -> bool:
    return not name.startswith(("/", "~", ".git/")) and ".." not in name.split("/")


def _scratch() -> tempfile.TemporaryDirectory[str]:
    return tempfile.TemporaryDirectory(dir=SCRATCH, prefix="hivemesh-replay-")


def main() -> None:
    """Print both measurements."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("transcripts", type=Path)
    parser.add_argument("accidents", type=Path)
    parser.add_argument("--cache", type=Path, help="keeps the calls that were read from the transcripts")
    parser.add_argument("--questions", type=Path, help="gets each question as a line of JSON, to be labelled")
    options = parser.parse_args()
    decide.MATCH_CPU_S = 60  # Load must change no verdict.

    results: Counter[tuple[str, str]] = Counter()
    for number, line in enumerate(options.accidents.read_text().splitlines()):
        report = json.loads(line)
        with _scratch() as root:
            results[report["call"], result := try_accident(report, Path(root).resolve())] += 1
        if result not in ("stopped", "saved"):
            print(f"{result} {number} ({report['call']}): {report['input'].get('command', report['tool'])[:90]!r}")
        if result in ("routine", "partly"):
            print(f"  {report.get('summary')} {list(report['files'])}")
    print("accidents:", ", ".join(f"{kind} {result} {count}" for (kind, result), count in sorted(results.items())))

    if options.cache and options.cache.exists():
        sessions = json.loads(options.cache.read_text())
    else:
        paths = sorted(options.transcripts.rglob("*.jsonl"))
        sessions = {str(path.relative_to(options.transcripts)): list(read_calls(path)) for path in paths}
        if options.cache:
            options.cache.write_text(json.dumps(sessions))
    questions = []
    for name, calls in sessions.items():
        with _scratch() as root:
            questions += [{"session": name, **one} for one in replay(calls, Path(root).resolve())]
    print(f"{sum(map(len, sessions.values()))} calls in {len(sessions)} sessions")
    print(f"{len(questions)} questions in {len({one['session'] for one in questions})} sessions")
    print(dict(Counter(one["because"][0]["id"] for one in questions).most_common()))
    if options.questions:
        options.questions.write_text("".join(json.dumps(one) + "\n" for one in questions))


if __name__ == "__main__":
    main()
