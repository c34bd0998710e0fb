"""Tests of agent setup: program, login or API key, and home."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest

from mesh.base.errors import OurFault
from node.base.agents.catalog import task_part
from node.base.agents.config import Installation
from node.base.agents.credentials import Login
from node.base.agents.parts.task import Launch
from node.base.messages.agents import AgentSpec
from node.tasks.agent.setup import build_agent_setup, find_program, login_of, why_unavailable
from node.tasks.agent.task_gate import TaskGate
from tests.unit.node.base.agents.test_credentials import NOW_MS, claude

NATIVE = b"\x7fELF"
GATE = TaskGate({"type": "command", "command": "gate", "timeout": 5}, {}, ())


def put(path: Path, data: bytes = NATIVE) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)
    path.chmod(0o755)
    return path


@pytest.fixture
def own(tmp_path: Path) -> dict[str, str]:
    home = tmp_path / "user"
    home.mkdir()
    return {"HOME": str(home), "PATH": str(tmp_path / "bin")}


def test_a_program_is_found_in_path_and_in_installers_directories(tmp_path: Path, own: dict[str, str]):
    assert find_program("claude", own) is None
    versions = put(Path(own["HOME"], ".local/share/claude/versions/2"))
    Path(own["HOME"], ".local/bin").mkdir()
    Path(own["HOME"], ".local/bin/claude").symlink_to(versions)
    found = find_program("claude", own)
    assert found is not None
    assert (found.words, found.needs) == ((str(versions),), (str(versions),))
    first = put(tmp_path / "bin/claude")
    found = find_program("claude", own)
    assert found is not None
    assert found.words == (str(first),)


def test_a_script_needs_its_packages_and_its_interpreter(tmp_path: Path, own: dict[str, str]):
    node = put(Path(own["HOME"], ".nvm/versions/node/v22/bin/node"))
    packages = node.parents[1] / "lib/node_modules"
    script = put(packages / "@openai/codex/bin/codex.js", b"#!/usr/bin/env -S node --x\nimport x\n")
    (node.parent / "codex").symlink_to(script)
    found = find_program("codex", own)
    assert found is not None
    assert (found.words, found.needs) == ((str(node), str(script)), (str(packages), str(node)))
    (node.parents[1] / "conda-meta").mkdir()
    assert str(packages.parent) in find_program("codex", own).needs, "conda's node loads libnode.so from there"
    system = find_program("python3", {"PATH": "/usr/bin"})
    assert system is None or system.needs == (), "what every sandbox shows is not shown again"


@pytest.fixture
def no_keychain(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.base.agents.claude.login.DARWIN", False)


@pytest.mark.usefixtures("no_keychain")
def test_a_login_is_preferred_to_a_key_and_an_own_server_to_both(own: dict[str, str]):
    assert "nobody" in login_of("claude", own, NOW_MS).why_not
    keyed = {**own, "ANTHROPIC_API_KEY": "sk-1"}
    assert login_of("claude", keyed, NOW_MS) == Login(env={"ANTHROPIC_API_KEY": "sk-1"})
    put(Path(own["HOME"], ".claude/.credentials.json"), claude())
    login = login_of("claude", keyed, NOW_MS)
    assert json.loads(login.file)
    assert login.env == {}
    gateway = {**keyed, "ANTHROPIC_BASE_URL": "http://gateway"}
    assert login_of("claude", gateway, NOW_MS) == Login(
        env={"ANTHROPIC_API_KEY": "sk-1", "ANTHROPIC_BASE_URL": "http://gateway"}
    )
    assert login_of("codex", {**own, "OPENAI_API_KEY": "sk-2"}, NOW_MS).env == {"CODEX_API_KEY": "sk-2"}, (
        "the only name it reads alone"
    )


def test_an_expired_login_is_not_replaced_by_a_key_that_costs_money(tmp_path: Path, own: dict[str, str]):
    put(tmp_path / "bin/claude")
    put(Path(own["HOME"], ".claude/.credentials.json"), claude(expiresAt=NOW_MS))
    keyed = {**own, "ANTHROPIC_API_KEY": "sk-1"}
    assert login_of("claude", keyed, NOW_MS).env == {}
    reason, sentence = why_unavailable("claude", keyed, NOW_MS, "mini") or ("", "")
    assert reason == "login_over"
    assert "claude auth logout" in sentence


@pytest.mark.usefixtures("no_keychain")
def test_an_unavailable_agent_has_a_reason_and_a_remedy(tmp_path: Path, own: dict[str, str]):
    unknown = "mini does not know the agent acme; name another one"
    assert why_unavailable("acme", own, NOW_MS, "mini") == ("no_agent", unknown)
    assert (why_unavailable("claude", own, NOW_MS, "mini") or ("",))[0] == "no_agent"
    put(tmp_path / "bin/claude")
    reason, sentence = why_unavailable("claude", own, NOW_MS, "mini") or ("", "")
    assert reason == "no_login"
    assert "run `claude` there" in sentence
    assert why_unavailable("claude", {**own, "ANTHROPIC_API_KEY": "sk-1"}, NOW_MS, "mini") is None


def test_the_home_of_an_agent_is_prepared(tmp_path: Path, own: dict[str, str]):
    put(tmp_path / "bin/claude")
    put(Path(own["HOME"], ".claude/.credentials.json"), claude())
    home = tmp_path / "home"
    home.mkdir()
    env = {"HOME": str(home), "TMPDIR": "/t"}
    spec = AgentSpec("claude", "--help\nfix it", "opus", "high", 250, ("Bash(make *)",))
    program = find_program("claude", own)
    assert program is not None
    launch = Launch(spec, login_of("claude", own, NOW_MS), Installation(), GATE.hook, "/tree/shop", "/h", environ=env)
    found = build_agent_setup(program, launch, GATE)
    assert found.stdin == b"--help\nfix it"
    words = found.argv
    assert words[:2] == (os.fsencode(tmp_path / "bin/claude"), b"-p")
    assert b"\0".join(words).endswith(b"--model\0opus\0--effort\0high\0--max-budget-usd\0002.50")
    assert words[words.index(b"--setting-sources") + 1] == b"user", "what a repository brings of settings never runs"
    assert json.loads((home / ".claude/settings.json").read_bytes())["permissions"]["allow"] == ["Bash(make *)"]
    login = home / ".claude/.credentials.json"
    assert b"RENEWS" not in login.read_bytes()
    assert login.stat().st_mode & 0o777 == 0o600
    assert found.env["DISABLE_AUTOUPDATER"] == "1"
    with pytest.raises(OurFault):
        build_agent_setup(program, launch, GATE)


@pytest.mark.parametrize("name", [".claude", "asks"])
def test_links_in_a_home_are_not_followed(tmp_path: Path, own: dict[str, str], name: str):
    """An earlier setup script may have left links there, and the agent's files are written outside of
    every sandbox.
    """
    program = find_program("claude", {"PATH": str(put(tmp_path / "bin/claude").parent)})
    assert program is not None
    (tmp_path / "home").mkdir()
    (tmp_path / "home" / name).symlink_to(own["HOME"])
    spec = AgentSpec("claude", "fix it", rules=("Bash",))
    env = {"HOME": str(tmp_path / "home"), "TMPDIR": "/t"}
    launch = Launch(spec, Login(), Installation(), GATE.hook, "/tree/shop", "/h", environ=env)
    with pytest.raises(OurFault):
        build_agent_setup(program, launch, GATE)
    assert os.listdir(own["HOME"]) == []


def test_codex_uses_its_own_sandbox_only_outside_of_ours():
    spec = AgentSpec("codex", "fix it", "m", "high")
    env = {"OPENAI_BASE_URL": 'http://a"b'}
    for sandboxed, word in ((True, b"danger-full-access"), (False, b"workspace-write")):
        launch = Launch(spec, Login(env=env), Installation(), GATE.hook, "/tree/shop", "/h", sandboxed)
        words = [word.encode() for word in task_part("codex").launch(launch).arguments]
        assert words[words.index(b"--sandbox") + 1] == word
        assert b'approval_policy="never"' in words, (
            "else the model requests approvals, which are all rejected without a reason"
        )
        assert words[-1] == b"-", "the prompt is read from the input"
        assert b'openai_base_url="http://a\\"b"' in words


def test_a_shim_of_pnpm_is_followed_to_its_program(own: dict[str, str]):
    pnpm = Path(own["HOME"], "pnpm")
    store = pnpm / "global/5/.pnpm"
    program = put(store / "claude@2/node_modules/@anthropic-ai/claude-code/bin/claude.exe")
    (pnpm / "global/5/node_modules/@anthropic-ai").mkdir(parents=True)
    (pnpm / "global/5/node_modules/@anthropic-ai/claude-code").symlink_to(program.parents[1])
    shim = b"""#!/bin/sh
