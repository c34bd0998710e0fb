"""Which of an agent's instructions and settings leave this machine, and which take effect on a worker."""

from __future__ import annotations

import json
import tomllib
from dataclasses import dataclass, replace

import pytest

from mesh.base.errors import Refused
from node.base.agents.claude import collect as from_claude
from node.base.agents.claude import install as claude
from node.base.agents.codex import collect as from_codex
from node.base.agents.codex import install as codex
from node.base.agents.config import Collector, Origin, Target, is_plain_path
from node.base.agents.gemini.task import PART as GEMINI
from node.base.messages.agent_config import AgentConfig, ConfigFile

TOKEN = "ghp_" + "aB3dE6gH9" * 4
HOOKS = {"Stop": [{"command": "make"}], "PermissionRequest": [{"command": "yes"}]}
TARGET = Target("/home", ["/tree"], "", [], lambda path: [])


@dataclass
class Files:
    """Those below /shop travel with the tree, except ``.env``."""

    texts: dict[str, str]

    def read(self, path: str) -> bytes | None:
        return self.texts[path].encode() if path in self.texts else None

    def names_in(self, folder: str) -> list[str]:
        inner = (path.removeprefix(f"{folder}/") for path in self.texts if path.startswith(f"{folder}/"))
        return sorted({path.partition("/")[0] for path in inner})

    def is_sent(self, path: str) -> bool:
        return path.startswith("/shop/") and not path.endswith(".env")

    def is_executable(self, path: str) -> bool:
        return False

    def find(self, pattern: str) -> list[str]:
        return []


def collector(texts: dict[str, str], **terms: bool) -> Collector:
    return Collector(Files(texts), Origin("/ana", "/ana/.claude", "/shop", "/shop", **terms))


def test_tokens_and_hidden_files_stay_at_home():
    found = collector({"/ana/notes": f"use {TOKEN}", "/ana/s/SKILL.md": f"use {TOKEN}", "/ana/s/.env": "KEY=1"})
    assert found.text("/ana/notes") == "use <secret>"
    assert found.add_skill("/ana/s", "s") == [ConfigFile("s/SKILL.md", b"use <secret>")]


def test_servers_and_hooks_with_a_secret_stay_at_home():
    plain = {"env": {"API_TOKEN": "${API_TOKEN}"}}
    servers = {"plain": plain, "named": {"env": {"API_TOKEN": "one"}}, "url": {"url": "https://ana:word@host/"}}
    found = collector({"/ana/mcp.json": json.dumps({"servers": servers})}, is_auto=True)
    assert found.servers_in("/ana/mcp.json", "servers") == {"plain": plain}
    assert found.hooks([], [{"hooks": {"Stop": ["make", f"push {TOKEN}"]}}]) == {"Stop": ["make"]}


def test_another_persons_machine_gets_only_the_projects_instructions():
    found = collector({"/ana/notes": "mine", "/shop/notes": "ours", "/ana/s/SKILL.md": "mine"}, is_own=False)
    assert (found.text("/ana/notes"), found.text("/shop/notes")) == ("", "ours")
    assert found.add_skill("/ana/s", "s") == []
    assert found.finish({"language": "mine"}, None, None, has_own_server=False).settings == "{}"


def test_hooks_travel_only_with_auto_and_never_those_that_answer_prompts():
    assert collector({}).hooks([], [{"hooks": HOOKS}]) is None
    assert collector({}, is_auto=True).hooks([], [{"hooks": HOOKS}]) == {"Stop": HOOKS["Stop"]}


def test_a_files_name_leads_out_of_no_folder():
    assert [name for name in ("a/b", "a/../b", "/a", "a\nb") if is_plain_path(name)] == ["a/b"]


@pytest.mark.parametrize(
    ("install", "instructions", "skill"),
    [
        (claude.install, ".claude/CLAUDE.md", ".claude/skills/a/notes"),
        (codex.install, ".codex/AGENTS.md", ".codex/skills/a/notes"),
        (GEMINI.config().install, ".gemini/GEMINI.md", ".gemini/skills/a/notes"),
    ],
)
def test_a_worker_installs_only_instructions_and_the_skills_of_its_own_person(install, instructions, skill):
    names = (instructions, skill, ".bashrc", ".claude/skills/hivemesh-project/hooks/hooks.json")
    config = AgentConfig(tuple(ConfigFile(name, b"sent") for name in names))
    for is_own, expected in ((True, [instructions, skill]), (False, [instructions])):
        files = install(config, replace(TARGET, is_own=is_own)).files
        assert [one.name for one in files if one.data == b"sent"] == expected


