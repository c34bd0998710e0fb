"""Rules, limits and holds for a project also bind a clone of its repository that has another name."""

from __future__ import annotations

from pathlib import Path

from node.base.projects.clones import read_clones
from tests.features.fleet import open_fleet
from tests.features.sessions.test_projects import clone, make
from tests.process.coordination import Session, operate
from tests.process.nodes import Node, until


def verdict(session: Session, command: str) -> str | None:
    reply = session.hook("PreToolUse", tool_name="Bash", tool_input={"command": command})
    return reply.get("hookSpecificOutput", {}).get("permissionDecision")


def health(node: Node, session: Session) -> set[str]:
    return {word for row in operate(node, "fleet") if row["session"] == session.id for word in row["health"]}


def test_restrictions_follow_the_repository_and_permissions_do_not_follow_them(tmp_path: Path):
    with open_fleet(tmp_path, 2) as fleet:
        laptop, mini = fleet.nodes
        shop = make(laptop, "shop")
        renamed, other = clone(mini, shop, "shop-main"), make(mini, "blog")
        line = 'deny project=shop command="touch *"'
        assert "no repository named shop" in laptop.run("rule", "add", "--everywhere", line, cwd=tmp_path).err
        assert "no repository" not in laptop.run("rule", "add", "--everywhere", line, cwd=shop).err
        mini.run("rule", "add", 'allow project=shop command="mkdir x"')
        bound, free = fleet.session(mini, renamed), fleet.session(mini, other)
        until("the clone is bound", lambda: verdict(bound, "touch x") == "deny")
        assert (verdict(free, "touch x"), verdict(bound, "mkdir x")) == (None, None)

        laptop.run("rule", "add", "--everywhere", "limit tokens=50000 per=project project=shop then=pause")
        assert verdict(bound, "ls") is None
        for session in (bound, free):
            session.transcript.reply(usage={"input_tokens": 60_000, "output_tokens": 1})
            session.save()
        assert (verdict(bound, "ls"), verdict(free, "ls")) == ("deny", None)
        until("the list says why", lambda: {"paused", "at_limit"} <= health(laptop, bound))
        assert "paused" not in health(mini, free)

        operate(laptop, "hold.on", project="shop")
        task = mini.ask("run", "--detach", "laptop", "--", "true", cwd=renamed)["task"]
        until("it waits", lambda: "on hold" in mini.run("task", "show", task).out)
        mini.run("task", "cancel", task)

        # Only the hold, and only the line, tell mini which repository they mean.
        held, watched = make(laptop, "held"), make(laptop, "watched")
        laptop.run("fleet", "hold", "--project", "held", cwd=held)
        until("mini knows it", lambda: read_clones(f"{mini.home}/gate").repositories("held"))
        task = mini.ask("run", "--detach", "laptop", "--", "true", cwd=clone(mini, held, "held-main"))["task"]
        until("it waits too", lambda: "on hold" in mini.run("task", "show", task).out)
        mini.run("task", "cancel", task)
        laptop.run("rule", "add", "--everywhere", "when status=working project=watched then=pause", cwd=watched)
        (busy := fleet.session(mini, clone(mini, watched, "watched-main"))).prompt("work")
        until("the clone is paused", lambda: "paused" in health(mini, busy))

        mini.end()
        assert verdict(bound, "touch x") == "deny"
