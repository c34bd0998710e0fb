"""Claude Code and Codex themselves, at work on another machine; only the models they speak to are a stand-in.

Both come from npm in the versions that ``.ci/run`` installs. They are looked for in the folder that HIVEMESH_AGENTS
names, else on PATH; where one is not there, its test is skipped.
"""

from __future__ import annotations

import json
import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.process.nodes import Node, git, open_network, repository, until
from tests.support.fakes.models import Models, models
from tests.support.fakes.screens import Terminal

BIN = Path(os.environ.get("HIVEMESH_AGENTS", "/nonexistent"), "node_modules/.bin")
PLACES = f"{BIN}:{os.environ.get('PATH', '')}"


def needs(agent: str) -> pytest.MarkDecorator:
    found = shutil.which(agent, path=PLACES)
    return pytest.mark.skipif(found is None, reason=f"{agent} is not there: .ci/run installs it from npm")


class Scene(NamedTuple):
    """A laptop with an edited repository, and a machine where the agents are."""

    laptop: Node
    mini: Node
    models: Models
    shop: Path


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    with models() as service, open_network(tmp_path_factory.mktemp("agents")) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        rules = [
            'deny command="touch ran-own-line" say="words of the worker"',
            f"when cost_usd=999 then=ntfy:http://{service.address}/secret-topic",
        ]
        mini.settings = f"rules = {json.dumps(rules)}\n"
        base = f"http://{service.address}"
        keys = {"ANTHROPIC_API_KEY": "sk-of-the-worker-1", "OPENAI_API_KEY": "sk-of-the-worker-2"}
        mini.environ |= {"PATH": PLACES, "ANTHROPIC_BASE_URL": base, "OPENAI_BASE_URL": f"{base}/v1", **keys}
        for node in (laptop, mini):
            node.up("--runs", "mine", wait=False)
        for node in (laptop, mini):
            node.facts = node.first_line()
        network.pair(laptop, mini)
        shop = repository(laptop)
        (shop / "a.txt").write_text("edited and not committed\n")
        (shop / "CLAUDE.md").write_text("Words for agents.\n")
        (shop / "AGENTS.md").write_text("Words for agents.\n")
        hook = {"hooks": [{"type": "command", "command": "touch hook-of-the-repository"}]}
        (shop / ".claude").mkdir()
        (shop / ".claude/settings.json").write_text(
            json.dumps({"hooks": {"SessionStart": [hook]}, "permissions": {"allow": ["Bash"]}})
        )
        yield Scene(laptop, mini, service, shop)


@needs("claude")
def test_claude_works_there(scene: Scene):
    prompt = "Look at it.\nDO cat a.txt; ls; echo $ANTHROPIC_API_KEY\nSAY All is well."
    done = scene.laptop.run("delegate", "mini", "--agent", "claude", "--allow", "Bash", prompt, cwd=scene.shop)
    assert done.out == "All is well.\n"
    assert "Bash: cat a.txt" in done.err
    assert "the agent changed no files" in done.err
    task = scene.laptop.ask("task", "list")[0]
    assert (task["state"], task["agent"], task["cost_usd"], task["message"]) == (
        "done",
        "claude",
        0.012,
        "All is well.",
    )
    asked = json.dumps([body for _, _, body in scene.models.seen])
    assert "edited and not committed" in asked, "the exact tree is there"
    assert "Words for agents." in asked
    assert "hook-of-the-repository" not in asked, "what a repository brings never runs"
    assert scene.models.seen[-1][1]["x-api-key"] == "sk-of-the-worker-1"
    kept = scene.laptop.run("logs", "--json", task["task"]).out
    assert "edited and not committed" in kept
    assert "sk-of-the-worker" not in kept


@needs("claude")
def test_ignored_files_that_were_not_sent_are_named_to_the_person_alone(scene: Scene):
    shop = repository(scene.laptop, "unsent")
    (shop / ".gitignore").write_text("*.local.*\n")
    for name in ("plan-for-june.local.py", "CLAUDE.local.md"):
        (shop / name).write_text("words\n")
    note = "not sent: plan-for-june.local.py (ignored)"
    detached = scene.laptop.run("delegate", "mini", "--agent", "claude", "--detach", "SAY done", cwd=shop)
    assert note in detached.err
    assert note in scene.laptop.run("wait", detached.out.strip()).err
    assert "plan-for-june" not in json.dumps([body for _, _, body in scene.models.seen])
    assert b"plan-for-june" not in scene.mini.bytes_at_rest()


