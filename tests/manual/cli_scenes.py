"""Scenes of docs/CLI.md. Its examples each stand alone, so some are run out of turn."""

from __future__ import annotations

import json
import shutil

from tests.manual.reader import CTRL_C, DETACH, ENTER, Reader
from tests.manual.scenes import (
    AGENTS,
    FIX,
    TYPE_BACK,
    alone,
    fleet,
    found,
    live_session,
    past_session,
    root_words,
    scene,
    transcript,
)
from tests.process.nodes import until
from tests.process.ssh_host import SshHost


@scene("CLI.md", "Start a node", needs=("bwrap",))
def start_a_node(read: Reader) -> None:
    read.only("up -d")
    read.machines["mini"].join(read.machines["laptop"])
    read.only("hivemesh status")
    read.only("init")
    read.only("init --yes", on="mini")


@scene("CLI.md", "Machines", needs=("sshd", "ssh"))
def machines(read: Reader) -> None:
    laptop, mini, tower = alone(read), read.machines["mini"], read.machines["tower"]
    read.only("hivemesh invite")
    read.values["TA-X2A24-C"] = found(r"[A-Z0-9]+(?:-[A-Z0-9]+)+", laptop.sh("hivemesh invite --code"))
    read.only("join", on="mini")
    mini.wait_linked(laptop)
    read.only("leave", on="mini")

    paired, here, there = read.begin("pair"), read.shell("laptop"), read.shell("mini")
    there.begin("hivemesh pair")
    for one in (here, there):
        one.wait("which machine")
        one.type(ENTER)
    for one, other in ((here, there), (there, here)):
        one.wait("type here")
        one.type(other.wait(r"type on \w+:\s+(\d+ \d+)")[1] + ENTER)
    paired()
    assert there.finish() == 0
    mini.wait_linked(laptop)
    for part in ("peers", "discover", "connect"):
        read.only(part)

    tower.join(laptop)
    for part in ("mesh show", "mesh identity", "renew", "expel tower --yes"):
        read.only(part)
    rotated = read.begin("rotate-key", on="mini")
    there.wait("waiting for the approval")
    until("the request has arrived", lambda: "mesh approve" in laptop.sh("hivemesh status 2>&1"))
    read.only("approve")
    rotated()
    mini.wait_linked(laptop)
    read.only("promote")
    words = root_words(read.only("root export", keys=TYPE_BACK))
    read.only("root sign", keys=[("24 words", " ".join(words) + ENTER)])
    read.only("root apply")

    host = SshHost(laptop, laptop.user.parent / "ssh")
    host.server.append("PermitRootLogin yes")
    host.write()
    # The page's user has no account here; of two names, ssh takes the first.
    host.client_program(f'exec {shutil.which("ssh")} -F {host.folder}/config -l root "$@"')
    (laptop.programs / "ssh").symlink_to(host.folder / "client/ssh")
    host.program("systemctl", "#!/bin/sh\nexit 1\n")


