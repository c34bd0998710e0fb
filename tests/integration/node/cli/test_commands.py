"""Tests of every command with a fake node that is down, has no data, has much data or fails: JSON, exit codes and
messages.
"""

from __future__ import annotations

import json
import os
import pty
import re
import shlex
import signal
import subprocess

import pytest
import trio

from mesh.base.errors import OurFault, Refused, Unreachable
from node.base.home.paths import find_home
from node.base.operations.questions import Question, answers_of
from node.cli.commands import COMMANDS
from node.cli.commands.help.texts import all_texts
from node.inbox.items.offers import with_offers
from tests.support.fakes.answers import EMPTY, HOSTILE, MANY, SESSION, TASK, WAITING
from tests.support.fakes.commands import PROGRAM, Ran, call_here, call_process, environ_of, interrupt
from tests.support.fakes.daemon import FakeDaemon

ASKING = [
    "show aaaa",
    "status",
    "machine list",
    "machine discover --timeout 1s",
    "machine connect mini 10.0.0.1",
    "machine key list",
    "machine key show",
    "invite --for ben --uses 2",
    "fleet",
    "fleet --all --state working --machine mini --project p",
    "session show 1",
    "run mini -- true",
    "delegate mini x",
    "say a x",
    "run any --where gpu -- true",
    "task list",
    "task list --all",
    "task show a",
    "logs a",
    "logs a -f",
    "wait a",
    "task cancel a",
    "task retry a",
    "apply a",
    "inbox",
    "inbox answer wait allow",
    "allow wait",
    "deny wait",
    "lesson status",
    "lesson list",
    "lesson list",
    "lesson add",
    "lesson show les",
    "lesson remove les",
    "share add --outsider proj --label x",
    "share list --outsider",
    "share remove --outsider g",
    "machine remove mini --yes",
    "machine leave --yes",
    "invite --code",
    "invite list",
    "invite revoke i",
    "machine forget mini",
    "machine forget --gone",
    "share list",
    "share add p --with ben",
    "share remove p",
    "lesson status --counts",
    "lesson add text",
    "lesson accept les --yes",
    "lesson accept les --undo",
    "lesson distill",
    "rule test --lessons Bash ls",
    "lesson share trust",
    "lesson share trust ben high",
    "lesson mute les",
    "lesson list --prompt",
    "lesson share add les --with ben",
    "lesson share remove les",
    "lesson share list",
    "lesson import --clear",
    "lesson export --claude --yes",
    "lesson sync --mine",
    "lesson sync --undo --yes",
    "lesson --all",
    "lesson list",
    "lesson accept les --yes",
    "lesson reject les",
    "lesson remove les",
    "rule list --accepted",
    "rule remove --accepted a",
    "rule review a deny",
    "rule suggest",
    "rule drill",
]
"""A call of every command that needs a node."""
COMPUTING = [
    "stop aaaa",
    "lesson export",
    "lesson add --evidence",
    "rule suggest --starter",
    "rule log",
    "rule review",
    "rule stats --since 7d",
    "rule stats impact",
    "rule stats learning",
    "rule stats times",
    "rule stats accuracy",
    "mail stats",
]
"""Commands that need a node, but print more than its answer."""
OF_TERMINALS = [
    "terminal new",
    "terminal new mini --agent claude",
    "terminal rename a b",
    "terminal restart a",
    "terminal kill a",
    "terminal remove a b",
    "terminal type a x",
    "terminal screen a",
    "open a",
    "terminal put a /dev/null",
    "terminal worktrees",
    "session move a mini",
]
"""Commands that need a node, and whose answers are tested with real terminals."""
OF_LIMITS = [
    "spend --by day",
    "fleet holds",
    "fleet hold",
    "fleet release",
    "fleet report --since 8h",
    "machine cluster list",
]
"""Commands that need a node, and whose answers are tested with real nodes."""
ALONE = [
    "rule mode",
    "rule mode --project p",
    "rule mode show",
    "rule mode off",
    "rule mode advise",
    "rule mode auto --project p",
    "rule mode reset --project p",
    "rule test Bash ls",
    "self service status",
    "config list",
    "config get runs",
    "config set tasks.slots 3",
    "self completion bash",
    "self completion zsh",
    "self completion fish",
    "--version",
    "--help",
]
"""A call of every command that needs no node."""


@pytest.fixture
def ctrl_c_heard():
    """Children hear Ctrl-C also where these tests were started without it, as by ``nohup ... &``."""
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, before)