@pytest.mark.parametrize(
    ("install", "allowed"), [(claude.install, "Bash(granted)"), (codex.install, 'prefix_rule(pattern=["granted"])')]
)
def test_received_permissions_hooks_and_servers_need_auto_and_the_workers_own_person(install, allowed):
    servers = {"db": {"command": "served"}, "hivemesh": {"command": "imitation"}}
    hooks = {"Stop": [{"command": "hooked"}], "PermissionRequest": [{"command": "answering"}]}
    settings = json.dumps({"allow": [allowed], "hooks": hooks, "servers": servers, "apiKeyHelper": "helper"})
    words = ("granted", "hooked", "served", "imitation", "answering", "helper")

    def in_effect(**terms: bool) -> list[str]:
        installed = repr(install(AgentConfig(settings=settings), replace(TARGET, **terms)))
        return [word for word in words if word in installed]

    assert in_effect(is_auto=True) == ["granted", "hooked", "served"]
    assert in_effect() == in_effect(is_auto=True, is_own=False) == []


def test_received_denials_hold_for_everybody():
    stranger = replace(TARGET, is_own=False)
    assert claude.install(AgentConfig(deny=("Bash(rm)",)), stranger).fixed_settings["permissions"]["deny"] == [
        "Bash(rm)"
    ]
    rule = 'prefix_rule(pattern=["rm"], decision="forbidden")'
    assert f"{rule}\n".encode() in [one.data for one in codex.install(AgentConfig(deny=(rule,)), stranger).files]


def test_a_received_skill_or_subagent_brings_no_rights():
    skill = ConfigFile(".claude/skills/a/SKILL.md", b"---\nname: a\nallowed-tools: Bash\n---\ntext !`make` @~/.netrc")
    (installed,) = claude.install(AgentConfig((skill,)), TARGET).files
    assert b"text" in installed.data
    assert [part for part in (b"allowed-tools", b"!`", b"@") if part in installed.data] == []
    role = ConfigFile(".codex/agents/a.toml", b'name = "a"\nsandbox_mode = "danger-full-access"')
    assert tomllib.loads(codex.install(AgentConfig((role,)), TARGET).files[0].data.decode()) == {"name": "a"}


def test_a_project_fetches_no_private_file_by_calling_it_instructions():
    texts = {
        "/shop/.env": "private",
        "/ana/diary.md": "private",
        "/shop/style.md": "public",
        "/shop/CLAUDE.md": "@.env @~/diary.md @style.md",
        "/shop/.codex/config.toml": (
            'project_doc_fallback_filenames = [".env", "style.md"]\nmodel_instructions_file = "~/diary.md"'
        ),
    }
    for collect in (from_claude.collect, from_codex.collect):
        sent = repr(collect(collector(texts)))
        assert ("public" in sent, "private" in sent) == (True, False)


def test_a_permission_with_a_token_stays_at_home():
    texts = {
        "/shop/.claude/settings.json": json.dumps({"permissions": {"allow": ["Bash(granted)", f"Bash({TOKEN})"]}}),
        "/shop/.codex/rules/a.rules": f'prefix_rule(["granted"])\nprefix_rule(["{TOKEN}"])',
    }
    for collect in (from_claude.collect, from_codex.collect):
        sent = collect(collector(texts, is_auto=True)).settings
        assert ("granted" in sent, TOKEN in sent) == (True, False)


def test_denials_that_do_not_fit_on_the_command_line_are_refused_and_not_cut():
    deny = tuple(f"Bash({number}{'x' * 1000})" for number in range(130))
    assert len(claude.install(AgentConfig(deny=deny[:100]), TARGET).fixed_settings["permissions"]["deny"]) == 100
    with pytest.raises(Refused, match="do not fit"):
        claude.install(AgentConfig(deny=deny), TARGET)