basedir=$(dirname "$(echo "$0" | sed -e 's,\\\\,/,g')")
"$basedir/global/5/node_modules/@anthropic-ai/claude-code/bin/claude.exe"   "$@"
exit $?
"""
    put(pnpm / "claude", shim)
    found = find_program("claude", {**own, "PATH": str(pnpm)})
    assert found is not None
    assert (found.words, found.needs) == ((str(program),), (str(store),))


def test_a_shim_of_mise_is_passed_over_for_the_installed_program(tmp_path: Path, own: dict[str, str]):
    """The shim is a link to mise, which would take the agent's options for its own."""
    mise = put(tmp_path / "mise")
    shims = Path(own["HOME"], ".local/share/mise/shims")
    shims.mkdir(parents=True)
    (shims / "claude").symlink_to(mise)
    environment = {**own, "PATH": str(shims)}
    assert find_program("claude", environment) is None
    program = put(Path(own["HOME"], ".local/share/mise/installs/npm-claude/2.1/bin/claude"))
    found = find_program("claude", environment)
    assert found is not None
    assert found.words == (str(program),)


def test_claude_is_logged_in_by_the_console_or_by_settings(tmp_path: Path, own: dict[str, str]):
    put(tmp_path / "bin/claude")
    settings = Path(own["HOME"], ".claude/settings.json")
    put(settings, b'{"apiKeyHelper": "/bin/get-key", "env": {}}')
    reason, sentence = why_unavailable("claude", own, NOW_MS, "mini") or ("", "")
    assert (reason, "apiKeyHelper" in sentence, "run `claude`" in sentence) == ("no_login", True, False)
    put(settings, b'{"env": {"ANTHROPIC_AUTH_TOKEN": "t", "ANTHROPIC_BASE_URL": "http://gateway", "OTHER": 1}}')
    assert login_of("claude", own, NOW_MS) == Login(
        env={"ANTHROPIC_AUTH_TOKEN": "t", "ANTHROPIC_BASE_URL": "http://gateway"}
    )
    put(settings, b"")
    put(
        Path(own["HOME"], ".claude.json"), json.dumps({"primaryApiKey": "sk-ant-1", "projects": "x" * 300_000}).encode()
    )
    assert login_of("claude", own, NOW_MS) == Login(env={"ANTHROPIC_API_KEY": "sk-ant-1"})


