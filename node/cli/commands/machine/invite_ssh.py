"""``invite --ssh``: installs this version on another machine, starts its node and joins it to this mesh.

Every step looks first at what the machine already has, so the command can be repeated. The invite never leaves this
process except to the stdin of ``hivemesh pipe`` there, and it is revoked if the machine did not join.
"""

from __future__ import annotations

import argparse
import json
import re
import signal
from base64 import b64decode
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from shlex import quote
from typing import Any

from mesh.base.errors import MeshError, OurFault, Refused, Unreachable, Usage
from mesh.overlay.dial_policy import dialable
from node import VERSION
from node.base import replies
from node.base.operations.caller import agents_behind_me
from node.base.peers.rights import inherited_text
from node.base.system.launchd import INSTALL_DAEMON
from node.base.system.program import PACKAGES
from node.base.system.ssh import ADD_LOGIN_PATH, OnReply, Output, SshConnection, open_ssh
from node.base.system.wheel import Wheel, build_wheel
from node.cli.client import ANSWER_S, Conversation, NodeError, answered
from node.cli.commands.init.command import HOOK_EFFECTS
from node.cli.commands.init.first_start import offer_setup
from node.cli.commands.machine.connect import add_ssh_route
from node.cli.commands.machine.key_promote import offer_promotion
from node.cli.commands.machine.offered_rights import (
    CHOICES,
    answer_for,
    answerable_hosts,
    change_here,
    choose,
    consent,
    grant,
    offered_rights,
    overridden_settings,
    store_answers,
)
from node.cli.commands.machine.remove_leave import offer_removal
from node.cli.commands.machine.server_address import resolve, to_advertise
from node.cli.commands.self.service import LINGER, judge, start_node
from node.cli.console import Console, counted, shown
from node.cli.names.labels import labelled
from node.cli.node_version import version_numbers
from node.cli.shared.right_questions import ask_speakers, inherited_by, trusted_machines
from node.cli.table import machine
from node.machines.diagnosis import is_private

INVITE_TTL = "1h"
"""How long the invite is valid, if this process is killed and cannot revoke it; the installation must end before."""
SCRIPT = Path(__file__).with_name("remote_setup.sh")
INSTALL_SCRIPT = PACKAGES / "node" / "install.sh"
_NO_DOWNLOAD = re.compile(
    r"No matching distribution|NewConnectionError|name resolution|Network is unreachable|timed out|dns error|error "
    r"sending request"
)
_ENDED = ("expelled", "expired")


def invite_by_ssh(arguments: argparse.Namespace, invite: Mapping[str, object], console: Console) -> int:
    """Add a machine over ssh, and print its name.

    Args:
        arguments: Those of ``invite``.
        invite: Arguments for the node's operation ``invite``.
        console: The console.
    """
    others = {
        "--uses": arguments.uses != 1,
        "--expires": arguments.ttl is not None,
        "--code": arguments.code,
        "--words": arguments.words,
        "--qr": arguments.qr,
        "--no-addresses": arguments.no_addresses,
        "--approve": arguments.approve,
    }
    for option, given in others.items():
        if given:
            raise Usage(
                f"{option} cannot be combined with --ssh, which creates and uses the invite itself",
                hint="hivemesh invite --ssh USER@HOST",
            )
    is_own_member = "for" not in invite and "member" in " ".join(arguments.role or ["member"])
    is_guided = console.asks_person() and is_own_member and not (arguments.ephemeral or agents_behind_me())
    with open_ssh(arguments.ssh, batch=not console.may_ask()) as connection:
        if is_guided:
            offer_setup(console)
            start_node(console)
        with _open_invite(invite, console) as link:
            remote = RemoteMachine(connection, console)
            if arguments.ssh_home is not None:
                remote.choose_home(arguments.ssh_home)
            added = remote.add(link, mine="for" not in invite, is_guided=is_guided)
    if console.as_json:
        console.json(added)
    return 0