@pytest.fixture(scope="module")
def homes(tmp_path_factory):
    """Three nodes for the whole module: much to tell, nothing to tell, failing."""
    folder = tmp_path_factory.mktemp("homes")
    scripts = {
        "many": MANY,
        "empty": EMPTY,
        "failing": dict.fromkeys(MANY, Unreachable("mini does not answer", hint="look at it")),
    }
    daemons = {name: FakeDaemon(find_home(str(folder / name), {}), script) for name, script in scripts.items()}
    for daemon in daemons.values():
        daemon.__enter__()
    yield {name: folder / name for name in daemons}
    for daemon in daemons.values():
        daemon.__exit__(None, None, None)


def as_json(ran: Ran) -> list[object]:
    """What stdout carries: nothing but JSON lines."""
    assert ran.out.endswith("\n")
    return [json.loads(line) for line in ran.out.splitlines()]


def is_remote(words: str) -> bool:
    return words.split()[0] in ("run", "delegate", "wait") or words.endswith("-f")


def test_every_command_is_called_here():
    with_their_own_tests = (
        "undo claim mail mcp slash job up down dashboard join doctor demo diff init hook claudectl anthrex help pipe "
        "completion"
    )
    called = {words.split()[0] for words in ASKING + COMPUTING + OF_TERMINALS + OF_LIMITS + ALONE}
    assert called.union(with_their_own_tests.split()) >= {path.split()[0] for path in all_texts()}


def test_an_export_of_lessons_replaces_only_an_earlier_one(homes, tmp_path):
    (memory := tmp_path / "CLAUDE.md").write_text(text := "<hivemesh-lessons>\n</hivemesh-lessons>\nmine\n")
    codes = [
        call_here(homes["many"], "lesson", "export", str(tmp_path / name)).code
        for name in ("a.json", "a.json", "CLAUDE.md")
    ]
    assert (codes, memory.read_text()) == ([0, 0, 2], text)


@pytest.mark.parametrize("words", ASKING + COMPUTING + OF_TERMINALS + OF_LIMITS)
def test_with_the_node_down_every_command_says_so(tmp_path, words):
    """Exit 3 (125 where the remote command owns it), one error on stdout, and the hint starts a node."""
    for plain in (False, True):
        ran = call_here(tmp_path, *shlex.split(words), *([] if plain or "--" in words.split() else ["--json"]))
        assert ran.code == (125 if is_remote(words) else 3), ran
        assert "Traceback" not in ran.err
    ran = call_here(tmp_path, "--json", *shlex.split(words))
    (found,) = as_json(ran)
    assert found["error"]["kind"] == "not_running"
    assert found["error"]["hint"] == "to start it: hivemesh up -d"
    assert ran.err == ""
    (found,) = as_json(call_here("/elsewhere", "--home", str(tmp_path), "--json", *shlex.split(words)))
    assert found["error"]["hint"] == f"to start it: hivemesh --home {tmp_path} up -d", (
        "the hint speaks of the home the command spoke of"
    )


@pytest.mark.parametrize("words", ASKING)
def test_with_much_to_tell_json_is_the_node_s_own_answer(homes, words):
    """Exactly one JSON value; and the plain form escapes what peers call themselves."""
    ran = call_here(homes["many"], "--json", *shlex.split(words))
    found = as_json(ran)
    assert len(found) == 1
    assert found[0] in MANY.values() or found[0] == MANY["fleet"]
    plain = call_here(homes["many"], *shlex.split(words))
    assert plain.code == ran.code == 0
    for text in (plain.out, plain.err):
        assert "\x1b" not in text
        assert "\u202e" not in text
    if HOSTILE in json.dumps(found[0], ensure_ascii=False).encode().decode("unicode_escape", "replace"):
        assert "\\x1b[31mb\\u202ec\\nd" in plain.out + plain.err


@pytest.mark.parametrize("words", [w for w in ASKING if "answer" not in w and "allow" not in w and "deny" not in w])
def test_with_nothing_to_tell_json_is_still_one_value_and_plain_says_so_on_stderr(homes, words):
    """Empty."""
    ran = call_here(homes["empty"], *shlex.split(words), *([] if "--" in words.split() else ["--json"]))
    assert ran.code == 0
    if "--" not in words.split() and ran.out == "[]\n":
        plain = call_here(homes["empty"], *shlex.split(words))
        assert plain.out == ""
        assert plain.err.count("\n") == 1
        assert call_here(homes["empty"], "-q", *shlex.split(words)).err == ""