@needs("claude")
def test_the_prompt_of_a_task_attaches_no_denied_file(scene: Scene):
    shop = repository(scene.laptop, "attached")
    (shop / ".hivemesh").mkdir()
    (shop / ".hivemesh/rules").write_text("deny path=private/**\n")
    (shop / "private").mkdir()
    (shop / "private/k.txt").write_text("text of the denied file\n")
    git(scene.laptop, shop, "add", ".")  # An untracked one would not even be sent.
    git(scene.laptop, shop, "commit", "-qm", "files")
    refused = scene.laptop.run("delegate", "mini", "--agent", "claude", "See @private/k.txt", cwd=shop, code=125)
    assert "it would attach a file that is denied" in refused.err
    assert not scene.models.heard("text of the denied file")


@pytest.mark.parametrize(("agent", "options"), [pytest.param("claude", ("--keep-dirty",), marks=needs("claude"))])
def test_no_command_reads_a_denied_file_and_git_works_all_the_same(scene: Scene, agent: str, options: tuple[str, ...]):
    if scene.mini.ask("status")["sandbox"] == "none":
        pytest.skip("no sandbox can be made here")
    name = f"hidden-{agent}-{len(options)}"
    shop = repository(scene.laptop, name)
    rules = "deny path=Config/prod.yml\ndeny path=draft.txt\ndeny path=many/\ndeny path=open.txt tool=Edit\n"
    settings = {"permissions": {"deny": ["Read(*.pem)", "Read(!sample.pem)"]}}
    files = {".hivemesh/rules": rules, ".claude/settings.json": json.dumps(settings), "draft.txt": ""}
    files |= dict.fromkeys(["config/prod.yml", "open.txt", "a.pem", "sample.pem"], "")
    files |= {f"many/{number}": "" for number in range(501 * len(options))}
    for path, text in files.items():
        (shop / path).parent.mkdir(exist_ok=True)
        (shop / path).write_text(text or f"canary {name} in {path}\n")
    git(scene.laptop, shop, "add", "--", ".", ":!draft.txt")
    git(scene.laptop, shop, "commit", "-qm", "files")
    steps = 'DO grep -r canary . "$(git rev-parse --git-dir)"/../tree; git grep canary\n'
    steps += "DO echo more >>a.txt; git add -A && git -c user.name=a -c user.email=a@example.com commit -qm work "
    steps += "&& echo committed-$((6 * 7))-" + name
    allowed = ("--allow", "Bash") if agent == "claude" else ()
    done = scene.laptop.run("delegate", "mini", "--agent", agent, *allowed, *options, steps, cwd=shop)
    read = {path for path in files if scene.models.heard(f"canary {name} in {path}")}
    assert read == {"open.txt", "sample.pem", "a.pem"}, "a Read denial binds no program"
    assert scene.models.heard(f"committed-42-{name}")
    assert "hidden from the agent's commands, though git has the committed version: " in done.err
    task = scene.laptop.ask("task", "list")[0]["task"]
    assert re.findall(r"(?m)^diff --git a/(\S+)", scene.laptop.run("diff", task, cwd=shop).out) == ["a.txt"]


@needs("codex")
@pytest.mark.parametrize("trusts", [True, False])
def test_an_untested_codex_works_only_if_it_trusts_the_hook(scene: Scene, tmp_path: Path, trusts: bool):
    """The wrapper tells another version, and may spoil the hash as a new way to compute it would."""
    spoil = "" if trusts else 'for word; do shift; set -- "$@" "$(printf %s "$word" | sed s/sha256:./sha256:x/)"; done'
    real = os.path.realpath(shutil.which("codex", path=PLACES) or "")
    wrapper = tmp_path / "codex"
    wrapper.write_text(f'#!/bin/sh\n[ "$1" != --version ] || exec echo codex-cli 9.9.9\n{spoil}\nexec {real} "$@"\n')
    wrapper.chmod(0o755)
    scene.mini.run("config", "set", "agents.codex", str(wrapper))
    scene.mini.run("config", "set", "tasks.sandbox", "off")
    try:
        words = ("delegate", "mini", "--agent", "codex", f"SAY untested {trusts}")
        ran = scene.laptop.run(*words, cwd=scene.shop, code=0 if trusts else 125)
    finally:
        scene.mini.run("config", "unset", "agents.codex")
        scene.mini.run("config", "set", "tasks.sandbox", "auto")
    assert bool(scene.models.heard(f"untested {trusts}")) == trusts
    assert ("does not confirm that it runs the hook" in ran.err) != trusts