@contextmanager
def _open_invite(args: Mapping[str, object], console: Console) -> Iterator[Mapping[str, Any]]:
    """Create an invite, and revoke it at the end if no machine joined with it, also after Ctrl-C or a
    closed terminal.
    """
    ends = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    for number in ends:
        if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
            signal.signal(number, signal.default_int_handler)
    found: Any = console.call("invite", {**args, "uses": 1, "ttl": INVITE_TTL}, on_event=console.show_event)
    try:
        yield found
    except KeyboardInterrupt:
        console.note("\nstopped; the same command continues where this one ended")
        raise
    finally:
        for number in ends:
            signal.signal(number, signal.SIG_IGN)
        _revoke_unused(str(found["id"]), console)


def _revoke_unused(invite: str, console: Console) -> None:
    try:
        state: Any = console.call("invite.state", {"id": invite})
        if state["uses_left"]:
            console.call("invite.revoke", {"id": invite})
    except MeshError as error:
        console.warn(
            f"warning: the invite was not revoked: {shown(error.message)}; to revoke it: "
            f"hivemesh invite revoke {shown(invite)}"
        )


def choose_installation(found: Mapping[str, str], wheel: Wheel) -> str:
    """Decide how this version gets to a machine.

    Args:
        found: Replies of the script's ``survey``.
        wheel: This version.

    Returns:
        ``install`` into the command's own environment, ``update`` the environment that another tool made, or empty if
        the machine has this version or a newer one.
    """
    there, here = version_numbers(found.get("version", "")), version_numbers(VERSION)
    if not there:
        return "install"
    if there > here or (there == here and found.get("build", wheel.build) == wheel.build):
        return ""
    return "install" if "build" in found else "update"


