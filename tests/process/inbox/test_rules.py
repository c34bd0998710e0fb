"""Rules, notices and the old programs' command lines on real nodes (``node.inbox.notices.rule_handlers``,
``node.cli.commands.rule.notices``).
"""

from __future__ import annotations

import json
import os
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.features.inbox.test_rules import as_agent, ask, here, lines_of, start_pair, waiting_session
from tests.process import preloaded
from tests.process.nodes import END_S, Network, Node, open_network, repository, until
from tests.support.fakes.agents import needs, open_agents
from tests.support.fakes.old_lines import WITH_NODES
from tests.support.fakes.webhook import open_webhook


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    with open_network(tmp_path) as network:
        yield network


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Node]]:
    with open_network(tmp_path_factory.mktemp("rules")) as network:
        yield start_pair(network)


def test_claudectls_lines_to_watch_and_filter_run_as_written(pair: tuple[Node, Node]):
    mini = pair[1]
    headless = mini.begin("claudectl", "--headless", "--brain", "--auto-run", "--json", "--since", "1h")
    watch = mini.begin("claudectl", "--watch")
    with waiting_session(mini) as (session, _):
        until("it is listed", lambda: session[:8] in here(mini, "claudectl", "--filter-status", "NeedsInput").out)
        for line in ("--focus attention", '--search "project"', "coord events"):
            assert session[:8] in here(mini, "claudectl", *shlex.split(line)).out
        for line in (
            "--filter-status Processing",
            "--focus high-context",
            "--focus unknown-telemetry",
            "--search nothing",
        ):
            assert session[:8] not in here(mini, "claudectl", *line.split()).out
        assert "project: needs_you" in here(mini, "claudectl", "--format", "{project}: {status} {cost} {context}").out
        assert any(session[:8].encode() in line for line in watch.stdout)
        assert any(json.loads(line)["session"] == session for line in headless.stdout)
    for command in (watch, headless):
        command.terminate()
    assert "rule mode auto" in mini.finish(headless, code=None).err
    assert ask(mini, "rule", "mode", "show")["mode"] == "auto"


def test_a_restart_repeats_no_notice_and_an_agent_is_refused_meanwhile(pair: tuple[Node, Node]):
    mini = pair[1]
    with waiting_session(mini) as (first, _):
        until(
            "only it waits", lambda: [row["session"] for row in ask(mini, "fleet", "--state", "needs_you")] == [first]
        )
        here(mini, "rule", "add", 'when status=needs_you then=run:"echo $HIVEMESH_SESSION >> told"')
        until("it is told", lambda: lines_of(mini.user / "told"))
        mini.kill()
        as_agent(mini, "rule", "add", "ask tool=Offline", code=0)
        for words in (("add", "allow tool=Bash"), ("remove", "2"), ("import",)):
            as_agent(mini, "rule", *words, code=5)
        mini.up()
        until("it is listed again", lambda: ask(mini, "fleet", "--state", "needs_you"))
        with waiting_session(mini) as (second, _):
            until("the second is told", lambda: second in lines_of(mini.user / "told"))
    assert lines_of(mini.user / "told") == [first, second]
    assert 'rule="ask tool=Offline" by=agent' in here(mini, "self", "events").out


def check_staying(node: Node, words: list[str], folder: Path, printed: str) -> None:
    """Run a command that prints a text after its translation, and goes on until it is ended."""
    errors, out = node.user / "errors", bytearray()

    def has_printed() -> bool:
        out.extend(command.stdout.read() or b"")
        return printed.encode() in errors.read_bytes().partition(b"\n")[2] + out

    with errors.open("wb") as file:
        command = preloaded.Forked(["--home", str(node.home), *words], node.environ, folder, file)
    node.network.begun.append(command)
    os.set_blocking(command.stdout.fileno(), False)
    until(shlex.join(words), lambda: command.poll() is not None or has_printed())
    assert command.poll() is None, errors.read_text()
    command.terminate()
    command.wait(END_S)
    node.network.said.append(errors.read_text() + (out + (command.stdout.read() or b"")).decode())


@needs("claude", "codex")
def test_the_old_lines_that_need_real_nodes(network: Network):
    mini, node = network.node("mini").up(), network.node("laptop")
    node.home.mkdir(mode=0o700)
    (node.home / "config.toml").write_text('listen = "127.0.0.1:0"\ndiscovery = false\n')
    shop = repository(node)
    with open_agents(node), open_webhook() as (url, _):
        values = {"LINK": mini.ask("invite", "--trust")["link"], "ADDRESS": mini.facts["listen"][0], "URL": url}
        try:
            for line, printed in WITH_NODES.items():
                words = [values.get(word, word) for word in shlex.split(line)]
                if {"--foreground", "serve", "--headless", "metrics"} & set(words):
                    check_staying(node, words, shop, printed)
                    continue
                ran = node.run(*words, cwd=shop, code=None)
                assert ran.code in ((0, 1) if "doctor" in line else (0,)), (line, ran)
                assert printed in ran.out + ran.err.partition("\n")[2], (line, ran)
        finally:
            node.run("down", code=None)
