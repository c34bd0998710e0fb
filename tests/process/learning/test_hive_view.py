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
            return laptop.ask("hive", "advise", "Bash", line, cwd=shop)["advice"]

        lesson = mini.ask("hive", "learn", "--deny", "Bash", "make deploy", "--project", "shop")["lesson"]
        until("the denial is advice", lambda: advice() == "deny")
        for line in ("make lint", "git push --force"):
            laptop.ask("hive", "learn", "--approve", "Bash", line)
        laptop.ask("rules", "add", 'allow command="git push --force" danger=yes')
        assert [advice("make lint"), advice("git push --force")] == ["allow", "none"]

        ben.ask("hive", "learn", "always fine", "--approve", "Bash", "make deploy", "--project", "shop")
        ben.ask("hive", "share", "--project", "shop", "--with", ben.peer(laptop)["owner"])
        until(
            "ben is in quarantine",
            lambda: [row["trust"] for row in laptop.ask("hive", "trust")] == ["own", "quarantine"],
        )
        assert "  > always fine" in laptop.run("hive", "show", lesson).out
        for words, weights in (
            ("trust ben none", []),
            ("trust BEN high", [0.5]),
            ("mute ben", [0]),
            ("mute --undo ben", [0.5]),
        ):
            laptop.run("hive", *words.split())
            shown = laptop.ask("hive", "show", lesson)
            assert [person["weight"] for person in shown["people"]] == [1, *weights]
            assert (recomputed(shown), advice()) == (shown["score"], "deny")

        assert laptop.ask("hive", "mute", lesson)["state"] == "muted"
        laptop.kill()
        laptop.up()
        assert (advice(), laptop.ask("hive", "status")["people"][1]["trust"]) == ("none", "high")
        for words in ("trust ben normal", "mute ben", f"show {lesson}", "advise Bash ls --project shop"):
            assert laptop.fault("hive", *words.split(), code=5, CLAUDECODE="1")["reason"] == "agent_caller"
        for words in ("trust ben", "trust nobody high", "mute nobody", f"trust {ben.peer(laptop)['owner']} none"):
            laptop.fault("hive", *words.split(), code=2)
