"""Teaching, accepting and forgetting lessons on real nodes, through crashes, restores and a key rotation."""

from __future__ import annotations

import shutil
import signal
import time
from pathlib import Path

from node.base.home.paths import find_home
from node.sessions.sample import write_sample
from tests.features.learning.test_forgetting import is_erased, lessons
from tests.features.learning.test_review import answered, learn
from tests.process.nodes import Node, open_network, repository, until
from tests.process.prompts import Session, answer, proposals, reply, verb

CANARY = "the customer is called Quokkaberg"


def counts(node: Node) -> dict[str, tuple[int, int]]:
    return {name: (row["positive"], row["negative"]) for name, row in lessons(node).items()}


def with_sessions(node: Node) -> Node:
    write_sample(node.user / ".claude", node.user / ".codex", int(time.time() * 1000))
    return node


def test_lessons_are_approved_rejected_and_forgotten_also_on_a_killed_machine(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        name = mini.ask("lesson", "add", CANARY, "--project", "shop", "--files", "src/")["lesson"]
        other = laptop.ask("lesson", "add", "--deny", "Bash", "make deploy")["lesson"]
        until("the laptop has the lesson", lambda: name in lessons(laptop))
        assert laptop.fault("lesson", "accept", name, "--yes", code=5, CLAUDECODE="1")["reason"] == "agent_caller"
        assert laptop.fault("lesson", "accept", name, code=5)["reason"] == "needs_yes"
        assert f"on mini\n  > {CANARY}\n  file: src\n" in laptop.run("lesson", "accept", name[:6], "--yes").out
        assert [row["state"] for row in laptop.ask("lesson", "list", "--category", "lesson", "--project", "shop")] == [
            "accepted"
        ]
        assert laptop.ask("lesson", "reject", name)[0]["state"] == "muted"
        mini.kill()
        assert not is_erased(mini)
        assert len(laptop.ask("lesson", "remove", name, other, "--yes")) == 2
        assert (lessons(laptop), is_erased(laptop)) == ({}, True)
        mini.up()
        until("mini has forgotten", lambda: not lessons(mini) and is_erased(mini))


def test_neither_a_backup_nor_a_new_key_revives_or_doubles_anything(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        mini, laptop = network.mesh("mini", "laptop")
        with_sessions(mini).ask("lesson", "add")
        observed, name = next(iter(lessons(mini))), mini.ask("lesson", "add", CANARY)["lesson"]
        mini.end()
        data = find_home(str(mini.home), {}).hive_db.parent
        shutil.copytree(data, tmp_path / "backup")
        mini.up()
        mini.ask("lesson", "remove", name, observed)
        mini.ask("lesson", "add", "this is not in the backup")
        expected = counts(mini)
        until(
            "the laptop agrees", lambda: counts(laptop) == expected and laptop.ask("lesson", "status")["forgotten"] == 2
        )
        mini.kill()
        laptop.process.send_signal(signal.SIGSTOP)
        shutil.rmtree(data)
        shutil.copytree(tmp_path / "backup", data, ignore=shutil.ignore_patterns("sessions.db*"))
        expected[mini.up().ask("lesson", "add", "this is from before the first sync")["lesson"]] = (1, 0)
        laptop.process.send_signal(signal.SIGCONT)
        mini.ask("lesson", "add")
        until("the restored machine agrees", lambda: counts(mini) == counts(laptop) == expected and is_erased(mini))
        mini.ask("doctor", "--accept-restore")
        mini.ask("machine", "key", "rotate", "--yes")
        expected[mini.ask("lesson", "add", "this is under the new key")["lesson"]] = (1, 0)
        until("all is counted once", lambda: counts(mini) == counts(laptop) == expected)


def test_a_command_that_went_through_transcript_inbox_and_gate_is_in_no_file_once_forgotten(tmp_path: Path) -> None:
    command = "./deploy Quokkaberg"
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        laptop.ask("config", "add", "sessions.answer_from", "mini")
        verb(laptop, "rule.mode", mode="auto")
        session = Session(laptop, repository(laptop))
        learn(laptop, answered(session.cwd, command, 10))
        hook = session.prompt(command=command)
        answer(mini, session.item(mini), "allow")
        assert reply(hook)["behavior"] == "allow"
        answer(laptop, until("a line is proposed", lambda: proposals(laptop, "shop"))[0], "allow")
        assert reply(session.prompt(command=command))["behavior"] == "allow"
        mini.ask(
            "lesson",
            "remove",
            *until("mini has it", lambda: [name for name, row in lessons(mini).items() if row["pattern"] == command]),
        )
        until("it is in no file", lambda: is_erased(laptop) and is_erased(mini))
        for node in (laptop, mini):
            node.end()
            node.up().ask("lesson", "add")
            assert is_erased(node)
        assert laptop.fault("lesson", "remove", "--reset", code=5, CLAUDECODE="1")["reason"] == "agent_caller"
        assert laptop.ask("lesson", "remove", "--reset") == {"reset": 1}