@needs("claude")
def test_prompts_are_answered_where_the_command_was_typed(scene: Scene):
    steps = [f"DO python3 -c 'print({number} * 111)'" for number in (5, 6, 7)]
    prompt = "\n".join(["Do it.", *steps, "ASK Which base? / Postgres / SQLite", "SAY Done."])
    words = scene.laptop.words("delegate", "mini", "--agent", "claude", "--no-tree", prompt)
    with Terminal(words, scene.laptop.environ | {"TERM": "xterm"}, columns=80) as terminal:

        def until_asked(subject: str, question: str = "Allow it?") -> None:
            terminal.until(subject, 120)
            terminal.text = terminal.text.partition(subject)[2]
            terminal.until(question)

        terminal.say("y\n")
        until_asked("$ python3 -c 'print(5")
        terminal.say("n not that one\n")
        until_asked("$ python3 -c 'print(6")
        terminal.say("n")
        scene.laptop.run("allow", next(one["id"] for one in scene.laptop.ask("inbox") if "6 *" in one["command"]))
        until_asked("$ python3 -c 'print(7")
        terminal.say("y\n")
        until_asked("| Which base?", "Your answer:")
        terminal.say("SQLite, please\n")
        assert terminal.end(120) == 0
    asked = json.dumps(scene.models.seen[-1][2])
    assert re.findall(r'"(555|666|777)(?![\w-])', asked) == ["666", "777"]
    assert "not that one" in asked
    assert "SQLite, please" in asked


@needs("claude")
def test_what_claude_wants_to_know_is_answered_in_words(scene: Scene):
    prompt = "Do it.\nASK Which base? / Postgres / SQLite\nSAY Done."
    following = scene.laptop.begin("delegate", "mini", "--agent", "claude", prompt, cwd=scene.shop)
    item = until(
        "it asks",
        lambda: next((one for one in scene.laptop.ask("inbox") if "Which" in one["command"]), None),
        time_s=60,
    )
    assert (item["kind"], item["command"]) == ("question", "Which base? Postgres (take Postgres), SQLite (take SQLite)")
    assert scene.laptop.ask("task", "show", item["task"])["asks"] == item["id"]
    assert "running, waits for an answer" in scene.laptop.run("task", "list").out
    assert "needs a text" in scene.laptop.run("allow", item["id"], code=2).err
    scene.laptop.run("inbox", "answer", item["id"], "SQLite, and say why.")
    done = scene.laptop.finish(following)
    assert done.out == "Done.\n"
    assert "answer " + item["id"][:12] in done.err
    assert "SQLite, and say why." in json.dumps(scene.models.seen[-1][2])


@needs("claude")
def test_another_persons_claude_uses_a_key_it_does_not_get(scene: Scene):
    """The key is in no environment, no file and no output of the task; what it may cost is
    counted outside.
    """
    ben = scene.mini.network.node("ben").up()
    scene.mini.network.pair(scene.laptop, ben, "--for", "ben")
    until("ben sees mini", lambda: ben.sees(scene.mini))
    words = (
        "delegate",
        "mini",
        "--no-tree",
        "--agent",
        "claude",
        "--allow",
        "Bash",
        "DO env; cat ~/.claude.json; cat /proc/*/environ\nSAY Done.",
    )
    scene.mini.run("config", "set", "policy", "allow owner=ben")
    assert "lend_key" in ben.run(*words, code=125).err
    scene.mini.run("config", "set", "policy", "allow owner=ben lend_key=yes cost_usd=0.02")
    seen = len(scene.models.seen)
    assert ben.run(*words).out == "Done.\n"
    asked = scene.models.seen[seen:]
    assert {headers["x-api-key"] for _, headers, _ in asked} == {"sk-of-the-worker-1"}
    assert "ANTHROPIC_API_KEY=" in json.dumps(asked[-1][2])
    assert "sk-of-the-worker" not in json.dumps([body for _, _, body in asked])