@pytest.mark.parametrize("words", ASKING + COMPUTING)
def test_with_a_failing_node_the_error_is_passed_on(homes, words):
    """Errors are JSON too, and the exit code is the contract's."""
    ran = call_here(homes["failing"], "--json", *shlex.split(words))
    assert as_json(ran) == [{"error": {"kind": "unreachable", "message": "mini does not answer", "hint": "look at it"}}]
    assert ran.code == (125 if is_remote(words) else 4)
    plain = call_here(homes["failing"], *shlex.split(words))
    assert plain.out == ""
    assert plain.err.splitlines() == ["hivemesh: mini does not answer", "  look at it"]


@pytest.mark.parametrize("words", ALONE)
def test_commands_that_need_no_node_do_without(tmp_path, words):
    ran = call_here(tmp_path, *shlex.split(words))
    assert ran.code == 0
    assert ran.out
    if words != "--help":
        assert len(as_json(call_here(tmp_path, *shlex.split(words), "--json"))) == 1


@pytest.mark.parametrize("stdin", ["null", "closed", "endless"])
def test_no_command_waits_for_input_without_a_terminal(homes, stdin):
    """stdin at /dev/null, closed, or endless; whatever they do, they end at once."""
    for words in ("join -", "inbox answer wait allow", "run mini -- true", "status"):
        command = shlex.join([*PROGRAM, *shlex.split(words)])
        shell = {"null": f"{command} </dev/null", "closed": f"{command} <&-", "endless": f"yes | {command}"}[stdin]
        done = subprocess.run(
            ["sh", "-c", shell], env=environ_of(homes["many"]), capture_output=True, text=True, timeout=10, check=False
        )
        assert "Traceback" not in done.stderr
        if words == "join -":
            assert done.returncode in (2, 5)


def test_the_mcp_server_ends_if_its_input_is_closed_from_the_start(tmp_path):
    command = shlex.join([*PROGRAM, "mcp"])
    done = subprocess.run(
        ["sh", "-c", f"exec {command} <&-"], env=environ_of(tmp_path), capture_output=True, timeout=60, check=False
    )
    assert (done.returncode, done.stdout, done.stderr) == (0, b"", b"")


def test_what_needs_a_yes_is_refused_without_a_terminal_and_names_the_flag(tmp_path):
    """The refusal says --yes; with it nothing is asked."""
    home = find_home(str(tmp_path), {})
    asked: list[bool] = []

    async def run(call):
        asked.append(call.flag("yes"))
        if not call.flag("yes"):
            raise Refused("60 untracked files (12 MB) would travel", reason="untracked", hint="add --yes if they may")
        return MANY["run"]

    with FakeDaemon(home, {"run": run}):
        ran = call_here(tmp_path, "run", "mini", "--", "true")
        assert ran.code == 125
        assert "--yes" in ran.err
        assert as_json(call_here(tmp_path, "--json", "run", "mini", "--", "true"))[0]["error"]["reason"] == "untracked"
        assert call_here(tmp_path, "run", "mini", "--yes", "--", "true").code == 0
    assert asked == [False, False, True]


def test_a_person_at_a_terminal_is_asked_what_wants_a_yes(tmp_path):
    async def run(call):
        answers_of(call).confirm(Question("60 untracked files would travel.", "Send it?", reason="untracked"))
        answers_of(call).confirm(Question("a set-up would run", "Run it?", reason="setup"))
        return MANY["run"]

    with FakeDaemon(find_home(str(tmp_path), {}), {"run": run}):
        for answers, code in (((b"y\n", b"y\n"), 0), ((b"y\n", b"\n"), 125), ((b"\n",), 125)):
            ours, theirs = pty.openpty()
            process = subprocess.Popen(
                [*PROGRAM, "run", "mini", "--", "true"],
                env=environ_of(tmp_path),
                stdin=theirs,
                stdout=theirs,
                stderr=theirs,
            )
            os.close(theirs)
            for typed in answers:
                asked = b""
                while b"[y/N] " not in asked:
                    asked += os.read(ours, 1000)
                os.write(ours, typed)
            assert process.wait(10) == code
            os.close(ours)


def test_the_fleet_puts_what_needs_a_person_first(homes):
    lines = call_here(homes["many"], "fleet").out.splitlines()
    assert lines[0].startswith("STATUS")
    assert lines[1].startswith("needs_you")
    assert "rm -rf x" in lines[1]
    assert "1h" in lines[2]