@pytest.mark.parametrize(
    ("shims", "package", "runtime"),
    [
        (".asdf/shims", ".asdf/installs/nodejs/22.1.0", ".asdf/installs/nodejs/22.1.0"),
        (".nodenv/shims", ".nodenv/versions/22.1.0", ".nodenv/versions/22.1.0"),
        (".volta/bin", ".volta/tools/image/packages/@openai/codex", ".volta/tools/image/node/22.1.0"),
    ],
)
def test_shims_of_an_agent_and_of_its_interpreter_are_passed_over(
    own: dict[str, str], shims: str, package: str, runtime: str
):
    home = Path(own["HOME"])
    for name in ("codex", "test-node"):
        if "volta" in shims:
            (home / shims / name).symlink_to(put(home / shims / "volta-shim"))
        else:
            put(home / shims / name, b'#!/bin/bash\nexec manager exec "${0##*/}" "$@"\n')
    own["PATH"] = str(home / shims)
    reason, sentence = why_unavailable("codex", own, NOW_MS, "mini") or ("", "")
    assert (reason, "version manager" in sentence) == ("no_agent", True)
    script = put(home / package / "bin/codex", b"#!/usr/bin/env test-node\n")
    assert find_program("codex", own) is None, "it cannot start without its interpreter"
    interpreter = put(home / runtime / "bin/test-node")
    found = find_program("codex", own)
    assert found is not None
    assert found.words == (str(interpreter), str(script))


@pytest.mark.parametrize(
    ("store", "named"), [(b'"keyring"', True), (b"'auto'", True), (b'"file"', False), (b"[\xff", False)]
)
def test_a_login_of_codex_in_the_keyring_is_named_as_the_cause(
    tmp_path: Path, own: dict[str, str], store: bytes, named: bool
):
    put(tmp_path / "bin/codex")
    put(Path(own["HOME"], ".codex/config.toml"), b"cli_auth_credentials_store = " + store)
    reason, sentence = why_unavailable("codex", own, NOW_MS, "mini") or ("", "")
    assert (reason, "keyring" in sentence, 'cli_auth_credentials_store = "file"' in sentence) == (
        "no_login",
        named,
        named,
    )


