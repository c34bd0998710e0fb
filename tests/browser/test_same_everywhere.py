"""A command does the same wherever it is started, and all clients ask the same questions.

The model is a shell at home. The agent is a light program, with the real hooks and the real MCP server.
"""

from __future__ import annotations

import itertools
import re
import shlex
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import pytest

from node.tasks.requester.files import clone_question
from tests.browser.clients import CLIENTS, Client, open_client
from tests.browser.fleet import start_machines
from tests.browser.page import AXE, Page
from tests.process.coordination import AgentProcess, Session
from tests.process.nodes import ROOT, Network, Node, git, repository, until
from tests.process.prompts import verb
from tests.process.terminals import needs_tmux
from tests.support.fakes import tool_agent
from tests.support.fakes.browser import needs_browser
from tests.support.fakes.trees import write

pytestmark = [needs_browser, needs_tmux, pytest.mark.skipif(not shutil.which("make"), reason="needs make")]
CHECK = """\
test $1 != build || { mkdir -p lib && cp source.txt lib/built.txt; }
code=0
grep -q good lib/built.txt || code=$((code + 1))
test ! -e generated.txt || grep -q good generated.txt || code=$((code + 2))
test ! -e credentials.json || code=$((code + 4))
echo "run $2 gave $code."
exit $code
"""
"""Its code is a sum: 1 for a broken build, 2 for a broken file that is optional, 4 for a secret."""
Caller = Callable[[str], str]
"""Runs a command on mini, and returns all that its caller is shown."""
_numbers = itertools.count()


@pytest.fixture(scope="module")
def machines(network: Network) -> list[Node]:
    mini = network.node("mini")
    mini.settings = ""  # Without a sandbox, an agent's command would wait for approval.
    (mini.user / "bin").mkdir()
    Path(shutil.copy(tool_agent.__file__, mini.user / "bin/claude")).chmod(0o755)
    mini.environ |= {"PATH": f"{mini.user}/bin:{mini.environ['PATH']}", "ANTHROPIC_API_KEY": "key-of-the-test"}
    return start_machines(network, ("laptop", mini))


@pytest.fixture
def page(blank_page: Page) -> Page:
    """``open_client`` logs in, for the dashboard alone: an open page costs time at each change."""
    return blank_page


def project(node: Node, name: str, files: dict[str, str]) -> Path:
    top = repository(node, name)
    write(top, files)
    git(node, top, "add", "-A")
    git(node, top, "commit", "-qm", "all")
    return top


def with_status(status: int, shown: str) -> str:
    """Check that a caller ends as the command did, since a hook or a Makefile acts on that alone."""
    assert (status == 0) == (" gave 0." in shown), shown
    return shown


@contextmanager
def scripts(laptop: Node, top: Path) -> Iterator[dict[str, Caller]]:
    """Yield the callers without a terminal. Where they can, they add the ``--yes`` that must not override a no."""
    git(laptop, laptop.user, "init", "-q", "--bare", f"{top}.git")

    def through(file: Path, template: str, words: list[str], command: str) -> str:
        file.write_text(template.format(shlex.join(laptop.words("run", "mini", "--yes", "--", *command.split()))))
        file.chmod(0o755)
        done = subprocess.run(words, cwd=top, env=laptop.environ, input="", capture_output=True, text=True, check=False)
        return with_status(done.returncode, done.stdout + done.stderr)

    def agents_shell(command: str) -> str:
        ran = session.run("run", "mini", "--", *command.split(), code=None)
        return with_status(ran.code, ran.out + ran.err)

    makefile, push = top.with_suffix(".mk"), ["git", "push", "--dry-run", f"{top}.git", "main"]
    agent = AgentProcess(laptop, "claude", top)
    try:
        session = Session(laptop, top, "claude", agent)
        yield {
            "Makefile": partial(through, makefile, "check:\n\t@{}\n", ["make", "-f", str(makefile)]),
            "pre-push hook": partial(through, top / ".git/hooks/pre-push", "#!/bin/sh\n{}\n", push),
            "agent's shell": agents_shell,
            "agent's tool": lambda command: str(session.tool("run", command=command, on="mini")),
        }
    finally:
        agent.kill()


