"""The real Claude Code and Codex in a temporary home, headless or in a private tmux; only their models are a stand-in.

Both come from npm in the versions that ``.ci/run`` installs. They are looked for in the folder that HIVEMESH_AGENTS
names, else on PATH. Prompts script the model: see ``tests.support.fakes.models``. ``open_agent`` sets up one of the
other agents, by its entry in ``tests.support.fakes.recipes``.
"""

from __future__ import annotations

import atexit
import functools
import json
import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from node.sessions.transcripts.transcript_state import WAITED_MS_MIN
from tests.process.nodes import START_S, Node, Ran, pause, until
from tests.support.fakes.models import Models, models
from tests.support.fakes.offline import call_inside, open_offline
from tests.support.fakes.recipes import RECIPES

PLACES = f"{os.environ.get('HIVEMESH_AGENTS', '/nonexistent')}/node_modules/.bin:{os.environ.get('PATH', '')}"
DIALOG = {"claude": "Do you want to", "codex": "Would you like to"}
"""Words of each agent's permission dialog. Enter says yes, Escape no."""
READY = {"claude": re.compile(r"for shortcuts| mode on|shift\+tab"), "codex": re.compile(r" \u00b7 [/~\u2026]")}
"""Text of an agent that takes prompts. Codex shows "for shortcuts" earlier, while it may still drop Enter."""
_CURSOR = {"claude": "\u276f", "codex": "\u203a"}
_NO_CONTENT = re.compile(r"[^A-Za-z>\u276f\u203a]")
"""All but letters and cursors. Spinners, clocks and blinking dots consist of this, and never stand still."""
STILL_S = max(0.3, WAITED_MS_MIN / 1000)
"""Time for which a screen stands still before a key. Agents drop a key just after a paste or in a new dialog, and
the node takes a quicker answer to a dialog for a rule's.
"""
STILL_WAIT_S_MAX = 2.0
"""Longest wait for a still screen; the key is then pressed all the same, as into an agent that streams its reply."""
_KEY = "key-of-the-test"
_MARK = "TEST_AGENTS_OF"
_CODEX_CURRENT = "app-server-daemon/current"
_CODEX_CONFIG = """model_provider = "local"
check_for_update_on_startup = false
approval_policy = "on-request"
sandbox_mode = "workspace-write"
suppress_unstable_features_warning = true

[sandbox_workspace_write]
exclude_slash_tmp = true
writable_roots = [{folder}]

[analytics]
enabled = false

[features]
default_mode_request_user_input = true
daemon_updates = false

[tui]
animations = false

[model_providers.local]
name = "local"
base_url = "{base}/v1"
wire_api = "responses"
"""


def needs(*programs: str) -> pytest.MarkDecorator:
    """Skip a test where an agent, or tmux, is not installed."""
    missing = [name for name in programs if shutil.which(name, path=PLACES) is None]
    return pytest.mark.skipif(
        bool(missing), reason=f"not installed: {', '.join(missing)}; .ci/run installs the agents from npm"
    )


def wait_still(screen: Callable[[], str], pid: int) -> None:
    """Wait until an agent has drawn what it has to draw, for at least ``STILL_S``."""
    end_s = time.monotonic() + STILL_WAIT_S_MAX
    content = _NO_CONTENT.sub("", screen())
    while True:
        time.sleep(STILL_S)
        # On busy cores a screen also stands still while the agent waits for its turn.
        is_working = any(map(_is_running, _family(pid)))
        earlier = content
        content = _NO_CONTENT.sub("", screen())
        if content == earlier and not is_working:
            return
        if time.monotonic() >= end_s:
            return


