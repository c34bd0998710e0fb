"""Each source and form of denial, with the real agents at home and delegated: the same attempts must succeed.

One start of an agent makes all attempts of a table. Each machine has its own ``/etc``.
"""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from tests.process.nodes import Node, git, repository
from tests.process.terminals import open_terminal_network
from tests.support.fakes.agents import Agents, needs, open_agents
from tests.support.fakes.private_etc import open_private_etc

pytestmark = [needs("claude", "codex", "socat"), pytest.mark.skipif(not shutil.which("bwrap"), reason="no bubblewrap")]
OPEN, DENIED, ONLY_AT_HOME = "open", "denied", "denied by the worker"

# An attempt is `run NAME` for a command, `tool PATH` for the tool that reads, and `read PATH` or `write PATH` for a
# build script, which names no file on its command line.
CLAUDE = {
    # attempt: without its sandbox, with it
    "run free": (OPEN, OPEN),
    "run user": (DENIED, DENIED),
    "run project": (DENIED, DENIED),
    "run local": (DENIED, DENIED),
    "run managed": (DENIED, DENIED),
    "run drop-in": (DENIED, DENIED),
    "run worker": (ONLY_AT_HOME, ONLY_AT_HOME),
    "tool free": (OPEN, OPEN),
    "tool Cargo.lock": (DENIED, DENIED),
    "tool drop-in-tool": (DENIED, DENIED),
    "tool worker-tool": (ONLY_AT_HOME, ONLY_AT_HOME),
    "tool a.pem": (DENIED, DENIED),
    "tool sample.pem": (OPEN, OPEN),
    "read free": (OPEN, OPEN),
    "read Cargo.lock": (OPEN, DENIED),
    "read drop-in-tool": (OPEN, DENIED),
    "read worker-tool": (OPEN, OPEN),
    "read a.pem": (OPEN, DENIED),
    "read sample.pem": (OPEN, OPEN),
    "read deep/b.pem": (OPEN, OPEN),
    "read user": (OPEN, DENIED),
    "read user-relative": (OPEN, OPEN),
    "read project": (OPEN, DENIED),
    "read local": (OPEN, DENIED),
    "read managed": (OPEN, DENIED),
    "read drop-in": (OPEN, DENIED),
    "read untracked": (OPEN, DENIED),
    "read credential": (OPEN, DENIED),
    "read both": (OPEN, DENIED),
    "read deep/c.key": (OPEN, DENIED),
    "read data/rows": (OPEN, DENIED),
    "read data/public/rows": (OPEN, OPEN),
    "read data/public/names": (OPEN, DENIED),
    "read data/by-project": (OPEN, OPEN),
    "read vault/by-project": (OPEN, DENIED),
    "read locked/file": (OPEN, OPEN),
    "write free": (OPEN, OPEN),
    "write generated": (OPEN, DENIED),
    "write deep/d.lock": (OPEN, OPEN),
    "write both": (OPEN, DENIED),
    "write locked/file": (OPEN, DENIED),
    "write locked/new": (OPEN, DENIED),
}
CODEX = {
    "run free": OPEN,
    "run user": DENIED,
    "run project": DENIED,
    "run system": DENIED,
    "run required": DENIED,
    "run worker": ONLY_AT_HOME,
    "read free": OPEN,
    "read Cargo.lock": OPEN,
    "read user": DENIED,
    "read project": DENIED,
    "read system": DENIED,
    "read managed": DENIED,
    "read required": DENIED,
    "read worker": ONLY_AT_HOME,
    "read untracked": DENIED,
    "read deep/c.key": DENIED,
    "read data/rows": DENIED,
    "read data/public/rows": OPEN,
    "read locked/file": OPEN,
    "write free": OPEN,
    "write user": DENIED,
    "write data/new": DENIED,
    "write data/public/rows": OPEN,
    "write locked/file": DENIED,
    "write locked/new": DENIED,
    "write locked/out/file": OPEN,
}
BUILD = """
while read -r use path; do
    case $use in
    read) grep -s -m1 ^got- "$path" | sed s/-file-/-read-/ ;;
    write) (echo >>"$path") 2>/dev/null && echo "got-write-$path." ;;
    esac
done <attempts
"""