@scene("CLI.md", "Tasks", "Results", needs=AGENTS)
def tasks(read: Reader) -> None:
    laptop, mini = fleet(read)
    mini.agents.models.scripts[FIX] = (
        "DO python3 -m unittest\nSAY The login test compared local time with UTC. It passes now."
    )
    mini.agents.models.scripts["now the same for the logout test"] = (
        "SAY The logout test had the same error. It passes now."
    )
    read.only("run mini")
    read.values["uxos"] = laptop.ask("tasks")[0]["task"]
    laptop.sh("hivemesh run mini -- sed -i 's/cents/euro cents/' README.md")
    read.only("delegate")
    read.only("hivemesh tasks")
    read.only("say mjmx")

    laptop.sh("hivemesh init --yes")
    (laptop.shop / "Makefile").write_text("deploy:\n\ttrue\n")
    laptop.agents.models.scripts["deploy the shop"] = "DO make deploy"
    read.values["8be95b7b"] = live_session(laptop, "deploy the shop", "needs_you")
    read.only("say 8be95b7b")
    read.only("say list")
    read.values["MESSAGE"] = json.loads(laptop.sh("hivemesh say list --json"))[0]["message"]
    with laptop.network():
        own = laptop.agents.terminal("claude", laptop.shop)
        own.prompt("SAY hello")
        own.wait_said("hello")
    read.values["3f1c"] = until(
        "it is idle", lambda: [row for row in laptop.ask("fleet") if row["status"] == "your_turn"]
    )[0]["session"]
    read.values["ofkl"] = laptop.sh("hivemesh run mini --detach -- sleep 600")
    read.values["o74o"] = laptop.sh("hivemesh run mini --detach -- false")
    laptop.sh(f"hivemesh wait {read.values['o74o']} || true")
    read.run("retry")
    until("the retry has ended", lambda: all(task["ended_at"] for task in laptop.ask("tasks")))
    mini.ask("config.set", key="runs", value="ask")
    laptop.sh("hivemesh run mini --detach -- python3 -m unittest")
    read.run("inbox", on="mini")
    read.run("answer", on="mini")


@scene("CLI.md", "Sessions")
def sessions(read: Reader) -> None:
    laptop = alone(read)
    session = transcript(laptop, "Fix VAT rounding in invoices")
    session.reply()
    session.prompt("Do not force-push here. Commit and stop.")
    read.values["3f1c"] = past_session(laptop, session)
    read.run("fleet", example=True)
    read.run("session show")
    event = {
        "session_id": session.session,
        "cwd": session.cwd,
        "tool_name": "Bash",
        "tool_input": {"command": "git push --force"},
    }
    (laptop.shop / "event.json").write_text(json.dumps(event))
    assert '"ask"' in read.run("hook")
    read.run("--follow", keys=[('"event"', CTRL_C)], code=130)


@scene("CLI.md", "Terminals", needs=AGENTS)
def terminals(read: Reader) -> None:
    laptop, _ = fleet(read)
    (laptop.shop / "screenshot.png").write_bytes(b"\x89PNG\r\n")
    laptop.sh(
        "hivemesh init --yes; hivemesh new mini --name shell; hivemesh new --worktree fix/login; "
        "echo >> ~/.local/share/hivemesh-worktrees/*/*/README.md"
    )
    read.run("rename")
    read.only("attach", keys=[("Claude|trust", DETACH)])
    read.only("type")
    read.only("screen")
    read.only("open mini", keys=[("Claude|trust", DETACH)])
    read.only("--port", keys=[("Ctrl-C", CTRL_C)], code=130)
    read.only("put")
    read.only("type")
    read.only("worktrees", example=True)
    read.run("rm api")
    live_session(laptop)


@scene("CLI.md", "Spending and holds")
def spending(read: Reader) -> None:
    laptop, _ = fleet(read)
    past_session(laptop)
    read.run("hold on", example=True)


@scene("CLI.md", "Rules and notices", needs=AGENTS)
def rules(read: Reader) -> None:
    (alone(read).shop / "lines.txt").write_text('ask path="migrations/**"\ndeny command="make deploy"\n')


@scene("CLI.md", "Hive")
def hive(read: Reader) -> None:
    laptop = alone(read)
    laptop.sh("git config hivemesh.project shop-api")
    session = transcript(laptop, "Run the tests")
    for _ in range(4):
        session.approved(session.call("Bash", {"command": "pytest -q"}))
    past_session(laptop, session)


@scene("CLI.md", "Outsiders")
def outsiders(read: Reader) -> None:
    alone(read)
    read.only("query index")
    read.run("query serve", keys=[("page: .*\n", CTRL_C)])


@scene("CLI.md")
def settings_and_errors(read: Reader) -> None:
    laptop = alone(read)
    read.to("--json status")
    laptop.sh("hivemesh down")
    read.run("--json status", code=3)


@scene("CLI.md", "Claims")
def claims(read: Reader) -> None:
    alone(read)
