"""The denials that a person accepted in releases up to 0.10.0 become rules, once."""

from __future__ import annotations

from dataclasses import replace

from hive.knowledge.by_hand import Statement
from node.base.config.settings import remove_from_setting
from node.base.operations.call import Call
from node.base.storage.checksummed import write_object
from tests.integration.node.learning.gate.test_gate import Desk
from tests.integration.node.learning.gate.test_gate import desk as desk

RULES = ['deny command="make ship" project=shop', 'deny command="make wipe" project=shop']


async def leave_old_answers(desk: Desk) -> None:
    """Accept lines and lessons as those releases did, which wrote no rule for them."""
    desk.curator.on_decided.clear()
    for verdict, command in (("deny", "make wipe"), ("approve", "make lint"), ("deny", "make muted")):
        last = await desk.curator.teach(Statement("", verdict, "Bash", command, "shop"))
    await replace(desk.lessons, replica=desk.node.directory).mute(Call("", {"target": last.lesson}))
    lines = [
        {"text": text, "lessons": [], "key": text, "accepted_ms": desk.gate.now_ms(), "repositories": []}
        for text in (RULES[0], 'allow command="make test"')
    ]
    write_object(f"{desk.rules.dir}/learned.json", {"lines": lines, "declined": {}, "modes": {}, "starter": None})
    desk.home.config_file.write_text("")


async def start(desk: Desk) -> list[str]:
    """Start a second later, and list the rules without their comments."""
    desk.node.mesh.wall_ms += 1_000
    desk.restart()
    await desk.accepted.write()
    return sorted(line.partition(" #")[0] for line in desk.live.current.rules)


async def test_only_the_denials_that_are_not_muted_become_rules(desk: Desk) -> None:
    await leave_old_answers(desk)
    assert await start(desk) == RULES
    verdicts = [desk.rules.verdict(f"make {target}") for target in ("ship", "wipe", "muted", "lint", "test")]
    assert verdicts == ["deny", "deny", "none", "none", "none"]


async def test_they_are_told_until_that_is_seen_and_a_removed_one_stays_away(desk: Desk) -> None:
    await leave_old_answers(desk)
    await start(desk)
    await start(desk)
    (notice,) = desk.inbox.waiting()
    assert all(text in str(notice) for text in ("are now rules", *RULES))

    await desk.accepted._dismiss("ok", "")
    (ship,) = (line for line in desk.live.current.rules if "make ship" in line)
    remove_from_setting(desk.home, "rules", ship)
    assert await start(desk) == RULES[1:]
    assert desk.inbox.waiting() == []
