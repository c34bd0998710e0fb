"""Handler of ``terminal new``."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import aclosing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import trio

from mesh.base.errors import BAD_NAME, Refused, Unreachable, Usage
from mesh.base.ids import find_by_id
from mesh.base.names import NodeId, base32, unbase32
from mesh.records.kinds import TERMINAL
from mesh.replica.replica import Replica
from node.base import replies
from node.base.agents.registry import DEFAULT
from node.base.git.repository import find_repository
from node.base.messages.access import Access
from node.base.messages.private_paths import USUAL_UMASK
from node.base.messages.prompt import PROMPT_BYTES_MAX
from node.base.messages.terminals import SHELL, TerminalSpec
from node.base.operations.best_row import best_row
from node.base.operations.call import Call
from node.base.operations.caller import RUN_IT_YOURSELF
from node.base.operations.questions import answers_of
from node.tasks.arguments import ARGV_BYTES_MAX, ARGV_MAX, tty_of
from node.tasks.progress import UNTRACKED_SHOWN_MAX
from node.tasks.requester.files.folder_notes import not_sent_notes
from node.tasks.requester.files.recipients import require_recipient
from node.tasks.requester.request import RunRequest, SubmittedTask
from node.tasks.service import Tasks
from node.tasks.state.task import Task
from node.tasks.state.terminal_spec import check_terminal
from node.terminals.host.host import TerminalHost
from node.terminals.service import Terminals
from node.terminals.terminal import PREFIX_CHARS_MIN, Terminal, error_of

LISTED_S = 10.0
"""Longest wait until a terminal that another machine has opened is listed here, so that the next command finds it."""
WITHDRAW_S = 2.0
"""Longest wait until the request of a caller that has gone is withdrawn; the machine learns of it later otherwise."""
_TEXT_BYTES_MAX = 8192


@dataclass(frozen=True, slots=True)
class NewHandler:
    """Opens terminals here and on other machines.

    Attributes:
        sessions: Lists the sessions of all machines.
        default_agent: Returns the setting ``terminals.agent``.
    """

    replica: Replica
    tasks: Tasks
    terminals: Terminals
    host: TerminalHost
    sessions: Callable[[], list[replies.Session]]
    default_agent: Callable[[], str]

    async def new(self, call: Call, *, isolated: bool = False, ref: str = "") -> object:
        """Open a terminal; returns once its program runs.

        Args:
            call: With ``for_screen`` it gets no notes about waiting, nor about options of the command line.
            isolated: It works in a sandboxed copy of the tree without ignored files, also on this machine.
            ref: Commit to copy instead of the work tree.
        """
        named, cwd = call.optional_text("node", bytes_max=256), call.optional_text("cwd", bytes_max=_TEXT_BYTES_MAX)
        node = self.terminals.find_machine(named).node if named else None
        spec, node = self._with_session(self._spec(call), node, call.optional_text("agent") or "")
        node = node or self.replica.me.node
        if node == self.replica.me.node and not isolated:
            terminal = await self._open_here(call, spec, cwd)
            id_, node, title = terminal.id, terminal.node, terminal.name
            task = self.terminals.task(id_)
        else:
            task = await self._open_there(call, spec, node, cwd, isolated, ref)
            id_, title = task.text_id, await self._listed_name(task.text_id) or spec.name
        for note in task.terminal.notes.splitlines() if task.terminal else ():
            await call.note(note)
        return {
            "terminal": id_,
            "node": base32(node),
            "name": self.terminals.machine_name(node),
            "title": title or None,
        }

    def _spec(self, call: Call) -> TerminalSpec:
        texts: dict[str, Any] = {
            name: call.optional_text(name, bytes_max=256) or ""
            for name in ("name", "model", "effort", "resume", "worktree", "start", "login")
        }
        prompt, agent = (
            call.optional_text("prompt", bytes_max=PROMPT_BYTES_MAX) or "",
            call.optional_text("agent") or self.default_agent(),
        )
        options = tuple(call.texts("options", count_max=ARGV_MAX, bytes_max=ARGV_BYTES_MAX))
        is_for_agent = (
            prompt or options or call.flag("auto") or any(texts[name] for name in ("model", "effort", "login"))
        )
        if agent == SHELL and not call.optional_text("agent") and is_for_agent:
            agent = DEFAULT
        folder = os.fsencode(call.optional_text("dir", bytes_max=_TEXT_BYTES_MAX) or "")
        no_setup = call.flag("no_setup") and bool(texts["worktree"])
        return TerminalSpec(agent, prompt=prompt, path=folder, options=options, no_setup=no_setup, **texts)

    def _with_session(self, spec: TerminalSpec, node: NodeId | None, agent: str) -> tuple[TerminalSpec, NodeId | None]:
        """Complete the id of the session to resume, and take its agent and machine from the fleet."""
        if not spec.resume:
            return spec, node
        if len(spec.resume) < PREFIX_CHARS_MIN:
            raise Usage(
                f"--resume needs at least {PREFIX_CHARS_MIN} characters of a session's id",
                reason=BAD_NAME,
                hint="see hivemesh fleet --all",
            )
        rows = [row for row in self.sessions() if node is None or row["node"] == base32(node)]
        row = best_row(find_by_id("sessions", spec.resume, rows, lambda row: str(row["session"])), self.replica.me.node)
        if row is None:
            return replace(spec, agent=agent or (DEFAULT if spec.agent == SHELL else spec.agent)), node
        return replace(spec, resume=str(row["session"]), agent=agent or row["agent"]), NodeId(unbase32(row["node"]))

    async def _open_here(self, call: Call, spec: TerminalSpec, cwd: str | None) -> Terminal:
        if call.agent is not None:
            raise Refused(
                "an agent can open only a terminal in a sandbox, and one on its own machine has none",
                reason="agent_caller",
                hint=RUN_IT_YOURSELF,
            )
        _check_auto(call, spec)
        if cwd and (spec.path or not spec.resume) and not spec.path.startswith(b"~"):
            spec = replace(spec, path=os.path.join(os.fsencode(cwd), spec.path))
        return await self.host.open_here(spec, size=tty_of(call))

    async def _open_there(
        self, call: Call, spec: TerminalSpec, node: NodeId, cwd: str | None, isolated: bool, ref: str
    ) -> Task:
        name = self.terminals.machine_name(node)
        if (member := self.replica.member(node)) is not None and not member.mine:
            raise Refused(f"{name} opens terminals only for the machines of its owner", reason="other_person")
        place = Path(cwd) if cwd else None
        in_repository = place is not None and await find_repository(self.tasks.context.own_git, place) is not None
        if (call.flag("there") or spec.worktree) and not (in_repository or spec.path or spec.resume):
            raise Usage(
                f"the current folder is in no git repository, so it names no checkout on {name}",
                hint="name a folder there with --dir",
            )
        own_tree = in_repository and not (call.flag("there") or spec.path or spec.worktree or spec.resume)
        if isolated and not own_tree:
            raise Refused("only a git repository can be copied into a sandbox", reason="sandbox")
        spec = replace(
            spec, own_tree=own_tree, path=spec.path if spec.path[:1] in (b"", b"/", b"~") else b"~/" + spec.path
        )
        check_terminal(spec)
        _check_auto(call, spec)
        if own_tree:
            await require_recipient(self.tasks.context, node, place, answers_of(call))
        wanted = RunRequest(
            node,
            [spec.agent],
            cwd=place,
            tree=own_tree,
            ref=ref,
            setup=not call.flag("no_setup"),
            umask=call.optional_integer("umask", low=0, high=0o777) or USUAL_UMASK,
            setup_yes=call.flag("yes"),
            yes=call.flag("yes"),
            calling_agent=call.agent,
            tty=tty_of(call),
            terminal=spec,
            auto_setup=call.flag("auto_setup"),
            asks_again=call.flag("ask_setup"),
            answers=answers_of(call),
            access=Access(isolated=isolated, auto=call.flag("auto")),
        )
        return await self._wait_opened(call, await self.tasks.start(wanted), name)

    async def _wait_opened(self, call: Call, begun: SubmittedTask, machine: str) -> Task:
        untracked = [f"sending the untracked file {one.path}" for one in begun.untracked[:UNTRACKED_SHOWN_MAX]]
        for note in (*untracked, *begun.notes, *not_sent_notes(begun.task)):
            await call.note(note)
        task = begun.task
        try:
            async with aclosing(self.tasks.watch(task.key)) as states:
                async for task in states:
                    if call.flag("for_screen"):
                        continue
                    if task.state == "asking":
                        await call.note(
                            f"waiting for approval on {machine}, or on a third machine of yours; there: "
                            "hivemesh inbox" + f"; or, {task.detail}" * bool(task.detail)
                        )
                    elif task.detail and task.state in ("queued", "offered", "accepted"):
                        await call.note(f"waiting for {machine}: {task.detail}")
        finally:
            if not task.final:  # The caller has gone, so a later yes would open a terminal that nobody expects.
                with trio.move_on_after(WITHDRAW_S, shield=True):
                    await self.tasks.cancel(task.key)
        if task.terminal is not None:
            notes = begun.left_out
            if task.spec.agent_config is not None and not task.caps.sandbox:
                notes = (f"{machine} has no sandbox, so the agent has your settings and personal files of {machine}",)
            for note in notes:
                await call.note(note)
            if task.spec.tree is not None and not call.flag("for_screen"):
                text = (
                    "the terminal has a copy of your work tree, with your changes as a commit on no branch. "
                    f"If {machine} has a sandbox, it runs in that, with an empty home. "
                    f"For your usual shell in the checkout on {machine}, add --there"
                )
                await call.note(text)
            return task
        detail = task.detail or f"the terminal was {task.state}"
        if task.reason == "unreachable":
            raise Unreachable(detail, hint="see hivemesh machine list")
        raise error_of(task.reason, detail)

    async def _listed_name(self, id_: str) -> str | None:
        with trio.move_on_after(LISTED_S), self.replica.changes({TERMINAL}) as changes:
            while not (found := [one for one in self.terminals.all() if one.id == id_ and one.state != "starting"]):
                await changes.receive()
            return found[0].name
        return None


def _check_auto(call: Call, spec: TerminalSpec) -> None:
    if call.flag("auto") and (spec.agent == SHELL or not spec.own_tree):
        raise Refused(
            "--auto needs an agent in a sandbox, which only a copy of this tree on another machine has",
            reason="sandbox",
            hint="leave out --auto",
        )