def test_a_bare_call_shows_the_fleet_or_where_to_start(homes, tmp_path):
    assert call_here(homes["many"]).out == call_here(homes["many"], "fleet").out
    ran = call_here(tmp_path)
    assert (ran.code, len(ran.out.splitlines())) == (0, 3)
    assert "hivemesh up -d" in ran.out
    (found,) = as_json(call_here("/elsewhere", "--home", str(tmp_path), "--json"))
    assert found["start_here"][0].startswith(f"hivemesh --home {tmp_path} up -d "), (
        "the advice speaks of the home the command spoke of"
    )
    assert found["start_here"][1].startswith(f"hivemesh --home {tmp_path} invite ")
    assert found["start_here"][1].endswith("there: hivemesh join -"), "the other machine has a home of its own"


def test_watching_without_a_terminal_is_json_lines_until_the_node_ends(tmp_path):
    async def fleet(call):
        assert call.flag("watch")
        for count in (1, 2):
            await call.event({"kind": "fleet", "fleet": [SESSION] * count})
        return None

    with FakeDaemon(find_home(str(tmp_path), {}), {"fleet": fleet}):
        ran = call_here(tmp_path, "fleet", "--watch")
    assert [len(json.loads(line)["fleet"]) for line in ran.out.splitlines()] == [1, 2]
    assert ran.code == 1


def test_watching_on_a_terminal_draws_anew_and_ctrl_c_ends_it(tmp_path, ctrl_c_heard):
    async def fleet(call):
        await call.event({"kind": "fleet", "fleet": [SESSION]})
        await trio.sleep_forever()

    with FakeDaemon(find_home(str(tmp_path), {}), {"fleet": fleet}) as daemon:
        ours, theirs = pty.openpty()
        process = subprocess.Popen(
            [*PROGRAM, "fleet", "--watch"],
            env={**environ_of(tmp_path), "TERM": "xterm"},
            stdin=theirs,
            stdout=theirs,
            stderr=theirs,
        )
        os.close(theirs)
        drawn = b""
        while b"working" not in drawn:
            drawn += os.read(ours, 1000)
        assert drawn.startswith(b"\x1b[H\x1b[2J")
        assert b"\x1b[32mworking\x1b[0m" in drawn
        interrupt(process)
        assert process.wait(10) == 130
        os.close(ours)
    assert daemon.cancelled == ["fleet"]


def test_an_answer_is_bound_to_the_digest_of_what_the_inbox_showed(tmp_path):
    inbox = [WAITING, {**WAITING, "id": "wait-22", "digest": "other"}]
    with FakeDaemon(find_home(str(tmp_path), {}), {"inbox": inbox, "inbox.answer": {}}) as daemon:
        ran = call_here(tmp_path, "inbox", "answer", "wait-2", "allow")
        assert ran.code == 0
        assert daemon.asked[-1] == ("inbox.answer", {"id": "wait-22", "answer": "allow", "digest": "other"})
        assert call_here(tmp_path, "deny", "wait-1").code == 0
        assert daemon.asked[-1][1]["answer"] == "deny"
        assert call_here(tmp_path, "allow", "wait").code == 2, "two begin so"
        assert call_here(tmp_path, "allow", "else").code == 2, "as every id that nothing has"
        assert call_here(tmp_path, "inbox", "answer", "wait-2", "").code == 2
        digests = [args["digest"] for verb, args in daemon.asked if verb == "inbox.answer"]
        assert digests == ["other", WAITING["digest"], "0" * 64], "an id without an open item allows nothing"