class RemoteMachine:
    """The machine that is added.

    Args:
        connection: The ssh connection to it.
        console: The console.
    """

    def __init__(self, connection: SshConnection, console: Console) -> None:
        self._connection = connection
        self._console = console
        self._script = f"add_login_path() {{ {ADD_LOGIN_PATH}; }}\n{SCRIPT.read_text()}"
        self._host = connection.destination
        self._command = ""
        """Path of ``hivemesh`` there; empty if it is not installed."""
        self._home = ""
        self._answered: dict[str, str] | None = None
        """By id, whether the person's other machines get the right ``sessions`` there; None if each is asked about."""
        self._answered_for: set[str] = set()
        """Ids of the other machines that were told what the new one may do on them."""

    def choose_home(self, folder: str) -> None:
        """Make a folder the home of HiveMesh on that machine, also for later commands."""
        output = self._run("choose_home", folder)
        if "chosen" not in output.replies:
            cause = "".join([*output.lines][-1:]).rpartition(": ")[2] or "no answer"
            raise OurFault(f"{self._host} cannot use {folder}: {cause}", hint="name a folder that you can write there")

    def add(self, invite: Mapping[str, Any], *, mine: bool, is_guided: bool = False) -> dict[str, object]:
        """Install, start and join, as far as it is missing.

        Args:
            invite: Result of the operation ``invite``.
            mine: The machine belongs to this user.
            is_guided: Also offer the hooks there, and the rights in both directions.

        Returns:
            The machine and what was done, as in JSON.
        """
        console = self._console
        found, status = self._survey()
        how = self._install(found)
        if how:
            status = self._read_status(self._run("call", self._command, "status"))
        started = status is None
        if status is None:
            console.note("starting its node")
            self._call("up", "-d")
            status = self._call("status")
        added = self._check_mesh(status)
        joined = added is None
        if added is None:
            console.note("joining the mesh")
            added, is_linked = self._join(invite)
        else:
            is_linked = added["link"] == "direct"
        is_relay = added["roles"] == ["relay"]
        self._print_member(added, "joined" if joined else "is already in this mesh")
        name, is_lasting = shown(added["name"]), invite["ephemeral_s"] is None
        gave_terminals = False
        if is_relay and invite["roles"] == ["relay"] and is_lasting:
            self._start_at_boot(name)
        elif joined and is_guided:
            gave_terminals = self._offer_rights(added, has_sandbox=status["sandbox"] != "none")
            self._offer_setup(name)
        elif joined and not is_relay:
            if mine and status["runs"] == "ask":
                self._offer_tasks(name, status["sandbox"])
            if is_lasting:
                self._offer_service()
        if is_relay or not is_linked:
            self._reach(added, is_relay=is_relay, must=joined and not is_linked)
        if joined and is_guided:
            self._introduce(added, invite["id"])
            offer_promotion(console, added["node"], gave_terminals=gave_terminals)
        fields = {name: added[name] for name in ("node", "name", "owner", "roles")}
        return {
            "ssh": self._host,
            **fields,
            "version": status["node"]["version"],
            "installed": bool(how),
            "started": started,
            "joined": joined,
        }

    def update(self) -> bool:
        """Install this version in place of an older one, for ``machine update --ssh``; returns False if there is
        nothing to do.
        """
        found, _ = self._survey()
        if not self._command:
            raise Usage(
                f"{self._host} has no hivemesh", hint=f"to add that machine: hivemesh invite --ssh {quote(self._host)}"
            )
        return bool(self._install(found))

    def _print_member(self, added: Mapping[str, Any], how: str) -> None:
        if not self._console.as_json:
            roles = shown(", ".join(added["roles"]))
            (added,) = labelled(self._console, [added])
            self._console.text(f"{shown(machine(added))} {how}, a machine of {shown(added['owner'])}: {roles}")

    def _survey(self) -> tuple[Mapping[str, str], Mapping[str, Any] | None]:
        """Connect, and look at what the machine has.

        Returns:
            The replies of the script, and the ``status`` of a running node.
        """
        self._console.note(f"connecting to {shown(self._host)}")
        output = self._run("survey")
        found = output.replies
        if "system" not in found:
            raise OurFault(
                f"{self._host} does not run shell commands over ssh", hint=f"check it: ssh {quote(self._host)} uname"
            )
        self._command, self._home = found.get("command", ""), found.get("home", "")
        python = f"Python {found['python']}" if found.get("python") else "no Python"
        self._console.note(
            f"it has {shown(found['system'])}, {shown(python)}, {shown(found.get('version') or 'no hivemesh')}"
        )
        status = self._read_status(output) if self._command else None
        if status is not None:
            self._check_mesh(status)
        return found, status

    def _run(self, *words: str, stdin: bytes = b"", on_reply: OnReply = lambda name, value: None) -> Output:
        return self._connection.run(self._script, words, stdin, on_reply)

    def _call(self, *words: str) -> Any:
        """Run a ``hivemesh`` command there, and return its JSON result.

        Raises:
            NodeError: The command failed.
        """
        return self._judge(self._run("call", self._command, *words))

    def _read_status(self, output: Output) -> Mapping[str, Any] | None:
        """Return the result of ``status``; None if no node runs there."""
        try:
            status: Mapping[str, Any] = self._judge(output)
        except NodeError as error:
            if error.kind == "not_running":
                return None
            raise
        return status

    def _judge(self, output: Output) -> Any:
        """Return the result of a ``hivemesh`` command, or raise its error."""
        code, result = output.replies.get("code"), _read(output.replies.get("result", ""))
        if code == "0":
            return result
        error = result.get("error") or {"message": "hivemesh failed there without a message", "kind": "failed"}
        hint = self._console.advice(error.get("hint", ""), self._there())
        if error.get("reason") == "network_disk":
            hint = f"name a folder on a local disk there: hivemesh invite --ssh {quote(self._host)} --ssh-home DIR"
        message = f"{self._host}: {error['message']}"
        raise answered(error | {"message": message, "hint": hint, "exit": int(code or 1)})

    def _there(self, *words: str) -> str:
        """Return the command line that runs a ``hivemesh`` command there, to be typed here."""
        return " ".join(["ssh -t", quote(self._host), quote(self._command.replace(self._home, "~", 1)), *words])

    def _install(self, found: Mapping[str, str]) -> str:
        """Install this version if the machine has none or an older one; a running node is restarted.

        Returns:
            As :func:`choose_installation`.

        Raises:
            OurFault: The installation failed; an older one is unchanged.
        """
        wheel = build_wheel()
        how = choose_installation(found, wheel)
        if not how:
            if version_numbers(found["version"]) > version_numbers(VERSION):
                self._console.note(f"it keeps its version, which is newer than {VERSION}")
            return how
        if how == "install" and "installer" not in found:
            self._bring_uv(found)
            found = {**found, "installer": "uv"}
        size = str(len(wheel.content))
        words = (
            [found["installer"], wheel.name, size, wheel.build]
            if how == "install"
            else [self._command, wheel.name, size]
        )
        other = "another build of " if version_numbers(found.get("version", "")) == version_numbers(VERSION) else ""
        self._console.note(f"copying {other}hivemesh {VERSION} ({len(wheel.content) / 1e6:.1f} MB)")

        def on_reply(name: str, value: str) -> None:
            if name == "copied":
                self._console.note("installing it and what it needs; this can take some minutes")

        output = self._run(how, *words, stdin=wheel.content, on_reply=on_reply)
        if "installed" not in output.replies:
            raise self._not_installed(output.lines)
        self._command = output.replies.get("command", self._command)
        self._judge(output)
        if "path" in output.replies:
            self._advise(
                "terminals there do not find hivemesh yet; to add it to PATH, there", shown(output.replies["path"])
            )
        return how

    def _bring_uv(self, found: Mapping[str, str]) -> None:
        """Install uv on a machine whose Python cannot install this version, if the user agrees.

        Raises:
            Refused: The answer is no, or nobody can be asked.
            OurFault: The download failed, or has the wrong sum.
        """
        if found.get("lacks") == "venv":
            problem = f"{self._host} lacks Python's venv module"
            by_hand = f"ssh -t {quote(self._host)} sudo apt install python3-venv"
        else:
            there = f"has Python {found['python']}" if found.get("python") else "has no Python"
            problem = f"{self._host} {there}; hivemesh needs 3.11 or newer"
            by_hand = "install a newer Python there, or uv, which brings one"
        question = f"{shown(problem)}. Download uv and, if needed, Python from github.com into ~/.local there?"
        if not self._console.ask(question, default=True):
            raise Refused(problem, reason="declined", hint=by_hand)
        output = self._run("bring_uv", stdin=INSTALL_SCRIPT.read_bytes())
        if "installer" not in output.replies:
            self._quote(output.lines)
            raise OurFault(f"uv could not be installed on {self._host}", hint=by_hand)
        self._console.note("installed uv")

    def _quote(self, lines: Sequence[str]) -> None:
        for line in [*lines][-5:]:
            self._console.note(f"  {shown(line)}", quotes=True)

    def _not_installed(self, lines: Sequence[str]) -> MeshError:
        text = "\n".join(lines)
        self._quote(lines)
        if "No space left" in text:
            return OurFault(
                f"the disk of {self._host} is full; nothing was installed", hint=f"ssh {quote(self._host)} df -h"
            )
        if _NO_DOWNLOAD.search(text):
            return OurFault(
                f"{self._host} cannot download the packages that hivemesh needs",
                hint="check its network, and the package index in its settings for pip or uv",
            )
        return OurFault(
            f"hivemesh could not be installed on {self._host}; nothing was changed there",
            hint="the lines above are from the installer",
        )

    def _check_mesh(self, status: Mapping[str, Any]) -> Mapping[str, Any] | None:
        """Check that the machine may join.

        Args:
            status: Result of ``status`` there.

        Returns:
            Its entry in ``peers`` if it is already a member.

        Raises:
            Refused: It is this machine, or in a mesh with other machines.
        """
        own = self._console.call(replies.STATUS)
        if status["node"]["id"] == own["node"]["id"]:
            raise Refused(f"{self._host} is this machine", reason="member", hint="name another machine")
        if status["mesh"]["id"] == own["mesh"]["id"]:
            peers = self._console.call(replies.PEERS)
            return next(
                (row for row in peers if row["node"] == status["node"]["id"] and row["state"] not in _ENDED), None
            )
        others = status["mesh"]["members"] - 1
        if others:
            raise Refused(
                f"{self._host} is in another mesh, with {counted(others, 'other machine')}",
                reason="in_a_mesh",
                hint=f"to leave that mesh: {self._there('machine', 'leave')}",
            )
        return None

    def _join(self, invite: Mapping[str, Any]) -> tuple[Mapping[str, Any], bool]:
        """Join the machine; if it does not reach this one, carry the messages between the two nodes.

        Returns:
            The result of ``join``, and whether it has reached this machine by itself.
        """
        home = self._console.home
        own = self._console.call(replies.STATUS)
        request = json.dumps({"invite": invite["link"], "addresses": own["advertise"]}).encode() + b"\n"
        issuer: Conversation | None = None
        with ExitStack() as stack:

            def answer(name: str, value: str) -> bytes | None:
                nonlocal issuer
                if name != "message":
                    return None
                issuer = issuer or stack.enter_context(
                    Conversation(home, "invite.admit", {}, ANSWER_S, sends_later=True)
                )
                try:
                    issuer.send(b64decode(value))
                    return f"{next(issuer.events())[0]['base64']}\n".encode()
                except (ValueError, StopIteration):
                    raise OurFault(f"{self._host} sent something that is no part of a join") from None

            output = self._connection.run(self._script, ["join_fleet", self._command], request, answer, answers=True)
        try:
            return self._judge(output), issuer is None
        except NodeError as error:
            if error.reason == "in_a_mesh":
                error.hint = f"to leave it: {self._there('machine', 'leave')}"
            raise

    def _reach(self, added: Mapping[str, Any], *, is_relay: bool, must: bool) -> None:
        """Connect to the machine at its port, or else through ssh; unless it ``must`` work, a failure is a warning."""
        console, name = self._console, shown(added["name"])
        status = self._call("status")
        port = int(status["listen"][0].rpartition(":")[2])
        console.note(f"trying its port {port}")
        if address := self._connect_directly(added["node"], status["advertise"], port):
            console.note(f"connected to {name} at {shown(address)}")
            if is_relay and is_private(address) and all(map(is_private, status["advertise"])):
                console.warn(f"warning: {name} has only private addresses, so it relays only within that network")
            return
        if is_relay:
            console.warn(
                f"warning: {name} does not answer on TCP port {port}, so your other machines cannot use it as a relay. "
                "Open that port in its firewall and at its provider, then repeat this command"
            )
        try:
            route = add_ssh_route(console, added["node"], self._host)
        except MeshError as error:
            problem = f"{name} is in the fleet, but has no direct link: {error.message}"
            hint = "; ".join(filter(None, (error.hint, "then repeat this command")))
            if must:
                raise Unreachable(problem, hint=hint) from None
            console.warn(f"warning: {shown(problem)}; {shown(hint)}")
        else:
            console.note(f"connected to {name} through {shown(route['address'])}; this machine logs in by itself")

    def _connect_directly(self, node: str, announced: Sequence[str], port: int) -> str | None:
        """Connect to the machine's port, and have it announce the public address; returns the one that has answered."""
        host = self._connection.host_name()
        own = self._console.call(replies.STATUS)
        is_local = all(address.startswith(("127.", "[::1]")) for address in own["listen"])
        by_ssh = resolve(host, port)
        addresses = [one for one in dict.fromkeys((*by_ssh, *announced)) if dialable(one, loopback=is_local)]
        connect = partial(self._console.call, "machine.connect.any", {"node": node, "addresses": addresses})
        try:
            reached = str(connect())
        except NodeError:
            return None
        wanted = to_advertise(reached, host, by_ssh, announced)
        if wanted and not self._call("config", "get", "advertise")["value"]:
            self._console.note(f"it does not see its public address; setting advertise to {shown(wanted[0])}")
            self._call("config", "set", "advertise", ",".join(wanted))
            self._judge(self._run("restart", self._command))
            connect()
        return reached

    def _start_at_boot(self, name: str) -> None:
        """Install the service of a relay, at which nobody logs in."""
        try:
            facts = self._call("self", "service", "install", "--yes")
        except NodeError as error:
            problem = error.message.removeprefix(f"{self._host}: ")
            fix = f"add the line `@reboot {self._command} up -d` with `crontab -e`"
        else:
            if facts["enabled"] and facts["linger"]:
                self._console.note("it starts at every boot")
                return
            _, _, problem, fix, _ = judge(facts)
            if facts["enabled"]:
                problem = "its service runs only while you are logged in"
                fix = f"sudo {LINGER} $USER" if facts["manager"] == "systemd" else INSTALL_DAEMON
        self._console.warn(f"warning: {name} does not start at boot: {shown(problem)}; to fix it, there: {shown(fix)}")

    def _introduce(self, added: Mapping[str, Any], invite: str) -> None:
        """Have the other machines ask about the new one, and ask what they may do on it."""
        console = self._console
        name = shown(added["name"])
        for note in offer_removal(console, console.call("invite.state", {"id": invite})):
            console.note(note)
        gaps = self._try("pipe", "--introduce") or {}
        # The new machine says which ones are undecided, but not what they are called.
        peers = console.call(replies.PEERS, {"members": True})
        undecided = [peer for peer in labelled(console, peers) if peer["node"] in gaps.get("undecided", ())]
        labels = {peer["node"]: shown(machine(peer)) for peer in undecided}
        if self._answered is None:
            words = ask_speakers(console, labels, name)
        else:
            words = {node: word for node, word in self._answered.items() if node in labels}
        for node, word in words.items():
            refusal = ("--must-ask", "yes") if self._answered and word == "no" else ()
            self._try("machine", "trust", node, "--sessions", word, *refusal)
        if {peer["node"] for peer in undecided} - self._answered_for:
            console.note(f"your other machines ask what {name} may do on them: hivemesh inbox")

    def _offer_rights(self, added: Mapping[str, Any], *, has_sandbox: bool) -> bool:
        """Ask once what the two machines may do on each other, and set that; returns whether both got terminals."""
        console = self._console
        own = console.call(replies.STATUS)
        here, there = shown(own["node"]["name"]), shown(added["name"])
        rights_there = offered_rights(has_sandbox=has_sandbox)
        rights_here = offered_rights(has_sandbox=own["sandbox"] != "none")
        hosts = answerable_hosts(console, there)
        guests = self._other_members(added)
        on_new = consent([here, *guests.values()], f"your account on {there}")
        console.warn(f"\nA yes gives {on_new}.")
        console.warn(f"It also gives {consent([there], hosts=list(hosts.values()))}.")
        inherited = inherited_by(console, added["node"])
        if inherited:
            console.warn(inherited_text(inherited, here))
        answer = console.ask_word(f"Allow this in both directions? {CHOICES}", "choose")
        if answer != "choose":
            self._answered = dict.fromkeys(guests, answer)
        if answer == "choose":
            rights_there = choose(console, rights_there, here, there)
            rights_here = choose(console, rights_here, there, here, inherited)
        elif answer == "no":
            rights_there = rights_here = []
            self._try("machine", "trust", own["node"]["id"], "--must-ask", "yes")
        store_answers(console, rights_here, added["node"], inherited)
        is_reduced = len(rights_there) < len(offered_rights(has_sandbox=has_sandbox))
        if is_reduced and (trust := self._try("machine", "trust")):
            for key, value in overridden_settings(trust["settings"], rights_there).items():
                self._try("config", "set", key, value)
        grant(console, rights_there, own["node"]["id"], partial(self._call, "config"))
        grant(console, [right for right in rights_here if not right.is_by_name], added["node"], change_here(console))
        if answer != "no":  # After Enter the others ask for themselves.
            answer_for(console, {"machine": added["node"]}, there, hosts, answer)
            self._answered_for = set(hosts)
        console.note("to see or change the rights, on each machine: hivemesh machine trust")
        return sum(right.option == "terminals" for right in (*rights_here, *rights_there)) == 2

    def _other_members(self, added: Mapping[str, Any]) -> dict[str, str]:
        """Label the machines that are trusted or may answer agents here; a yes lets them do that on the new one."""
        peers = labelled(self._console, self._console.call(replies.PEERS, {"members": True}))
        trusted = trusted_machines(self._console)
        guests = [peer for peer in peers if "speak" in peer["may"] or peer["node"] in trusted]
        return {peer["node"]: shown(machine(peer)) for peer in guests if peer["name"] != added["name"]}

    def _offer_setup(self, name: str) -> None:
        """Ask once for the hooks and the service there."""
        console = self._console
        console.warn(f"\nOn {name}, HiveMesh will start at every boot, and add hooks to the agents that:")
        for effect in HOOK_EFFECTS:
            console.warn(f"  - {effect}")
        if not console.ask(f"Set {name} up?", default=True):
            self._advise("to do it later, step by step", self._there("init"))
            return
        if (found := self._try("init", "--hooks")) is not None:
            if found.get("changes"):
                console.note(
                    'installed the hooks; restart the agents there, and in Codex choose "Trust all and continue"'
                )
            else:
                self._advise("it has the hooks already, or no agent; after installing one", self._there("init"))
        self._check_service(self._try("self", "service", "install", "--yes"))

    def _offer_tasks(self, name: str, sandbox: str) -> None:
        """Ask whether the user's other machines may run tasks there; without a terminal, print how to allow it."""
        about = (
            "It has no sandbox: they can do everything that you can."
            if sandbox == "none"
            else "They run in a sandbox and cannot read your files."
        )
        self._offer(
            f"May your other machines run tasks on {name} without asking each time? {about}",
            "tasks of your other machines wait there for your approval; to run them without asking",
            ("config", "set", "runs", "mine"),
            default=False,
        )

    def _offer_service(self) -> None:
        """Ask whether the node there shall start at boot; without a terminal, print how to do it."""
        found = self._offer(
            "Start its node at every boot?",
            "to start its node at every boot",
            ("self", "service", "install", "--yes"),
            default=True,
        )
        self._check_service(found)

    def _check_service(self, found: Any) -> None:
        if found is not None:
            _, state, problem, fix, _ = judge(found)
            if state != "ok":
                self._console.warn(f"warning: {shown(problem)}; to fix it, there: {shown(fix)}")

    def _advise(self, why: str, command: str) -> None:
        """Print a command on a line of its own, where it can be copied."""
        self._console.note(f"{why}:")
        self._console.note(f"  {command}", quotes=True)

    def _offer(self, question: str, otherwise: str, words: tuple[str, ...], *, default: bool) -> Any:
        """Run a ``hivemesh`` command there if the user agrees, and return its result; a failure is only a warning."""
        if not self._console.asks_person():
            self._advise(otherwise, self._there(*words))
        elif self._console.ask(question, default=default):
            return self._try(*words)
        return None

    def _try(self, *words: str) -> Any:
        try:
            return self._call(*words)
        except MeshError as error:
            self._console.warn(f"warning: {shown(error.message)}" + f"; {shown(error.hint)}" * bool(error.hint))
            return None


def _read(result: str) -> dict[str, Any]:
    """Read the JSON of a ``hivemesh`` command; empty if there is none."""
    try:
        found = json.loads(result)
    except ValueError:
        return {}
    return found if isinstance(found, dict) else {}
