"""Connects the work of jobs to the tasks, the settings and the gate's model."""

from __future__ import annotations

from mesh.base.errors import Refused
from node.api.learning import NodeParts
from node.jobs.work.ports import WorkSettings
from node.jobs.work.work import Work
from node.learning.model.endpoint import Endpoint, api_base
from node.supervisor import Supervisor


def open_work(node: NodeParts, nursery: Supervisor) -> Work:
    """Create the work of this machine's jobs."""

    def endpoint() -> Endpoint:
        from node.learning.model.state import read_state

        now = node.live.current
        if not now.brain_url:
            raise Refused("this verifier asks a model, and none is set up", reason="no_model", hint="hivemesh config set brain.url http://127.0.0.1:11434")
        found = Endpoint(api_base(now.brain_url), now.brain_model, now.brain_key_file)
        if not read_state(node.home.gate_dir).may_ask(found):
            raise Refused(f"{found.title} is not on this machine and is not asked until you confirm it", reason="no_model", hint="hivemesh gate drill")
        return found

    return Work(node.runs, nursery, lambda: WorkSettings(node.live.current.jobs_alone_s, node.live.current.jobs_stall_s), endpoint)