def test_words_become_the_arguments_the_node_checks(tmp_path, monkeypatch):
    notes = {"compare": True, "in_words": True, "once": True}
    for name in os.environ.keys() - {"PATH"}:
        monkeypatch.delenv(name)
    monkeypatch.setenv("API_KEY", "only its name is sent")
    monkeypatch.chdir(tmp_path)
    with FakeDaemon(find_home(str(tmp_path), {}), MANY) as daemon:
        for words, verb, args in [
            ("machine connect mini ::1", "machine.connect", {"node": "mini", "address": "[::1]:9847"}),
            ("machine connect mini h:1", "machine.connect", {"node": "mini", "address": "h:1"}),
            (
                "invite",
                "invite",
                {
                    "roles": [],
                    "uses": 1,
                    "ttl": "24h",
                    "no_addresses": False,
                    "code": False,
                    "words": False,
                    "trust": False,
                },
            ),
            (
                "invite --for b --role worker --role viewer --expires 1h --no-addresses",
                "invite",
                {
                    "for": "b",
                    "roles": ["worker", "viewer"],
                    "uses": 1,
                    "ttl": "3600s",
                    "no_addresses": True,
                    "code": False,
                    "words": False,
                    "trust": False,
                },
            ),
            ("fleet --machine mini", "fleet", {"all": False, "node": "mini", "table": True, "warnings": True}),
            ("logs aaaa --since 5 -f", "logs", {"task": "aaaabbbbcccc", "since": 5, "follow": True, **notes}),
            (
                "share add --outsider p --scope query --expires 2d --label l --rate 3 --per-day 9",
                "share.add.outsider",
                {
                    "project": "p",
                    "scopes": ["query"],
                    "expires": "2d",
                    "label": "l",
                    "rate_per_min": 3,
                    "per_day": 9,
                    "folder": str(tmp_path),
                },
            ),
            (
                "run mini --timeout 2h --no-tree --detach -- sh -c 'a --json -- b'",
                "run",
                {
                    "node": "mini",
                    "argv": ["sh", "-c", "a --json -- b"],
                    "cwd": str(tmp_path),
                    "tree": False,
                    "detach": True,
                    "yes": False,
                    "asks": False,
                    "timeout": "2h",
                    "shell": [f"PATH={os.environ['PATH']}"],
                    "git_variables": [],
                    "variables": ["PATH", "API_KEY", "HIVEMESH_HOME"],
                    **notes,
                },
            ),
            ("lesson show -- les", "lesson.show", {"lesson": "les"}),
            (
                "deny wait-1 --always --reason 'not now'",
                "inbox.answer",
                {"id": "wait-1", "answer": "deny", "digest": "d1g3st", "always": True, "reason": "not now"},
            ),
        ]:
            assert call_here(tmp_path, *shlex.split(words)).code == 0, words
            assert daemon.asked[-1] == (verb, args)


def test_a_variable_goes_along_with_the_value_it_has_here_and_stands_on_no_command_line(tmp_path):
    with FakeDaemon(find_home(str(tmp_path), {}), MANY) as daemon:
        ran = call_here(
            tmp_path,
            "run",
            "mini",
            "--env",
            "A_TOKEN",
            "--env",
            "A_TOKEN",
            "--no-tree",
            "--",
            "true",
            environ={"A_TOKEN": "x=y z"},
        )
        assert (ran.code, daemon.asked[-1][1]["env"]) == (0, ["A_TOKEN=x=y z"])
        for words in (("--env", "A_TOKEN=secret"), ("--env", "NOT_SET_HERE")):
            ran = call_here(tmp_path, "run", "mini", *words, "--", "true")
            assert ran.code == 125
            assert "secret" not in ran.err
        assert len(daemon.asked) == 1


@pytest.mark.parametrize(
    "words",
    [
        "fleet --state nice",
        "machine discover --timeout 0s",
        "machine discover --timeout 31s",
        "machine discover --timeout x",
        "machine connect mini",
        "machine connect mini :1",
        "machine connect mini a:b",
        "invite --expires never",
        "invite --uses x",
        "share add --outsider UPPER",
        "share add --outsider p --expires 0d",
        "share add --outsider p --rate 0",
        "session zzz",
        "inbox answer x",
        "logs a --since x",
        "logs a --since -1",
        "config get nothing",
        "config set runs all",
        "config set nothing 1",
        "up --runs all",
        "share add --outsider p --scope write",
        "invite --for ''",
        "invite --for ' '",
        "up --listen nonsense",
        "up --api :1",
        "self completion ksh",
        "init --check --remove",
        "fleet --wat",
        "status extra",
        "rule mode --project p auto",
        "rule stats x",
        "lesson -x",
        "lesson import",
        "lesson remove",
        "lesson export --undo",
    ],
)
def test_a_user_s_mistake_is_one_line_and_exit_2_also_as_json(tmp_path, words):
    ran = call_here(tmp_path, *shlex.split(words))
    assert ran.code == 2, ran
    assert ran.out == ""
    assert 1 <= len(ran.err.splitlines()) <= 2
    (found,) = as_json(call_here(tmp_path, *shlex.split(words), "--json"))
    assert found["error"]["kind"] == "usage"
    assert os.listdir(tmp_path) == []


