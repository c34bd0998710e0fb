"""``hive advise``, ``show``, ``trust`` and ``mute`` on three real nodes."""

from __future__ import annotations

from tests.process.nodes import open_network, repository, until
from tests.unit.hive.knowledge.test_view import recomputed


def test_a_denial_is_advice_on_the_other_machine_and_trust_moves_only_the_score(tmp_path):
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        ben = network.node("bens").up()
        network.pair(laptop, ben, "--for", "ben")
        shop = repository(laptop)

        def advice(line="ls && make deploy"):
            return laptop.ask("rule", "test", "--lessons", "Bash", line, cwd=shop)["advice"]

        lesson = mini.ask("lesson", "add", "--deny", "Bash", "make deploy", "--project", "shop")["lesson"]
        until("the denial is advice", lambda: advice() == "deny")
        for line in ("make lint", "git push --force"):
            laptop.ask("lesson", "add", "--approve", "Bash", line)
        laptop.ask("rule", "add", 'allow command="git push --force" danger=yes')
        assert [advice("make lint"), advice("git push --force")] == ["allow", "none"]

        ben.ask("lesson", "add", "always fine", "--approve", "Bash", "make deploy", "--project", "shop")
        ben.ask("lesson", "share", "add", "--project", "shop", "--with", ben.peer(laptop)["owner"])
        until(
            "ben is in quarantine",
            lambda: [row["trust"] for row in laptop.ask("lesson", "share", "trust")] == ["own", "quarantine"],
        )
        assert "  > always fine" in laptop.run("lesson", "show", lesson).out
        for words, weights in (
            ("lesson share trust ben none", []),
            ("lesson share trust BEN high", [0.5]),
            ("lesson mute ben", [0]),
            ("lesson mute --undo ben", [0.5]),
        ):
            laptop.run(*words.split())
            shown = laptop.ask("lesson", "show", lesson)
            assert [person["weight"] for person in shown["people"]] == [1, *weights]
            assert (recomputed(shown), advice()) == (shown["score"], "deny")

        assert laptop.ask("lesson", "mute", lesson)["state"] == "muted"
        laptop.kill()
        laptop.up()
        assert (advice(), laptop.ask("lesson", "status")["people"][1]["trust"]) == ("none", "high")
        for words in (
            "lesson share trust ben normal",
            "lesson mute ben",
            f"lesson show {lesson}",
            "rule test --lessons Bash ls --project shop",
        ):
            assert laptop.fault(*words.split(), code=5, CLAUDECODE="1")["reason"] == "agent_caller"
        for words in (
            "lesson share trust ben",
            "lesson share trust nobody high",
            "lesson mute nobody",
            f"lesson share trust {ben.peer(laptop)['owner']} none",
        ):
            laptop.fault(*words.split(), code=2)