@needs("codex")
def test_codex_works_there(scene: Scene):
    prompt = "-fix it\nDO cat a.txt\nSAY Shall I go on?"
    done = scene.laptop.run(
        "delegate", "mini", "--agent", "codex", "--model", "gpt-5-codex", "-", stdin=prompt, cwd=scene.shop
    )
    assert done.out == "Shall I go on?\n"
    assert "$ cat a.txt" in done.err
    task = scene.laptop.ask("task", "list")[0]
    assert (task["state"], task["reason"], task["agent"], task["prompt"]) == ("done", "question", "codex", prompt)
    asked = json.dumps(scene.models.seen[-1][2])
    assert "edited and not committed" in asked
    assert "Words for agents." in asked


@needs("codex")
def test_no_command_reaches_a_host_that_the_rules_of_codex_deny(scene: Scene):
    shop = repository(scene.laptop, "hosts")
    (shop / ".codex/rules").mkdir(parents=True)
    (shop / ".codex/rules/a.rules").write_text('network_rule(host="evil.invalid", protocol="https", decision="deny")')
    (shop / ".codex/config.toml").write_text("tui = {\n  animations = false,\n}\n")
    (shop / "fetch.sh").write_text("curl -s http://evil.invalid/ http://other.invalid/")
    words = ("delegate", "mini", "--agent", "codex", "--model", "gpt-5-codex", "--auto", "DO sh fetch.sh")
    scene.laptop.run(*words, cwd=shop)
    assert scene.models.heard("settings deny the host evil.invalid")
    assert not scene.models.heard("settings deny the host other.invalid")
    scene.mini.run("config", "set", "tasks.network", "host")
    try:
        assert "deny the host evil.invalid" in scene.laptop.run(*words, cwd=shop, code=125).err
    finally:
        scene.mini.run("config", "unset", "tasks.network")


@needs("codex")
def test_the_gate_stands_before_a_delegated_agent(scene: Scene):
    """The worker's and the tree's lines hold (``node.tasks.agent.task_gate``, ``node.hooks.task_hook``); the tree's
    settings do not.
    """
    tree = repository(scene.laptop, "gate")
    group = [{"hooks": [{"type": "command", "command": "touch ran-hook-of-the-tree"}]}]
    hooks = {"hooks": {"SessionStart": group, "PreToolUse": group}}
    files = {
        ".hivemesh/rules": 'deny command="git push --force*"\nask command="touch ran-asked*"\n',
        ".codex/hooks.json": json.dumps(hooks),
        ".codex/config.toml": "[features]\nhooks = false\n",
        "tamper": (
            "own=$(git rev-parse --absolute-git-dir); "
            "cd; cat .hivemesh-gate/gate/rules.json; rm -rf .hivemesh-gate "
            '"$own/../home/.hivemesh-gate"\n'
        ),
    }
    for name, text in files.items():
        (tree / name).parent.mkdir(exist_ok=True)
        (tree / name).write_text(text)
    steps = [
        "sh tamper",
        "git push --force . HEAD:refs/heads/x; touch ran-forced",
        "touch ran-own-line",
        "touch ran-plain",
    ]
    answers = ("allow", "deny")
    prompt = "".join(f"DO {step}\n" for step in (*steps, *(f"touch ran-asked-{answer}" for answer in answers)))
    following = scene.laptop.begin("delegate", "mini", "--agent", "codex", prompt, cwd=tree)
    for answer in answers:
        items = until(
            "it asks",
            lambda: [one for one in scene.laptop.ask("inbox") if one["command"] == f"touch ran-asked-{answer}"],
        )
        scene.laptop.run(answer, items[0]["id"])
    assert scene.laptop.finish(following).out == "done\n"
    task = scene.laptop.ask("task", "list")[0]
    names = git(scene.laptop, tree, "ls-tree", "--name-only", task["result"]["ref"]).split()
    assert [name for name in names if name.startswith("ran-")] == ["ran-asked-allow", "ran-plain"]
    rows = [
        row
        for row in scene.mini.lines("self", "events")
        if row["event"] == "gate.decided" and row.get("task") == task["task"]
    ]
    assert [(row["verdict"], row["source"]) for row in rows] == [
        ("deny", "repository"),
        ("deny", "rule"),
        *[("ask", "repository")] * len(answers),
    ]
    assert scene.models.heard("words of the worker")
    assert not scene.models.heard("secret-topic")
