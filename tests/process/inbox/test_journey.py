"""A permission prompt is answered on another machine."""

from __future__ import annotations

from tests.process.inbox.test_inbox import ALLOWED, nodes, refusal, rows, session
from tests.process.nodes import Node
from tests.process.prompts import Session, reply

__all__ = ["nodes", "session"]  # fixtures


def test_a_prompt_is_answered_once_through_a_third_machine(nodes: list[Node], session: Session) -> None:
    laptop, _, tower = nodes
    hook = session.prompt(command="make deploy")
    item = session.item(tower)
    short, listed = item["id"][:12], tower.run("inbox")
    assert listed.out.splitlines()[2:4] == [
        f"    claude wants to use Bash in shop ({session.cwd})",
        "    $ make deploy",
    ]
    assert f"allow {short}, or" in listed.out
    assert " of 3 machines have hooks" in listed.err
    assert hook.poll() is None
    tower.run("allow", short)
    assert reply(hook) == ALLOWED
    assert "too late: already allowed on tower" in tower.run("deny", short, code=5).err
    assert refusal(laptop, item, "allow").reason == "answered"
    asked, answered = rows(laptop, item)
    assert (asked["event"], asked["command"], asked["project"]) == ("inbox.asked", "make deploy", "shop")
    assert (answered["event"], answered["answer"], answered["from"]) == ("inbox.answered", "allow", "tower")
    assert answered["by"] == laptop.peer(tower)["owner"]