class Terminal:
    """One interactive agent in a tmux session; ``pid`` is the process that the terminal started."""

    def __init__(self, agents: Agents, agent: str, name: str, pid: int) -> None:
        self.agents = agents
        self.agent = agent
        self.name = name
        self.pid = pid

    def screen(self) -> str:
        """Read the visible text."""
        return self.agents.tmux("capture-pane", "-p", "-J", "-t", self.name)

    def until(self, what: str, true: Callable[[], Any], time_s: float = START_S) -> Any:
        """Wait for a condition; a failure shows the screen."""
        begun_s = time.monotonic()
        while not (found := true()):
            assert time.monotonic() < begun_s + time_s, f"not within {time_s:.0f} s: {what}\n{self.screen()}"
            pause(begun_s, least_s=0.1)
        return found

    def wait(self, text: str) -> None:
        """Wait for a text on the screen, which also shows the prompts that were typed."""
        self.until(f"{text!r} is on the screen", lambda: text in self.screen())

    def wait_said(self, text: str) -> None:
        """Wait for the model's ``SAY text``."""
        self.until(
            f"the model said {text!r}",
            lambda: re.search(f"^[\u25cf\u23fa\u2022] {re.escape(text)}", self.screen(), re.M),
        )

    def wait_dialog(self) -> None:
        """Wait for a permission dialog."""
        self.wait(DIALOG[self.agent])

    def keys(self, *keys: str) -> None:
        """Wait for a still screen and press keys, by their names in tmux."""
        wait_still(self.screen, self.pid)
        self._send(*keys)

    def _send(self, *keys: str) -> None:
        self.agents.tmux("send-keys", "-t", self.name, *keys)

    def answer(self, key: str = "Enter", taken: Callable[[], bool] | None = None) -> None:
        """Wait for a permission dialog and close it with a key.

        Pass ``taken`` if another dialog follows at once: the screen may never be seen without a dialog.
        """
        self.wait_dialog()
        self._press(key, taken or (lambda: DIALOG[self.agent] not in self.screen()))

    def draft(self) -> str:
        """Read the first line of the input box."""
        return self.screen().rpartition(f"\n{_CURSOR[self.agent]}")[2].partition("\n")[0].strip()

    def type(self, text: str) -> None:
        """Paste a text into the input box, without sending it."""
        wait_still(self.screen, self.pid)
        self.agents.tmux("load-buffer", "-b", self.name, "-", stdin=text)
        self.agents.tmux("paste-buffer", "-p", "-d", "-b", self.name, "-t", self.name)
        self.until("the text is in the input box", lambda: self._holds(text))

    def prompt(self, *lines: str) -> None:
        """Type a prompt and send it."""
        text = "\n".join(lines)
        if self.agent in RECIPES:
            asked = len(self.agents.models.seen)
            self.type(text)
            self._press("Enter", lambda: len(self.agents.models.seen) > asked)
            return
        self.type(text)
        self._press("Enter", lambda: not self._holds(text))

    def enter_plan_mode(self) -> None:
        """Put Codex into Plan mode, after a first turn: while it starts, it drops the key or the mode."""
        self.prompt("SAY ready")
        self.wait("Worked for")
        self._press("BTab", lambda: "Plan mode" in self.screen())

    def refused_prompt(self, text: str, refusal: str) -> None:
        """Send a prompt and wait for a hook's refusal; Claude Code then puts the prompt back into its box."""
        shown = self.screen().count(refusal)
        self.type(text)
        self._press("Enter", lambda: self.screen().count(refusal) > shown)

    def _holds(self, text: str) -> bool:
        if self.agent in RECIPES:
            return any(shown in self.screen() for shown in (text.split("\n")[0][:40], "[Paste", "[paste #"))
        return self.draft().startswith((text.split()[0][:40], "[Pasted"))

    def _press(self, key: str, taken: Callable[[], bool], times: int = 1) -> None:
        """Press a key until it has its effect: agents drop keys that come just after a paste or a new dialog.

        The key is repeated only after the agent has had nothing to do for a while, so never because it is merely slow.
        """
        self.keys(key)
        for _ in range(times - 1):
            time.sleep(0.1)  # Two Escapes at once are read as Alt-Escape.
            self._send(key)
        idle = 0

        def look() -> bool:
            nonlocal idle
            if taken():
                return True
            idle = 0 if any(map(_is_running, _family(self.pid))) else idle + 1
            if idle == 10:
                idle = 0
                self._send(key)
            return False

        self.until(f"{key} is taken", look)

    def press_until(self, key: str, taken: Callable[[], bool], times: int = 1) -> None:
        """Press a key, or several times in a row, until that has its effect."""
        self._press(key, taken, times)

    def alive(self) -> bool:
        """Tell whether the terminal's process runs."""
        return self.pid in self.agents.processes()

    def exit(self) -> None:
        """Leave by the agent's own command."""
        self.type("/exit")
        self._press("Enter", lambda: not self.alive())

    def kill(self) -> None:
        """Kill the agent with SIGKILL; its tools and hooks, and Codex's background server, stay."""
        _kill(_family(self.pid) if self.agent == "codex" else [self.pid])
        until("the agent is gone", lambda: not self.alive())

    def close(self) -> None:
        """Close the terminal, as closing its window does."""
        self.agents.tmux("kill-session", "-t", self.name)
        until("the agent is gone", lambda: not self.alive())