@pytest.mark.parametrize(
    "words",
    [
        "run",
        "run mini",
        "run mini --",
        "run mini ls",
        "run mini --timeout x -- ls",
        "run --bad mini -- ls",
        "delegate mini",
        "delegate mini fix it",
        "wait",
        "logs -f",
        "logs a -f --since x",
    ],
)
def test_where_the_remote_command_owns_the_codes_a_mistake_is_125(tmp_path, words):
    ran = call_here(tmp_path, *shlex.split(words))
    assert ran.code == 125
    (found,) = as_json(call_here(tmp_path, "--json", *shlex.split(words)))
    assert found["error"]["kind"] == "usage"


def test_a_bare_word_behind_run_is_never_a_prompt(tmp_path):
    ran = call_here(tmp_path, "run", "mini", "fix the bug")
    assert ran.code == 125
    assert "--" in ran.err


@pytest.mark.parametrize(
    ("words", "hint"),
    [
        ("run mini ls -la", "hivemesh run mini -- ls -la"),
        ("run mini pytest -q", "hivemesh run mini -- pytest -q"),
        ("run mini 'fix the bug'", "hivemesh run mini -- 'fix the bug'"),
        ("run --timeout 5s mini ls", "hivemesh run mini -- ls"),
        ("version", "did you mean: hivemesh --version"),
        ("start", "did you mean: hivemesh up"),
        ("stop", "for every agent: `hivemesh stop --all`; to stop this machine's node: `hivemesh down`"),
        ("list", "did you mean: hivemesh fleet"),
        ("lesson share list ben", "hivemesh lesson share list --help"),
        ("stauts", "did you mean: hivemesh status"),
        ("bogus", "list all commands: hivemesh --help"),
    ],
)
def test_a_mistake_is_answered_with_the_command_that_was_meant(tmp_path, words, hint):
    assert call_here(tmp_path, *shlex.split(words)).err.splitlines()[-1].strip() == hint


@pytest.mark.parametrize("length", [60_000, 400_000])
def test_one_limit_has_one_answer(tmp_path, length):
    """A request to the node has a limit of its own, which was reported for the longest commands and values."""
    with FakeDaemon(find_home(str(tmp_path), {}), MANY):
        ran = call_here(tmp_path, "run", "mini", "--", "x" * length)
        assert (ran.code, ran.err.splitlines()[-1].strip()) == (125, "put it into a script in the tree and run that")
        assert "at most 1024 arguments and 49152 bytes" in ran.err
        ran = call_here(tmp_path, "run", "mini", "--env", "A_LIST", "--", "true", environ={"A_LIST": "x" * length})
        assert ran.code == 125
        assert f"at most 49152 bytes, and A_LIST has {length}" in ran.err


def test_help_of_a_command_in_both_orders(tmp_path):
    assert call_here(tmp_path, "help", "run").out == call_here(tmp_path, "run", "--help").out
    assert "promote" in call_here(tmp_path, "help", "mesh", "promote").out


@pytest.mark.parametrize(
    ("argv", "detail", "hint"),
    [
        (["pytest", "-q"], "not found. ", "pytest is not installed on mini; --auto-setup installs"),
        (["ls -la | wc -l"], "not found. ", "  hivemesh run mini -- sh -c 'ls -la | wc -l'"),
        (["uv"], "hidden; there: hivemesh config set tasks.sandbox_read /x", "there: hivemesh config set"),
    ],
)
def test_a_missing_program_is_named_with_the_way_to_get_it(tmp_path, argv, detail, hint):
    task = {**TASK, "state": "failed", "reason": "not_found", "exit_code": 127, "argv": argv, "detail": detail}
    with FakeDaemon(find_home(str(tmp_path), {}), {"run": task}):
        ran = call_here(tmp_path, "run", "mini", "--", *argv)
    assert ran.code == 127
    assert hint in ran.err
    assert ("is not installed" in ran.err) == (argv[0] == "pytest")


def test_hints_can_be_followed(tmp_path):
    """What a usage error recommends works as it stands there."""
    for words in ("stauts", "config get rns", "lesson shw", "fleet --wat", "config set runs all"):
        ran = call_here(tmp_path, *shlex.split(words))
        hint = ran.err.splitlines()[-1].strip()
        found = re.search(r"hivemesh [a-z].*|hivemesh --help", hint)
        if found:
            recommended = shlex.split(found[0])[1:]
            assert call_here(tmp_path, *recommended).code in (0, 3), (words, recommended)
        else:
            assert hint == "did you mean runs?" or "one of" in hint