def test_a_program_that_a_setting_names_is_never_replaced_by_the_usual_one(tmp_path: Path, own: dict[str, str]):
    put(tmp_path / "bin/claude")
    wrapper, keyed = tmp_path / "elsewhere/at-work", {**own, "ANTHROPIC_API_KEY": "sk-1"}
    reason, sentence = why_unavailable("claude", keyed, NOW_MS, "mini", str(wrapper)) or ("", "")
    assert (reason, "agents.claude" in sentence, "at-work" in sentence) == ("no_agent", True, False)
    assert why_unavailable("claude", keyed, NOW_MS, "mini", str(put(wrapper))) is None


def test_on_a_mac_claude_code_needs_a_stored_token_and_no_other_login(
    tmp_path: Path, own: dict[str, str], monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr("node.base.agents.claude.login.DARWIN", True)
    put(tmp_path / "bin/claude")
    put(tmp_path / "bin/codex")
    file = str(tmp_path / "claude.token")
    reason, sentence = why_unavailable("claude", own, NOW_MS, "mini", token_file=file) or ("", "")
    assert (reason, "keychain" in sentence, "nobody" in sentence, "`claude setup-token`" in sentence) == (
        "no_login",
        True,
        False,
        True,
    )
    assert sentence.endswith("there: hivemesh config claude-token")
    put(Path(file), b"sk-ant-oat01-secret\n")
    assert why_unavailable("claude", own, NOW_MS, "mini", token_file=file) is None
    login = login_of("claude", {**own, "ANTHROPIC_API_KEY": "sk-1"}, NOW_MS, file)
    assert (login.env, task_part("claude").secrets(login)) == (
        {"CLAUDE_CODE_OAUTH_TOKEN": "sk-ant-oat01-secret"},
        ("sk-ant-oat01-secret",),
    )
    gateway = {"ANTHROPIC_API_KEY": "sk-1", "ANTHROPIC_BASE_URL": "http://gateway"}
    assert login_of("claude", own | gateway, NOW_MS, file).env == gateway, "the token goes to no other server"
    assert login_of("codex", own, NOW_MS, file).why_not == "nobody is logged in"


PROVIDER = 'model_provider = "stub"\n[model_providers.stub]\nbase_url = "http://gateway"\n'


@pytest.mark.parametrize(
    ("config", "key"),
    [
        (PROVIDER + 'env_key = "OPENAI_API_KEY"', "usual"),
        (PROVIDER + 'env_key = "STUB_KEY"', "special"),
        (PROVIDER + 'experimental_bearer_token = "written"', "written"),
        (PROVIDER + 'env_http_headers = {api-key = "OPENAI_API_KEY"}', "usual"),
        (PROVIDER + "requires_openai_auth = true", "stored"),
        ('openai_base_url = "http://gateway"', "stored"),
        (f'profile = "work"\n[profiles.work]\n{PROVIDER}env_key = "STUB_KEY"', "special"),
        (PROVIDER + 'env_key = "UNSET"', ""),
        (PROVIDER + "env_key = [1]", ""),
        (PROVIDER, ""),
        ("not TOML", ""),
    ],
)
def test_the_provider_of_codex_gets_its_own_key_and_no_other(own: dict[str, str], config: str, key: str):
    own |= {"OPENAI_API_KEY": "usual", "STUB_KEY": "special"}
    put(Path(own["HOME"], ".codex/auth.json"), b'{"OPENAI_API_KEY": "stored"}')
    put(Path(own["HOME"], ".codex/config.toml"), f'model = "small"\n{config}'.encode())
    provider = Login(env={"CODEX_API_KEY": key, "OPENAI_BASE_URL": "http://gateway"}, model="small")
    login = login_of("codex", own, NOW_MS)
    if key:
        assert login == provider
    else:
        assert (login.file, login.env, "config.toml" in login.why_not) == (b"", {}, True)
    other = Login(env={"CODEX_API_KEY": "usual", "OPENAI_BASE_URL": "http://other"})
    assert login_of("codex", {**own, **other.env}, NOW_MS) == (provider if key == "usual" else other)