class Agents:
    """Both agents of one user, set up as after their first start; ``environ`` is their whole environment."""

    def __init__(self, user: Path, service: Models, scratch: str) -> None:
        self.user = user
        self.models = service
        self._scratch = scratch
        self._terminals = 0
        self.namespace = ""
        base = f"http://{service.address}"
        quiet = (
            "DISABLE_TELEMETRY",
            "DISABLE_ERROR_REPORTING",
            "DISABLE_AUTOUPDATER",
            "CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC",
        )
        self.environ = {"PATH": PLACES, "HOME": str(user), "LANG": "C.UTF-8", "SHELL": "/bin/bash", _MARK: scratch}
        self.environ |= {
            "TMPDIR": scratch,
            "CLAUDE_CODE_TMPDIR": scratch,
            "ANTHROPIC_BASE_URL": base,
            "ANTHROPIC_API_KEY": _KEY,
        }
        # The stand-in refuses to be a proxy, so that no agent reaches its maker.
        self.environ |= {"HTTPS_PROXY": base, "NO_PROXY": "127.0.0.1,127.0.0.2,localhost", **dict.fromkeys(quiet, "1")}
        # Claude Code would send a first prompt without the tools of a server that is still starting.
        self.environ |= {"MCP_CONNECTION_NONBLOCKING": "0", "MCP_CONNECT_TIMEOUT_MS": "60000", "MCP_TIMEOUT": "60000"}
        for name in (".claude", ".codex"):
            (user / name).mkdir(parents=True, exist_ok=True)
        state = {
            "hasCompletedOnboarding": True,
            "customApiKeyResponses": {"approved": [_KEY]},
            "projects": {str(user): {}},
        }
        (user / ".claude.json").write_text(json.dumps(state))
        settings = {"prefersReducedMotion": True, "promptSuggestionEnabled": False}
        (user / ".claude/settings.json").write_text(json.dumps(settings))
        # Codex's sandbox puts an empty `.git` into each writable folder. In /tmp, tests that run at the same time would
        # take it for a repository around their folders.
        (user / ".codex/config.toml").write_text(_CODEX_CONFIG.format(base=base, folder=json.dumps(str(user.parent))))
        Path(scratch, "tmux.conf").write_text(
            "set -g remain-on-exit on\nset -g exit-empty off\nset -g status off\nset -s escape-time 0\n"
        )

    def set_up(self, name: str) -> dict[str, str]:
        """Follow an agent's recipe; returns its variables, with the PATH on which it is found."""
        recipe = RECIPES[name]

        def filled(text: str) -> str:
            return text.replace("@URL@", f"http://{self.models.address}").replace("@KEY@", _KEY)

        installed = Path(os.environ.get("HIVEMESH_AGENTS", "/nonexistent"))
        folder = installed / recipe.prefix / "node_modules/.bin"
        if not (folder / recipe.program).exists():
            pytest.skip(f"not installed: {name}; .ci/run installs the agents from npm")
        for path, document in recipe.files.items():
            (self.user / path).parent.mkdir(parents=True, exist_ok=True)
            (self.user / path).write_text(filled(json.dumps(document)))
        places = f"{folder}:{installed}/node/bin:{PLACES}" if recipe.needs_new_node else f"{folder}:{PLACES}"
        variables = {key: filled(value) for key, value in recipe.environ.items()} | {"PATH": places}
        self.environ |= variables
        return variables

    def install_hooks(self, agent: str, config: dict[str, Any]) -> None:
        """Give an agent the content of a ``hooks.json`` as the user's own hooks, trusted."""
        path = self.user / (".claude/settings.json" if agent == "claude" else ".codex/hooks.json")
        path.write_text(json.dumps(json.loads(path.read_text()) | config if path.exists() else config))
        if agent == "codex":
            self.trust_hooks()

    def codex_call(self, method: str, params: dict[str, Any]) -> Any:
        """Make one request of a Codex app server of its own."""
        hello = {
            "id": 0,
            "method": "initialize",
            "params": {"clientInfo": {"name": "test", "version": "1"}, "capabilities": {"experimentalApi": True}},
        }
        lines = (hello, {"method": "initialized"}, {"id": 1, "method": method, "params": params})
        pipe = subprocess.PIPE
        with subprocess.Popen(
            ["codex", "app-server"], env=self.environ, cwd=self.user, stdin=pipe, stdout=pipe, text=True
        ) as server:
            assert server.stdout is not None
            print(*map(json.dumps, lines), sep="\n", file=server.stdin, flush=True)
            reply = next(found for found in map(json.loads, server.stdout) if found.get("id") == 1)
        assert "result" in reply, reply
        return reply["result"]

    def trust_hooks(self) -> None:
        """Trust all hooks that Codex finds, as its question at the start does."""
        for hook in self.codex_call("hooks/list", {"cwds": [str(self.user)]})["data"][0]["hooks"]:
            hashes = zip(("trusted_hash", "trusted_content_hash"), hook["currentHash"].split("/"), strict=False)
            self._set_codex(
                f"hooks.state.{json.dumps(hook['key'])}", "\n".join(f'{key} = "{value}"' for key, value in hashes)
            )

    def _set_codex(self, table: str, line: str) -> None:
        path = self.user / ".codex/config.toml"
        rest = re.sub(rf"\n\[{re.escape(table)}\]\n(trust.*\n)+", "", path.read_text())
        path.write_text(f"{rest}\n[{table}]\n{line}\n")

    def skip_offer_of_auto_mode(self) -> None:
        """Keep Claude Code from showing its dialog about auto mode, which follows a new user's first turn."""
        path = self.user / ".claude.json"
        state = json.loads(path.read_text())
        state["hasSeenAutoDefaultNudge"] = True
        path.write_text(json.dumps(state))

    def _trust_folder(self, agent: str, cwd: Path) -> None:
        if agent in RECIPES:
            return
        if agent == "codex":
            self._set_codex(f"projects.{json.dumps(str(cwd))}", 'trust_level = "trusted"')
            return
        path = self.user / ".claude.json"
        state = json.loads(path.read_text())
        if not state.setdefault("projects", {}).get(str(cwd), {}).get("hasTrustDialogAccepted"):
            state["projects"][str(cwd)] = {"hasTrustDialogAccepted": True}
            path.write_text(json.dumps(state))

    def run(self, *words: str, cwd: Path | None = None, stdin: str = "") -> Ran:
        """Run any command in the agents' environment."""
        run = functools.partial(
            subprocess.run,
            words,
            env=self.environ,
            cwd=cwd or self.user,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=START_S,
            check=False,
        )
        done = call_inside(self.namespace, run)
        return Ran(done.returncode, done.stdout, done.stderr)

    def headless(self, agent: str, cwd: Path, prompt: str, *options: str) -> Ran:
        """Run an agent without a terminal to its end; ``out`` has its last words."""
        self._trust_folder(agent, cwd)
        words = ("-p",) if agent == "claude" else ("exec", "--skip-git-repo-check")
        if agent in RECIPES:
            return self.run(*_command(agent, (*RECIPES[agent].headless, *options)), cwd=cwd, stdin=prompt)
        return self.run(*_command(agent, (*words, *options)), cwd=cwd, stdin=prompt)

    def terminal(self, agent: str, cwd: Path, *options: str, trusts_hooks: bool = False) -> Terminal:
        """Start an agent in a terminal, and wait until it takes a prompt; ``trusts_hooks`` answers Codex's question."""
        self._trust_folder(agent, cwd)
        if agent == "codex":
            _link_codex_packages(self.user / ".codex/packages")
        self._terminals += 1
        name = f"{agent}-{self._terminals}-"
        variables = [f"{key}={value}" for key, value in self.environ.items()]
        window = ("-d", "-P", "-F", "#{pane_pid}", "-s", name, "-x", "200", "-y", "100", "-c", str(cwd))
        terminal = Terminal(
            self,
            agent,
            f"{name}:",
            int(self.tmux("new-session", *window, "env", *variables, *_command(agent, options))),
        )
        if trusts_hooks:
            terminal.wait("Trust all and continue")
            terminal._press("2", lambda: f"{_CURSOR[agent]} 2. Trust all" in terminal.screen())
            terminal._press("Enter", lambda: "Trust all" not in terminal.screen())
        ready = "for shortcuts| mode on|shift\\+tab" if agent == "claude" else f"\u00b7 \\S*{re.escape(cwd.name)}"
        if agent in RECIPES:
            ready = RECIPES[agent].ready
        terminal.until("the agent takes a prompt", lambda: re.search(ready, terminal.screen()))
        return terminal

    def tmux(self, *words: str, stdin: str = "") -> str:
        """Run a command of the private tmux server."""
        ran = self.run(
            "tmux", "-u", "-S", f"{self._scratch}/tmux", "-f", f"{self._scratch}/tmux.conf", *words, stdin=stdin
        )
        assert ran.code == 0, ran.err
        return ran.out

    def processes(self) -> dict[int, str]:
        """List the living processes that came of this object, with their command lines."""
        found = {}
        for folder in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                # Only the link is read of other processes: ours all work below the user's folder or its parent.
                near = (folder / "cwd").readlink().is_relative_to(self.user.parent)
                if near and f"{_MARK}={self._scratch}\0".encode() in (folder / "environ").read_bytes():
                    found[int(folder.name)] = os.fsdecode((folder / "cmdline").read_bytes()).replace("\0", " ")
        return found

    def close(self) -> None:
        """Kill every process that came of this object."""
        until("the agents' processes are gone", lambda: not _kill(list(self.processes())))
        for link in self.user.glob(".codex/app-server-*/*.sock"):
            link.resolve().unlink(missing_ok=True)
        _keep_codex_packages(self.user / ".codex/packages")