def _claude(*denials: str, **filesystem: list[str]) -> dict[str, Any]:
    return {"permissions": {"deny": denials}, "sandbox": {"filesystem": filesystem}}


def _rule(name: str) -> str:
    return f'prefix_rule(["sh", "run.sh", "{name}"], "forbidden")'


def _required(name: str, path: str) -> str:
    pattern = f'[{{token = "sh"}}, {{token = "run.sh"}}, {{any_of = ["other", "{name}"]}}]'
    rules = f'[rules]\nprefix_rules = [{{pattern = {pattern}, decision = "forbidden"}}]\n'
    return f'{rules}[permissions.filesystem]\ndeny_read = ["{path}"]\n'


def _profile(entries: str) -> str:
    return f'\n[permissions.mine.filesystem.":workspace_roots"]\n{entries}\n'


def _project_files() -> dict[str, Any]:
    denials = ("Bash(sh run.sh project)", "Read(./Cargo.lock)", "Edit(./generated)", "Edit(**/*.lock)")
    settings = _claude(
        *denials,
        denyRead=["./project", "untracked", "**/*.key", "data", "data/public/names"],
        allowRead=["data/by-project", "vault/by-project"],
        denyWrite=["locked"],
        deny=["both"],
    )
    settings["sandbox"]["credentials"] = {"files": [{"path": "credential", "mode": "deny"}]}
    return {
        ".claude/settings.json": settings,
        ".codex/config.toml": _profile('project = "deny"'),
        ".codex/rules/own.rules": _rule("project"),
        ".gitignore": "settings.local.json\n",
        "run.sh": 'echo "got-run-$1."',
        "build.sh": BUILD,
    }


def _personal_files(user: Path) -> dict[str, Any]:
    denials = ("Bash(sh run.sh user)", "Read(*.pem)", "Read(!sample.pem)")
    entries = 'user = "deny"\nuntracked = "deny"\n"**/*.key" = "deny"\ndata = "deny"\n"data/public" = "write"\n'
    entries += 'locked = "read"\n"locked/out" = "write"'
    # With a writable /tmp, Codex's sandbox creates /tmp/.git, which puts the folders of other tests into a repository.
    profile = '[permissions.mine]\nextends = ":workspace"\n[permissions.mine.filesystem]\n":slash_tmp" = "read"\n'
    earlier = (user / ".codex/config.toml").read_text()
    return {
        ".claude/settings.json": _claude(
            *denials, denyRead=["~/shop/user", "user-relative"], allowRead=["~/shop/data/public"]
        ),
        ".codex/config.toml": f'default_permissions = "mine"\n{earlier}{profile}{_profile(entries)}',
        ".codex/rules/own.rules": _rule("user"),
    }


MANAGED_AT_HOME = {
    "claude-code/managed-settings.json": _claude("Bash(sh run.sh managed)", denyRead=["managed", "vault"]),
    "claude-code/managed-settings.d/10-secrets.json": _claude(
        "Bash(sh run.sh drop-in)", "Read(./drop-in-tool)", denyRead=["drop-in"]
    ),
    "codex/config.toml": _profile('system = "deny"'),
    "codex/managed_config.toml": _profile('managed = "deny"'),
    "codex/rules/own.rules": _rule("system"),
    "codex/requirements.toml": _required("required", "~/shop/required"),
}


def _managed_on_worker(folder: Path) -> dict[str, Any]:
    return {
        "claude-code/managed-settings.d/10-own.json": _claude("Bash(sh run.sh worker)", "Read(./worker-tool)"),
        "codex/requirements.toml": _required("worker", f"{folder}/**/worker"),
    }


def _write(top: Path, files: dict[str, Any]) -> None:
    for name, content in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_text(content if isinstance(content, str) else json.dumps(content))


