"""Scenes of the README and the tutorials."""

from __future__ import annotations

import sys

from node.hooks.undo.loss import Loss
from node.hooks.undo.save import set_aside
from tests.manual.operating_scenes import older_mini
from tests.manual.reader import CTRL_C, DETACH, ENTER, Reader
from tests.manual.scenes import (
    AGENTS,
    TYPE_BACK,
    alone,
    break_login,
    export,
    fleet,
    found,
    live_session,
    past_session,
    paste,
    scene,
    vpn,
)
from tests.process.nodes import until


@scene("README.md", "")
def demo(read: Reader) -> None:
    (read.machines["laptop"].shop / ".venv").symlink_to(sys.prefix)


@scene("README.md", "Watch and guard your agents")
def one_machine(read: Reader) -> None:
    pass


@scene("README.md", "Answer in a browser or on your phone")
def browser(read: Reader) -> None:
    vpn(alone(read))
    read.run("phone", keys=[("100.64.0.1", CTRL_C)], code=130)


@scene("README.md", "Keep it running")
def keep_running(read: Reader) -> None:
    older_mini(read)
    read.run("backup", keys=[("(?i)passphrase.*: $|again.*: $", "five random words are good" + ENTER)] * 2)


@scene("README.md", needs=AGENTS)
def tour(read: Reader) -> None:
    laptop, mini = fleet(read)
    mini.sh(f"hivemesh config set tasks.sandbox_read {sys.prefix},{sys.base_prefix}")
    laptop.sh("hivemesh init --yes")
    laptop.sh("echo work > draft.txt")
    set_aside(laptop.home.undo_dir, Loss([f"{laptop.shop}/draft.txt"]), what="rm draft.txt", by="claude 8be95b7b")
    laptop.sh("rm draft.txt")
    read.values["ID"] = found(r'"id":"(\w+)"', laptop.sh("hivemesh undo --json"))
    read.run("undo ID")
    laptop.sh("rm draft.txt")
    read.run("run mini")
    break_login(laptop, mini)
    mini.agents.models.scripts = {key: steps.partition("\n")[2] for key, steps in mini.agents.models.scripts.items()}
    read.values["ID"] = found(r"hivemesh diff (\w+)", read.run("delegate"))
    read.run("tui", keys=[("mini", DETACH)])
    read.run("attach", keys=[("Claude|trust", DETACH)])
    read.values["SESSION"] = live_session(laptop, name="web")
    read.run("open", keys=[("Claude", DETACH)])
    read.run("hive learn")
    read.values["ID"] = laptop.ask("hive.lessons")[0]["lesson"]


@scene("TWO-MACHINES.md", needs=AGENTS)
def two_machines(read: Reader) -> None:
    laptop, mini = read.machines["laptop"], read.machines["mini"]
    read.run("join", keys=paste(read.run("invite")))
    break_login(laptop, mini)
    read.run("run mini", code=1)
    read.to("fleet")
    (mini.shop / "Makefile").write_text("deploy:\n\ttouch deployed\n")
    mini.agents.models.scripts["deploy the shop"] = "DO make deploy"
    live_session(mini, "deploy the shop", "needs_you")
    read.run("hivemesh allow")
    until("the agent goes on", (mini.shop / "deployed").exists)
    read.run("root export", keys=TYPE_BACK)


@scene("TEAM.md", needs=("bwrap",))
def team(read: Reader) -> None:
    read.people["ana"] = "mini"
    read.run("join", keys=paste(read.run("invite")))
    past_session(read.machines["mini"])


@scene("OUTSIDER.md", needs=("curl",))
def outsider(read: Reader) -> None:
    printed = read.run("access grant")
    export(read, "tower", TOKEN=found(r"hmq_\S+", printed), PIN=found(r"sha256//\S+", printed))
    read.run("/v1/grant", code=22)