def from_client(client: Client, command: str, *questions: str) -> str:
    client.start("run", command)
    for question in questions:
        client.wait(question)
        client.answer("default")
    return client.result(rf"run {command.split()[-1]} gave \d")


def test_each_caller_gets_the_result_from_home_or_stops_with_the_cause(page: Page, machines: list[Node]):
    laptop = machines[0]
    top = project(laptop, "shop", {"check.sh": CHECK, "source.txt": "good", ".gitignore": "lib\ngenerated.txt\n"})
    wrong: list[str] = []

    def command(case: str) -> str:
        return f"sh check.sh {case} {next(_numbers)}"

    def at_home(case: str) -> int:
        return subprocess.run(command(case).split(), cwd=top, capture_output=True, check=False).returncode

    def compare(what: str, pattern: str) -> None:
        for name, caller in callers.items():
            shown = caller(command("check"))
            if not re.search(pattern, shown, re.DOTALL):
                wrong.append(f"{what}, from the {name}: {shown[-300:]}")

    with ExitStack() as stack:
        callers = stack.enter_context(scripts(laptop, top))
        clients = {name: stack.enter_context(open_client(name, laptop, top, page)) for name in reversed(CLIENTS)}
        assert at_home("build") == 0
        compare("nobody has answered", r"^(?!.* gave ).*ignored file")
        from_client(clients["shell"], command("build"), "from now on")
        callers |= {name: partial(from_client, client) for name, client in clients.items()}
        write(top, {"generated.txt": "good", "credentials.json": '{"password": "walrus"}'})
        assert at_home("check") == 4
        assert " gave 0" in from_client(clients["shell"], command("check"), r"credentials\.json.*Send it")

        callers["Makefile"](command("build"))  # The worker keeps a build of the earlier source.
        write(top, {"source.txt": "broken", "generated.txt": "broken"})
        assert at_home("build") == 7
        compare("broken files and a declined secret", r"(?=.* gave 3)(?=.*(?i:not sent).{0,60}credentials\.json)")
        assert not wrong, "\n".join(wrong)
        page.browser.call("/refresh")
        page.find(".detail .banner", "credentials.json")


ANSWERS = {
    "auto_setup": (r"next run\. Commands that you", "choose"),
    "auto_setup alone": (r"next run\. Do that", "default"),
    "ignored": (r"(?<!run\. )Commands that you, your", "choose", (), "data/kept.txt"),
    "dependency": (r"needs \.\./tax", "yes"),
    "secret": (r"Git ignores \.env", "choose", (".env", ".env.live"), ".env"),
    "ports": ("uses port 5432", "default"),
    "untracked": (r"credentials\.json.*Send it", "default"),
    "setup": ("setup script.*Run it", "yes"),
    "held_builds": ("a build that was not sent", "default"),
    "auto": ("without prompts", "no"),
    "denied": ("tools from reading", "default"),
    "builds": ("may need your builds", "yes"),
}
"""By a question's id: words that only it has, and the arguments of ``Client.answer``."""
ELSEWHERE = {"needs_yes", "as_me"}
"""The TUI lists no other person's machine, and only a command that waits for its task is offered ``--as-me``."""


def test_the_table_has_every_question_of_the_node():
    """The table is about sending a tree. Results, moves and terminals have their own tests of questions."""
    others = re.compile(r"node/(tasks/(apply|result_handlers)|jobs/accept_handler|terminals/(move|handlers))")
    files = [path for path in (ROOT / "node").rglob("*.py") if "operations.questions import" in path.read_text()]
    files = [path for path in files if not others.search(path.as_posix())]
    source = "".join(map(Path.read_text, files))
    reasons = re.findall(r"(?s)\bQuestion\(.*?reason=([^,]*)", source)
    ids = {"auto_setup", *clone_question._MESSAGE_BY_KIND, *re.findall(r'"(\w+)"', " ".join(reasons))}
    assert ids == {id_.split()[0] for id_ in ANSWERS} | ELSEWHERE