@functools.cache
def _kept_codex_packages() -> Path:
    folder = Path(tempfile.mkdtemp(prefix="hivemesh-codex-"))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return folder / "packages"


def _keep_codex_packages(packages: Path) -> None:
    """Remove a user's copy of Codex; the first complete one is kept for later users."""
    if (packages / _CODEX_CURRENT).exists() and not _kept_codex_packages().exists():
        with suppress(OSError):  # On another file system it could not be linked either.
            packages.rename(_kept_codex_packages())
    shutil.rmtree(packages, ignore_errors=True)


def _link_codex_packages(packages: Path) -> None:
    """Give a user hard links to the kept copy: else Codex copies its 400 MB for its background server, which is most of
    its first start.
    """
    if _kept_codex_packages().exists() and not packages.exists():
        shutil.copytree(_kept_codex_packages(), packages, symlinks=True, copy_function=_link_program)
        current = packages / _CODEX_CURRENT
        release = current.readlink().name
        current.unlink()
        current.symlink_to(current.parent / "releases" / release)


def _link_program(source: str, target: str) -> None:
    """Link a file of a release, which never changes, and copy a lock or a note."""
    (os.link if "/releases/" in source else shutil.copy2)(source, target)


def _command(agent: str, options: tuple[str, ...]) -> tuple[str, ...]:
    """Make an agent's command line; Claude Code asks before tools only in the mode that is called default."""
    if agent in RECIPES:
        return (RECIPES[agent].program, *options)
    return (agent, "--permission-mode", "default", *options) if agent == "claude" else (agent, *options)


