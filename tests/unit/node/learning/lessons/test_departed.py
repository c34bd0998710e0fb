"""The lessons of a machine that has left stay saved, and out of use until a person keeps them."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from hive.knowledge.curator import Curator
from hive.unit import text_pattern
from node.base.operations.call import Call
from node.base.storage.state_file import typed_file
from node.inbox.feature import INBOX
from node.learning.feature import HIVE
from node.learning.lessons.departed import DepartedLessons, Saved
from tests.support.fakes.desks import Asked, Later, Services
from tests.support.fakes.lessons import by
from tests.support.fakes.records import FakeNode


@pytest.mark.parametrize("answer", ["keep", "decline", "forget"])
async def test_a_lesson_of_a_machine_that_left_is_kept_only_after_a_yes(
    curator: Curator, laptop: FakeNode, tmp_path: Path, answer: str
) -> None:
    gone, asked = replace(laptop.mesh.node("mini", "me").member(laptop), left=True, state="gone"), Asked()
    unit = by(
        "me",
        1,
        pattern=text_pattern("Prices are cents."),
        category="lesson",
        tool="Note",
        stance="note",
        text="Prices are cents.",
    ).unit
    typed_file(f"{tmp_path}/saved-lessons.json", {}, dict[bytes, Saved], "lessons").write(
        {unit.topic.key: Saved(unit, 1, {gone.node: "mini"})}
    )
    replica = SimpleNamespace(
        me=laptop.directory.me, member=lambda _: gone, members_now=SimpleNamespace(current=lambda node: node)
    )
    services = {HIVE: curator, INBOX: SimpleNamespace(questions=asked)}
    departed = DepartedLessons(
        Services(services, replica=replica, live=None, home=SimpleNamespace(gate_dir=str(tmp_path))), Later()
    )
    await departed.save()
    await departed._ask()
    [proposal] = asked.open.values()
    assert not proposal.published
    assert (await departed.keep(Call("", {"contents": ["00"]})))["imported"] == 0
    if answer == "forget":
        for erase in curator.on_forget:
            await erase(frozenset({unit.topic.key}))
    await proposal.settle(answer != "decline")
    assert [one.text for one in curator.own_units()] == ["Prices are cents."] * (answer == "keep")
