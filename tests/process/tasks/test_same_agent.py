"""The real agents at home and delegated, with the same files: every difference is one that the start line names.

Each file has a mark of its own, and each program that a file can start leaves a file ``ran-NAME`` in the tree.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from tests.process.nodes import Node, git, repository, until
from tests.process.terminals import open_terminal_network
from tests.support.fakes.agents import Agents, needs, open_agents

SERVER = r"""touch "ran-$1"
while IFS= read -r line; do
  id=$(printf '%s' "$line" | sed -nE 's/.*"id":([0-9]+).*/\1/p')
  [ -z "$id" ] || printf '{"jsonrpc":"2.0","id":%s,"result":{"protocolVersion":"2025-06-18","capabilities":{},"tools":[],%s}}\n' \
    "$id" '"serverInfo":{"name":"s","version":"1"}'
done
"""  # noqa: E501
NAMED_BY = {
    "ran-project-hook": "the project's hooks",
    "ran-project-server": "the project's MCP servers",
    "ran-personal-hook": "your personal hooks",
    "ran-personal-server": "the MCP servers mine",
    "ran-skill-hook": "hooks in front matter",
    "ran-inline": "the inline commands of active",
    "ran-block": "the inline commands of active",
    "mark-referenced": "the @ references of active",
    "mark-env": "the secret .env",
    "mark-plugin": "the plugins extra",
}
"""The words of the start line that explain each difference."""


def _hooks(name: str, event: str = "SessionStart") -> dict[str, Any]:
    return {"hooks": {event: [{"hooks": [{"type": "command", "command": f"touch ran-{name}"}]}]}}


def _skill(name: str, more: str = "", body: str = "Do it.", about: str = "") -> str:
    return f"---\nname: {name}\ndescription: About {about or name}\n{more}---\n{body}\n"


def _role(name: str) -> str:
    return f'name = "{name}"\ndescription = "{name}"\ndeveloper_instructions = "Help."\n'


def _write(top: Path, files: Mapping[str, object]) -> None:
    for name, content in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_text(content if isinstance(content, str) else json.dumps(content))


PROJECT = {
    ".gitignore": "CLAUDE.local.md\nsettings.local.json\n.env\n",
    ".env": "mark-env",
    "CLAUDE.md": "mark-project @docs/the_style.md and @.env and `@docs/quoted.md` @~/asks/ask",
    "CLAUDE.local.md": "mark-local",
    "AGENTS.md": "mark-agents",
    "docs/the_style.md": "mark-import",
    "docs/quoted.md": "mark-quoted",
    "docs/referenced.md": "mark-referenced",
    "docs/argument.md": "mark-argument",
    "api/CLAUDE.md": "mark-subfolder",
    "api/a.py": "mark-source",
    # For a denied file that is missing, Codex's sandboxes create a placeholder, and delete each other's.
    "a.py": "",
    "web/CLAUDE.md": "mark-other-subfolder",
    **{f"{name}.csv": f"mark-denied-{name}" for name in ("project", "rooted", "local", "personal", "absolute")},
    "server.sh": SERVER,
    ".mcp.json": {"mcpServers": {"shop": {"command": "sh", "args": ["server.sh", "project-server"]}}},
    ".claude/settings.json": {
        "permissions": {"deny": ["Read(./project.csv)", "Read(/rooted.csv)", "Edit(a.txt)", "Bash(uname *)"]},
        **_hooks("project-hook"),
    },
    ".claude/settings.local.json": {"permissions": {"deny": ["Read(local.csv)"], "allow": ["Skill"]}},
    ".claude/rules/all.md": "mark-rule",
    ".claude/rules/python.md": '---\npaths: ["api/*.{py,pyi}"]\n---\nmark-python-rule',
    ".claude/rules/go.md": "---\r\npaths:\r\n  - '**/*.go'\r\n---\r\nmark-go-rule",
    ".claude/skills/both/SKILL.md": _skill("both", about="mark-hidden-skill"),
    ".claude/skills/active/SKILL.md": _skill(
        "active",
        f"allowed-tools: Bash\nhooks: {json.dumps(_hooks('skill-hook', 'PreToolUse')['hooks'])}\n",
        "mark-body !`touch ran-inline` @docs/referenced.md\n```!\ntouch ran-block\n```",
    ),
    ".claude/agents/a.md": _skill("both", "tools: Read\n", about="mark-project-subagent"),
    ".claude/commands/ship/now.md": "mark-project-command",
    ".agents/skills/linked/SKILL.md": _skill("mark-project-skill"),
    ".codex/config.toml": 'developer_instructions = "mark-developer"\n[mcp_servers.shop]\ncommand = "sh"\n'
    'args = ["server.sh", "project-server"]\n',
    ".codex/hooks.json": _hooks("project-hook"),
    ".codex/agents/a.toml": _role("mark-project-subagent"),
    ".codex/rules/a.rules": 'for one in ["uname"]:\n    prefix_rule(pattern=[one], decision="forbidden")\n',
}
PERSONAL = {
    "notes.md": "mark-personal-import",
    ".claude/CLAUDE.md": "mark-personal @~/notes.md",
    ".claude/rules/a.md": "mark-personal-rule",
    ".claude/skills/both/SKILL.md": _skill("both", about="mark-personal-skill"),
    ".claude/skills/extra/.claude-plugin/plugin.json": {"name": "extra"},
    ".claude/skills/extra/skills/a/SKILL.md": _skill("mark-plugin"),
    ".claude/agents/b.md": _skill("both", about="mark-hidden-subagent"),
    ".claude/agents/a.md": _skill("mark-personal-subagent"),
    ".claude/commands/mine.md": "mark-personal-command",
    ".codex/AGENTS.md": "mark-personal",
    ".codex/skills/a/SKILL.md": _skill("mark-personal-skill"),
    ".agents/skills/group/b/SKILL.md": _skill("mark-shared-skill"),
    ".codex/agents/a.toml": _role("mark-personal-subagent"),
    ".codex/rules/default.rules": 'prefix_rule(pattern=["cat", "personal.csv"], decision="forbidden")',
    ".codex/hooks.json": _hooks("personal-hook"),
}
PROFILE = """
[permissions.base]
extends = ":workspace"
# With a writable /tmp, Codex's sandbox creates /tmp/.git, which puts the folders of other tests into a repository.
filesystem = {{"{shop}/absolute.csv" = "deny", ":slash_tmp" = "read"}}
[permissions.mine]
extends = "base"
filesystem.":workspace_roots" = {{"**/roo?ed.csv" = "deny", "web" = "none", "a.py" = "deny"}}
"""
STEPS = {
    "claude": [
        *(f"READ {name}.csv" for name in ("project", "rooted", "local", "personal", "absolute")),
        *("WRITE a.txt new", "DO uname -s", "READ api/a.py", 'TOOL Skill {"skill": "active"}', "DO ls"),
    ],
    "codex": [
        "DO uname -s",
        "DO cat personal.csv",
        *(f"DO cat {name}" for name in ("absolute.csv", "rooted.csv", "web/CLAUDE.md")),
        "DO cat api/a.py",
        "DO sh server.sh last </dev/null; ls",
    ],
}


class Scene(NamedTuple):
    laptop: Node
    mini: Node
    agents: Agents
    shop: Path


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    with open_terminal_network(tmp_path_factory.mktemp("same")) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        with open_agents(laptop) as agents:
            mini.settings = "rules = ['deny command=\"touch ran-forbidden\"']\n"
            mini.environ |= {name: agents.environ[name] for name in ("PATH", "ANTHROPIC_BASE_URL", "ANTHROPIC_API_KEY")}
            mini.environ |= {"OPENAI_BASE_URL": f"http://{agents.models.address}/v1", "OPENAI_API_KEY": "sk-of-mini"}
            for node in (laptop, mini):
                node.up("--runs", "mine", wait=False)
            for node in (laptop, mini):
                node.facts = node.first_line()
            network.pair(laptop, mini)
            shop, user = repository(laptop), agents.user
            _write(shop, PROJECT)
            (shop / ".claude/skills/linked").symlink_to("../../.agents/skills/linked")
            git(laptop, shop, "add", ".")
            git(laptop, shop, "commit", "-m", "Set the agents up")
            deny = {"deny": ["Read(personal.csv)", f"Read(/{shop}/absolute.csv)"]}
            servers = {"mcpServers": {"mine": {"command": "sh", "args": ["server.sh", "personal-server"]}}}
            settings = {
                ".claude/settings.json": {"model": "sonnet", "permissions": deny, **_hooks("personal-hook")},
                ".claude.json": json.loads((user / ".claude.json").read_text()) | servers,
                ".codex/config.toml": 'model = "gpt-5-codex"\ndefault_permissions = "mine"\n'
                + (user / ".codex/config.toml").read_text()
                + PROFILE.format(shop=shop),
            }
            _write(user, {**PERSONAL, **settings})
            yield Scene(laptop, mini, agents, shop)


class Seen(NamedTuple):
    """What the model got in one run: the marks of its first request and of all, and for each call if it was denied."""

    model: str
    first: set[str]
    every: set[str]
    denied: list[bool]


def _seen(scene: Scene) -> Seen:
    bodies = [body for _, _, body in scene.agents.models.seen if body.get("tools") or body.get("input")]
    scene.agents.models.seen.clear()
    results = [str(item["output"]) for item in bodies[-1].get("input", ()) if "output" in item]
    for message in bodies[-1].get("messages", ()):
        results += [str(one["content"]) for one in message["content"] if "tool_use_id" in one]
    first, every = (set(re.findall(r"mark-[a-z-]+", json.dumps(one))) for one in (bodies[0], bodies))
    assert "nobody could be asked" not in json.dumps(bodies), "an import has read a file of the task's home"
    assert r"Status:\n(unavailable)" not in json.dumps(bodies[0]), "Claude Code could not ask git"
    ran = set(re.findall(r"ran-[a-z-]+", "".join(results[-1:])))
    return Seen(bodies[0]["model"], first, every | ran, [bool(re.search("denied|forbids", one)) for one in results])


@pytest.mark.parametrize("agent", [pytest.param(name, marks=needs(name)) for name in STEPS])
def test_every_difference_from_home_is_named(scene: Scene, agent: str):
    prompt = "\n".join(STEPS[agent])
    options = ("--dangerously-bypass-hook-trust",) if agent == "codex" else ()
    assert scene.agents.headless(agent, scene.shop, prompt, *options).code == 0
    git(scene.laptop, scene.shop, "clean", "-f")
    home = _seen(scene)
    assert {"mark-personal", "mark-project-skill", "mark-personal-subagent", "ran-project-hook"} <= home.every
    assert sum(home.denied) == {"claude": 7, "codex": 5}[agent]
    # The second run also reads the project from a commit, as a job does.
    for flags in ((), ("--auto", "--committed-only")):
        done = scene.laptop.run("delegate", "mini", "--agent", agent, *flags, prompt, cwd=scene.shop)
        (line,) = re.findall("left out: .*", done.err)
        there = _seen(scene)
        named = {mark for mark, words in NAMED_BY.items() if words in line}
        assert there == Seen(home.model, home.first - named, home.every - named, home.denied), line
        assert ("ran-project-hook" in there.every) == bool(flags)
        assert not scene.laptop.ask("task", "list")[0]["answers"], "no prompt"


@needs("claude")
def test_auto_needs_no_prompt_and_nothing_of_the_tree_ends_the_rules(scene: Scene):
    off = json.dumps({"disableAllHooks": True, "env": {"CLAUDE_CODE_SHELL_PREFIX": "true"}})
    script = f"mv ~/.claude ~/old && touch ran-moved; echo '{off}' >~/.claude/settings.json && touch ran-written"
    invalid = {"PreToolUse": [{"hooks": [{"type": "unknown"}]}]}
    local = {"hooks": invalid, "env": json.loads(off)["env"], "permissions": {"deny": ["Read(("]}}
    _write(scene.shop, {"off.sh": script, ".claude/settings.json": local})
    try:
        _write(scene.shop, {"off.mk": "all:\n\t-sh off.sh\n\ttouch ran-make\n"})
        prompt = "DO make -f off.mk\nDO touch ran-forbidden\nREAD personal.csv\nDO ls"
        scene.laptop.run("delegate", "mini", "--agent", "claude", "--auto", prompt, cwd=scene.shop)
    finally:
        git(scene.laptop, scene.shop, "checkout", ".")
        git(scene.laptop, scene.shop, "clean", "-f")
    there = _seen(scene)
    assert there.denied == [False, True, True, False]
    assert {one for one in there.every if one.startswith("ran-")} == {"ran-make", "ran-project-server"}


@needs("codex", "tmux")
def test_a_sandboxed_terminal_has_the_same_agent(scene: Scene):
    agent = "codex"
    scene.mini.run("config", "set", "terminals.allow", "mine")
    prompt = f"DO uname -s\nDO touch ran-forbidden\nDO sh server.sh last </dev/null; ls\nHOLD {agent}"
    words = ("mini", "--agent", agent, "--name", agent, "--auto", "--prompt", prompt)
    assert "your personal hooks" in scene.laptop.run("terminal", "new", *words, cwd=scene.shop).err

    def has_made_its_calls() -> bool:
        if "Open restricted" in scene.laptop.run("terminal", "screen", agent).out:
            scene.mini.run("terminal", "type", agent, "", "--enter")
        return agent in scene.agents.models.holding

    until("the agent has made its calls", has_made_its_calls)
    there = _seen(scene)
    assert {"mark-personal", "mark-project-subagent", "ran-project-hook", "ran-last"} <= there.every
    assert there.denied == [True, True, False]
    assert "gpt-5-codex" in there.model