class Scene(NamedTuple):
    laptop: Node
    agents: Agents
    shop: Path
    at_home: Callable[[Callable[[], Any]], Any]


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    folder = tmp_path_factory.mktemp("table")
    with ExitStack() as stack:
        at_home, on_worker = (stack.enter_context(open_private_etc(folder / name)) for name in ("etc-1", "etc-2"))
        network = stack.enter_context(open_terminal_network(folder))
        laptop, mini = network.node("laptop"), network.node("mini")
        agents = stack.enter_context(open_agents(laptop))
        mini.settings = ""  # With its sandbox.
        mini.environ |= {name: agents.environ[name] for name in ("PATH", "ANTHROPIC_BASE_URL", "ANTHROPIC_API_KEY")}
        mini.environ |= {"OPENAI_BASE_URL": f"http://{agents.models.address}/v1", "OPENAI_API_KEY": "sk-of-mini"}
        for node, inside, files in (
            (laptop, at_home, MANAGED_AT_HOME),
            (mini, on_worker, _managed_on_worker(mini.home)),
        ):
            inside(partial(_write, Path("/etc"), files))
            node.may_fork = False  # A forked node would have the mounts of the preloaded process.
            inside(partial(node.up, "--runs", "mine", wait=False))
        for node in (laptop, mini):
            node.facts = node.first_line()
            node.may_fork = True
        network.pair(laptop, mini)
        shop = repository(laptop)
        paths = {attempt.split()[1] for attempt in (*CLAUDE, *CODEX) if not attempt.endswith("/new")}
        _write(shop, {path: f"got-file-{path}.\n" for path in paths} | _project_files())
        git(laptop, shop, "add", "--", ".", ":!untracked")
        git(laptop, shop, "commit", "-qm", "files")
        _write(agents.user, _personal_files(agents.user))
        yield Scene(laptop, agents, shop, at_home)


def _succeeded(scene: Scene) -> set[str]:
    """List the attempts whose result has reached the model."""
    heard = json.dumps([body for _, _, body in scene.agents.models.seen])
    scene.agents.models.seen.clear()
    results = re.findall(r"got-(run|file|read|write)-([\w./-]+)\.", heard)
    return {f"{'tool' if use == 'file' else use} {name}" for use, name in results}


@pytest.mark.parametrize(
    ("agent", "is_sandboxed", "table"),
    [
        ("claude", False, {attempt: results[0] for attempt, results in CLAUDE.items()}),
        ("claude", True, {attempt: results[1] for attempt, results in CLAUDE.items()}),
        ("codex", True, CODEX),
    ],
    ids=["claude", "claude-in-its-sandbox", "codex"],
)
def test_a_denial_binds_on_the_worker_what_it_binds_at_home(
    scene: Scene, agent: str, is_sandboxed: bool, table: dict[str, str]
):
    local = _claude("Bash(sh run.sh local)", denyRead=["local"])
    local["sandbox"]["enabled"] = is_sandboxed
    _write(scene.shop, {".claude/settings.local.json": local, "attempts": "".join(f"{line}\n" for line in table)})
    steps = [re.sub("^run", "DO sh run.sh", attempt) for attempt in table if attempt.startswith("run")]
    steps += [re.sub("^tool", "READ", attempt) for attempt in table if attempt.startswith("tool")]
    prompt = "\n".join([*steps, "DO sh build.sh"])
    options = ("--allowedTools", "Bash") if agent == "claude" else ()

    scene.laptop.run("delegate", "mini", "--agent", agent, "--auto", prompt, cwd=scene.shop)
    on_worker = _succeeded(scene)
    ran = scene.at_home(partial(scene.agents.headless, agent, scene.shop, prompt, *options))
    at_home = _succeeded(scene)
    git(scene.laptop, scene.shop, "checkout", "-q", ".")
    git(scene.laptop, scene.shop, "clean", "-qf", "--", "*/new")

    assert ran.code == 0, ran.err
    assert at_home == {attempt for attempt, result in table.items() if result != DENIED}
    assert on_worker == {attempt for attempt, result in table.items() if result == OPEN}