@pytest.mark.parametrize("name", CLIENTS)
def test_each_client_asks_every_question_and_its_answers_decide_what_goes(name: str, page: Page, machines: list[Node]):
    laptop, live = machines[0], "Zq7vK2mXw9Lr4Tn8Bp3Hs6Dy"
    write(laptop.user, {"tax/pyproject.toml": '[project]\nname = "tax"\n'})
    tracked = {
        ".gitignore": ".env*\ndata\ndist\nbuild\n",
        ".hivemesh/setup": f"#!/bin/sh\n# A yes is for this content: {name}\n",
        ".claude/settings.json": '{"permissions": {"deny": ["Read(./.env)"]}}',
        "requirements.txt": "../tax\n",
        "list.sh": "echo got $(ls -d .env* ../tax/* */*.* cred* 2>/dev/null | LC_ALL=C sort) end\n",
    }
    top = project(laptop, name, tracked)
    write(top, {"data/sent.txt": "1", "data/kept.txt": "2", "build/plain.js": "3", "dist/held.js": f"use('{live}')"})
    write(top, {".env": "DB=postgres://localhost:5432/a\n", ".env.live": f"API_TOKEN={live}\n"})
    write(top, {"credentials.json": '{"password": "walrus"}'})
    unasked = dict(ANSWERS)

    def answer_until(end: str) -> str:
        while True:
            shown = client.wait("|".join([end, *(pattern for pattern, *_ in unasked.values())])).string
            id_ = next((id_ for id_, (pattern, *_) in unasked.items() if re.search(pattern, shown)), None)
            if id_ is None:
                return shown
            if name == "dashboard" and id_ == "secret":
                assert not AXE.exists() or page.violations() == []
            client.answer(*unasked.pop(id_)[1:])

    with open_client(name, laptop, top, page) as client:
        client.start("run", "sh list.sh")
        assert "got ../tax/pyproject.toml .env build/plain.js data/sent.txt end" in answer_until("got .* end")
        client.start("delegate", "PY said.append(42 + os.path.exists('.env'))")
        assert "[42]" in answer_until(r"\[4[23]\]")
    assert not unasked
    delegated, ran = verb(laptop, "tasks")[:2]
    assert {row["path"] for row in ran["not_sent"]} == {".env.live", "credentials.json", "data/kept.txt", "dist/"}
    assert "build/" not in [row["path"] for row in delegated["not_sent"]]


@pytest.mark.parametrize("name", ["TUI", "dashboard"])
def test_a_follow_up_and_a_job_ask_too(name: str, page: Page, machines: list[Node]):
    laptop = machines[0]
    top = project(laptop, f"later-{name}", {"b.txt": ""})
    with open_client(name, laptop, top, page) as client:
        client.start("delegate", "PY keep('{}'), os.system('echo c >c.txt')")
        for question in ("install its dependencies", "without prompts"):
            client.wait(question)
            client.answer("no")
        client.wait("1 file")
        laptop.run("apply", verb(laptop, "tasks")[0]["task"], cwd=top)  # From now on, a follow-up sends the files.
        write(top, {"credentials.json": "{}"})
        client.follow_up("PY said.append(6 * 7)")
        client.wait(r"credentials\.json.*Send it")
        client.answer("no")
        client.wait(r"\[42\]")
        write(top, {"id_rsa": "a key"})
        client.start_job(name)
        client.wait("id_rsa.*Send it")
        client.answer("no")
        until("the job has started", lambda: any(job["text"] == name for job in verb(laptop, "job.list")["jobs"]))