def test_the_version(tmp_path):
    assert re.match(r"hivemesh \d+\.\d+", call_here(tmp_path, "--version").out)


@pytest.mark.parametrize("command", sorted(COMMANDS))
def test_every_command_has_help(tmp_path, command):
    ran = call_here(tmp_path, *command.split(), "--help")
    assert ran.code == 0
    assert f"Usage: hivemesh {command}" in ran.out
    assert "--json" in ran.out


def test_a_reader_that_has_seen_enough_ends_the_command_quietly(homes):
    command = shlex.join([*PROGRAM, "config", "list"])
    done = subprocess.run(
        ["sh", "-c", f"{command} | true"],
        env=environ_of(homes["many"]),
        capture_output=True,
        text=True,
        timeout=10,
        check=False,
    )
    assert "Traceback" not in done.stderr
    assert "Broken" not in done.stderr


def redirected(home, words: str, where: str) -> tuple[int, str]:
    """Call a command with its standard files moved by a shell."""
    shell = f"{shlex.join([*PROGRAM, *shlex.split(words)])} {where}"
    done = subprocess.run(
        ["sh", "-c", shell],
        env=environ_of(home),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=10,
        check=False,
    )
    return done.returncode, done.stderr


@pytest.mark.parametrize("words", ["status", "fleet --json", "config list", "status --help", "--version"])
@pytest.mark.parametrize(("where", "why"), [(">/dev/full", "No space left on device"), (">&-", "Bad file descriptor")])
def test_an_answer_that_cannot_be_written_is_one_line_and_exit_1(homes, words, where, why):
    """A full disk, a closed stdout; an answer is never lost in silence."""
    code, err = redirected(homes["many"], words, where)
    assert (code, err.splitlines()[-1]) == (1, f"hivemesh: the output cannot be written: {why}")
    assert "Traceback" not in err


def test_an_error_that_cannot_be_written_is_no_traceback(homes):
    assert redirected(homes["failing"], "status --json", ">/dev/full") == (
        1,
        "hivemesh: the output cannot be written: No space left on device\n",
    )
    assert redirected(homes["many"], "status", ">&- 2>&-") == (1, "")
    assert redirected(homes["failing"], "status", "2>/dev/full") == (4, "")
    assert redirected(homes["many"], "run mini --no-tree -- x", ">&-") == (0, ""), (
        "nothing was written, so nothing was lost"
    )
    assert redirected(homes["many"], "wait a --json", ">/dev/full")[0] == 125


def test_short_options_may_be_one_word(homes):
    assert call_here(homes["empty"], "-vq", "fleet") == (0, "", "")
    assert call_here(homes["many"], "logs", "a", "-fq").code == 0
    assert call_here(homes["many"], "-vx", "fleet").code == 2
    assert call_here(homes["many"], "run").err.splitlines()[0] == "hivemesh: run needs a machine and a command"


def test_a_missing_operand_leads_to_its_list(homes):
    allow, delegate = call_here(homes["many"], "allow"), call_here(homes["many"], "delegate", "fix it")
    assert (allow.code, delegate.code) == (2, 125)
    assert allow.err.endswith(": hivemesh inbox\n")
    assert delegate.err.endswith(": hivemesh machine list\n")


def test_no_sessions_is_said_as_it_was_asked(homes):
    for words, said in [
        ("fleet", "no sessions (`hivemesh fleet --all` includes ended ones)"),
        ("fleet --all", "no sessions"),
        ("fleet --machine mini", "no such sessions (--all includes ended ones)"),
        ("fleet --machine mini --all", "no such sessions"),
        ("fleet --state ended", "no such sessions"),
    ]:
        assert call_here(homes["empty"], *words.split()).err == said + "\n"