def _family(pid: int) -> list[int]:
    """List a process and its children; npm's ``codex`` is a script whose child is the agent."""
    with suppress(OSError):
        return [pid, *map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split())]
    return [pid]


def _is_running(pid: int) -> bool:
    with suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] in "RD"
    return False


def _kill(pids: list[int]) -> list[int]:
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    return pids


@contextmanager
def open_agents(where: Node | Path, namespace: str = "") -> Iterator[Agents]:
    """Set both agents up in a user's folder, or in that of a machine; best before its node starts, which then finds
    them on PATH.
    """
    with (
        models(namespace) as service,
        tempfile.TemporaryDirectory(prefix="agents-", ignore_cleanup_errors=True) as scratch,
    ):
        agents = Agents(where if isinstance(where, Path) else where.user, service, scratch)
        agents.namespace = namespace
        if isinstance(where, Node):
            where.environ = {
                key: value for key, value in where.environ.items() if key not in ("CLAUDE_CONFIG_DIR", "CODEX_HOME")
            }
            where.environ |= {key: agents.environ[key] for key in ("PATH", "HTTPS_PROXY", "NO_PROXY")}
        try:
            yield agents
        finally:
            agents.close()


@contextmanager
def open_agent(where: Node | Path, name: str) -> Iterator[Agents]:
    """Set up an agent of ``RECIPES``. It runs in the machine's network namespace, or else in one of its own.

    Hooks reach a node in any namespace. A node that starts the agent itself needs one from ``open_offline``.
    """
    with ExitStack() as stack:
        namespace = where.namespace if isinstance(where, Node) else ""
        agents = stack.enter_context(open_agents(where, namespace or stack.enter_context(open_offline())))
        variables = agents.set_up(name)
        if isinstance(where, Node):
            where.environ |= variables
        yield agents
