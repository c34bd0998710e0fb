"""A rewound session of Codex, which 0.7.0 took for two."""

from __future__ import annotations

import time
from pathlib import Path

from tests.process.nodes import PROGRAM, open_network, until
from tests.process.prompts import verb
from tests.released.installation import V0_7_0, uncompiled
from tests.support.fakes.commands import PYTHONPATH
from tests.support.fakes.transcripts import Codex, fake_uuid, write


def test_its_rows_become_one_and_both_ids_find_it(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        old = uncompiled(V0_7_0).given_to(network.node("laptop"))
        first, segment = Codex("thread", at_ms=int(1000 * time.time()) - 600_000), fake_uuid("segment")
        for word in ("kept", "abandoned"):
            kept_bytes = len(first.text)
            first.start(f"say {word}")
            first.reply(word)
            first.usage(1_000, 100)
            first.ended()
        base = {"thread_id": first.session, "end_byte_offset": kept_bytes}
        second = Codex("thread", at_ms=first.at_ms, history_base=base)
        second.start("say instead")
        second.reply("instead")
        second.usage(1_000, 100, response_id="resp_instead")
        second.ended()
        path = first.write(old.user / ".codex")
        write(path.with_name(f"rollout-2026-11-30T10-05-00-{first.session}_{segment}.jsonl"), second.text, second.at_ms)

        def outputs() -> dict[str, int]:
            return {row["session"]: row["tokens"]["output"] for row in verb(old, "fleet", all=True)}

        old.up()
        until("0.7.0 lists two", lambda: outputs() == {first.session: 200, segment: 100})
        spent = until("all is spent", lambda: old.ask("spend", "--since", "2d")["total_usd"])
        old.end()
        old.program, old.environ["PYTHONPATH"] = PROGRAM, PYTHONPATH
        new = old.up()
        until("this version lists one", lambda: outputs() == {first.session: 300})
        assert new.ask("spend", "--since", "2d")["total_usd"] == spent
        for name in (first.session, segment, segment[:13]):
            turns = new.ask("session", "show", name, "--turns")
            parts = [part for turn in turns if turn["role"] != "user" for part in turn["parts"]]
            assert [(part["text"], "rewound" in part) for part in parts] == [
                ("kept", False),
                ("abandoned", True),
                ("instead", False),
            ]
            assert new.ask("show", name)["session"] == first.session