def test_the_inbox_says_whole_who_wants_what_and_what_would_run(tmp_path):
    what = "laptop wants to run a command here with the tree aaaabbbbcccc of proj, WITHOUT A SANDBOX"
    command = "sh -c '" + "x" * 200 + " && hivemesh up'"
    items = [
        with_offers({**WAITING, "what": what, "command": command, "complete": False}),
        {**WAITING, "id": "wait-2", "complete": True},
    ]
    with FakeDaemon(find_home(str(tmp_path), {}), EMPTY | {"inbox": items, "inbox.answer": {}}):
        lines = call_here(tmp_path, "inbox").out.splitlines()
        assert lines[0].split() == ["ID", "KIND", "MACHINE", "SINCE"]
        assert lines[2:4] == [f"    {what}", f"    $ {command}"]
        assert lines[4].startswith("    hivemesh deny wait-1; the command is cut here")
        assert "itself can allow it" in lines[4]
        assert lines[5].startswith("wait-2")
        assert lines[8:] == ["    hivemesh allow wait-2, or hivemesh deny wait-2"]
        ran = call_here("/elsewhere", "--home", str(tmp_path), "allow", "wait-1")
        assert command in ran.err, "what would run is shown as it is, commands in it too"
        ours, theirs = pty.openpty()
        process = subprocess.Popen(
            [*PROGRAM, "inbox"],
            env={**environ_of(tmp_path), "COLUMNS": "40"},
            stdin=theirs,
            stdout=theirs,
            stderr=theirs,
        )
        os.close(theirs)
        drawn = b""
        while b"wait-2" not in drawn:
            drawn += os.read(ours, 1000)
        assert process.wait(10) == 0
        os.close(ours)
        assert what in " ".join(drawn.decode().split()), "a terminal breaks it between words"


def test_lists_of_objects_are_small_tables(tmp_path):
    lesson = {**MANY["lesson.show"], "files": [{"path": "/p/a", "bytes": 12}, {"path": "/p/longer", "bytes": 3}]}
    with FakeDaemon(find_home(str(tmp_path), {}), {"lesson.show": lesson}):
        lines = call_here(tmp_path, "lesson", "show", "1").out.splitlines()
    at = next(at for at, line in enumerate(lines) if line == "files")
    assert [line.split() for line in lines[at + 1 : at + 3]] == [["path", "bytes"], ["/p/a", "12"]]
    assert lines[at + 1].index("bytes") == lines[at + 2].index("12")


def test_what_is_counted_is_said_in_its_number(tmp_path):
    status = {**MANY["status"], "mesh": {"id": "mesh", "members": 1, "roles": ["admin"]}}
    peer = {**MANY["peers"][0], "version": "hivemesh 0.1.0"}
    with FakeDaemon(find_home(str(tmp_path), {}), {"status": status, "peers": [peer, {**peer, "version": None}]}):
        assert "1 machine, this one" in call_here(tmp_path, "status").out
        lines = call_here(tmp_path, "machine", "list").out.splitlines()
        at = lines[0].index("VERSION")
        assert [line[at:].split()[0] for line in lines[1:]] == ["0.1.0", "-"]


def test_the_list_of_machines_names_one_that_needs_an_update(tmp_path):
    peer = {**MANY["peers"][0], "name": "mini", "update": "ask ben to update it"}
    with FakeDaemon(find_home(str(tmp_path), {}), {"peers": [peer]}):
        said = call_here(tmp_path, "machine", "list").err
    assert said == "mini runs another version, so it is treated as offline: ask ben to update it\n"


def test_a_process_says_the_same_as_a_call(homes):
    ran = call_process(homes["many"], "machine", "list", "--json")
    assert json.loads(ran.out) == MANY["peers"]


def test_another_node_version_is_said(tmp_path):
    with FakeDaemon(find_home(str(tmp_path), {}), {}):
        ran = call_here(tmp_path, "fleet")
    assert ran.code == 5
    assert "hivemesh down" in ran.err


def test_an_internal_fault_of_the_node_is_exit_1(tmp_path):
    with FakeDaemon(find_home(str(tmp_path), {}), {"status": OurFault("the disk is full", hint="free some")}):
        assert call_here(tmp_path, "status").code == 1


def test_what_people_wait_for_brings_in_little(tmp_path):
    """These are what takes a small command longest; a run has no table, and no bounds to check, before it
    is asked for.
    """
    heavy = {
        "asyncio",
        "dataclasses",
        "datetime",
        "inspect",
        "logging",
        "shutil",
        "subprocess",
        "tempfile",
        "trio",
        "typing",
    }
    for words in (["status"], ["run", "mini", "--no-tree", "--", "true"]):
        command = [PROGRAM[0], "-X", "importtime", *PROGRAM[1:], *words]
        done = subprocess.run(command, env=environ_of(tmp_path), capture_output=True, text=True, check=False)
        assert "HiveMesh is not running" in done.stderr
        loaded = {
            line.rpartition("|")[2].strip() for line in done.stderr.splitlines() if line.startswith("import time:")
        }
        assert "node.cli.client" in loaded
        assert loaded & heavy == set()
