"""Has the owner's agent or local model write the search terms of the indexes for which the owner has agreed.

A child process reads and writes the index. Each request is made just before it is sent, from what a link serves then.
"""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import trio

from mesh.base.errors import MeshError, OurFault, PeerFault, Refused, Unreachable
from mesh.base.names import typed_project
from mesh.base.printable import one_line
from mesh.link.ticks import next_tick
from node.base import replies
from node.base.config.model_endpoint import Endpoint, api_base
from node.base.features import Node
from node.base.operations.call import Call
from node.base.supervisor import Supervisor, require_own_files
from node.base.system.program import call_in_child
from node.learning.distil.agent import ANSWER_S, ask_agent, logins_here
from node.learning.model.chat import completion_text_untrusted, without_thoughts
from node.learning.model.client import complete
from node.machines.access.index_updates import POLL_S
from node.tasks.agent.setup import lack_of
from node.tasks.feature import TASKS
from query.indexing.project_files import ProjectFiles, indexed_projects, write_json

LOCAL = "local"
"""Stands for the model of ``brain.url`` in the place of an agent's name."""
UNUSABLE_MAX = 3
"""Unusable replies after which a model is not asked further, until the next build."""
RETRY_S = 300.0
"""Pause after a failure. If the model was asked, each further pause is twice as long."""
RETRY_S_MAX = 86_400.0
EXCHANGE_S_MAX = 3_600.0
"""Seconds for the child process, which may wait for a build."""


@dataclass(slots=True)
class _Progress:
    """The work on one index: ``state`` is that of its files when nothing was left to ask."""

    state: str = ""
    trouble: str = ""
    pause_s: float = RETRY_S
    retry_at_s: float = 0.0


class IndexTerms:
    """Answers ``share.index.build.terms``, and works on one index at a time."""

    def __init__(self, node: Node, nursery: Supervisor) -> None:
        self._node = node
        self._progress: dict[str, _Progress] = {}
        node.warnings.append(self._warnings)
        nursery.keep_running("search terms", self._run)

    async def choose(self, call: Call) -> replies.TermsWriters:
        """List who could write terms. With a ``provider`` of that list, store the owner's yes for ``project``."""
        writers = await trio.to_thread.run_sync(self._writers)
        if provider := call.optional_text("provider"):
            files = ProjectFiles(self._node.home.index_dir, typed_project(call.text("project")))
            chosen = [writer for writer in writers if writer["provider"] == provider]
            if not chosen or not files.index_state():
                raise Refused("the login or the index has changed", reason="changed", hint="try again")
            await trio.to_thread.run_sync(lambda: write_json(files.terms, [chosen[0]["name"], provider], durable=True))
            self._progress.pop(files.project, None)
        return {"writers": writers}

    def _writers(self) -> list[replies.TermsWriter]:
        """List the agents that are known to be logged in, the local model, and the other agents. Blocks."""
        context = self._node.get(TASKS).context
        writers: list[replies.TermsWriter] = [
            {"name": login.agent, "provider": login.provider, "title": login.title, "is_free": False}
            for login in logins_here(context)
        ]
        if model := self._local_model():
            writers.append({"name": LOCAL, "provider": model.title, "title": model.title, "is_free": True})
        return sorted(writers, key=lambda writer: not writer["is_free"] and bool(lack_of(context, writer["name"])))

    def _local_model(self) -> Endpoint | None:
        settings = self._node.live.current
        if not settings.brain_url:
            return None
        model = Endpoint(api_base(settings.brain_url), settings.brain_model, settings.brain_key_file)
        return None if model.is_remote else model

    def _warnings(self) -> list[str]:
        return [
            f"the index of {project} lacks search terms: {progress.trouble}; "
            f"to do without: hivemesh share index build --no-terms --project {project}"
            for project, progress in self._progress.items()
            if progress.trouble
        ]

    async def _run(self) -> None:
        folder = self._node.home.index_dir
        while True:
            agreed = [name for name in indexed_projects(folder) if ProjectFiles(folder, name).terms_writer()]
            self._progress = {name: self._progress.get(name) or _Progress() for name in agreed}
            for project, progress in list(self._progress.items()):
                files = ProjectFiles(folder, project)
                if progress.state != files.terms_state() and trio.current_time() >= progress.retry_at_s:
                    await self._attempt(files, progress)
            await trio.sleep_until(next_tick(POLL_S))

    async def _attempt(self, files: ProjectFiles, progress: _Progress) -> None:
        try:
            await self._write_terms(files, progress)
        except MeshError as error:
            progress.trouble = error.message
            progress.retry_at_s = trio.current_time() + progress.pause_s
            if not isinstance(error, Refused):
                progress.pause_s = min(2 * progress.pause_s, RETRY_S_MAX)

    async def _write_terms(self, files: ProjectFiles, progress: _Progress) -> None:
        writer = files.terms_writer()
        request = await _exchange(files, {"skip": 0, "keys": []})
        while request["keys"] and request["skip"] < UNUSABLE_MAX:
            if writer is None or writer != files.terms_writer():
                return
            reply = await self._ask(files.project, *writer, request["prompt"])
            request = await _exchange(files, {"skip": request["skip"], "keys": request["keys"], "reply": reply})
            progress.trouble, progress.pause_s = "", RETRY_S
        progress.state = request["state"]
        progress.trouble = (
            "the model's replies were unusable, and it is asked again after a build" if request["skip"] else ""
        )

    async def _ask(self, project: str, name: str, provider: str, prompt: str) -> str:
        if name != LOCAL:
            return await ask_agent(self._node, name, project, prompt, provider)
        model = self._local_model()
        if model is None or model.title != provider:
            raise Refused("the model in brain.url or brain.model has changed", reason="changed")
        if self._node.get(TASKS).context.store.hold_on(project):
            raise Refused("the project is on hold", reason="hold")
        request: dict[str, object] = {"messages": [{"role": "user", "content": prompt}], "stream": False}
        if model.model:
            request["model"] = model.model
        with trio.move_on_after(ANSWER_S):
            body = await complete(model, [json.dumps(request).encode()])
            with suppress(PeerFault):  # A reply that was cut off would be cut off again.
                return without_thoughts(completion_text_untrusted(body))
            return ""
        raise Unreachable(f"{model.title} did not answer within {ANSWER_S} s")


async def _exchange(files: ProjectFiles, given: dict[str, object]) -> Any:
    """Run :func:`query.indexing.add_terms.exchange_main`."""
    require_own_files()
    words = call_in_child("query.indexing.add_terms", "exchange_main", str(files.index_dir), files.project)
    with trio.move_on_after(EXCHANGE_S_MAX):
        try:
            done = await trio.run_process(
                words, stdin=json.dumps(given).encode(), capture_stdout=True, capture_stderr=True, check=False
            )
        except OSError as error:
            raise OurFault(f"no process can be started ({error.strerror})") from error
        if done.returncode:
            said = one_line(done.stderr.decode(errors="replace").strip().rpartition("\n")[2], 300)
            raise OurFault(said or f"the indexer ended with {done.returncode}")
        return json.loads(done.stdout)
    raise OurFault(f"the indexer took longer than {EXCHANGE_S_MAX:.0f} s")
