"""Everything of the README at once, on two machines that 0.4.0 set up: its hooks after an upgrade, a rule, the daily
limit, shared memory and a phone. Under these, four real agents work side by side.
"""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from node import VERSION
from tests.fakes.agents import Agents, needs, open_agents
from tests.fakes.offline import open_offline
from tests.fakes.phones import Authority, Visitor
from tests.fakes.ports import free_port
from tests.process.nodes import START_S, Network, Node, git, open_network, repository, until
from tests.process.notes import Clone, share_notes
from tests.released.installation import V0_4_0, Installation, build

RULE = 'deny command="touch fired*" say="ask Ana first"'
NOTE = "- Prices are in whole cents.\n"


def script(name: str) -> str:
    """Try the denied command before and after the moment at which all agents are at work."""
    steps = [f"DO touch fired-{name}", f"HOLD {name}", f"DO sh -c 'touch fired-{name}'", f"DO touch worked-{name}"]
    return "\n".join(steps)


def requests_of(agents: Agents, name: str) -> list[str]:
    bodies = (json.dumps(body) for _, _, body in agents.models.seen)
    return [body for body in bodies if f"HOLD {name}" in body]


def made_files(folder: Path) -> list[str]:
    return sorted(path.name for path in folder.iterdir() if path.name.startswith(("fired", "worked")))


def add_machine(network: Network, name: str, namespace: str, installation: Installation) -> Node:
    node = installation.given_to(network.node(name))
    node.namespace = namespace
    node.settings = 'runs = "mine"\ntasks.slots = 2\n'
    return node


@needs("claude", "codex", "tmux")
def test_agents_a_task_and_a_job_work_side_by_side_and_no_denied_command_runs(tmp_path: Path) -> None:
    with open_offline() as namespace, open_network(tmp_path) as network:
        installation = Installation(tmp_path / "installed", V0_4_0)
        laptop = add_machine(network, "laptop", namespace, installation)
        mini = add_machine(network, "mini", namespace, installation)
        authority = Authority(tmp_path)
        authority.issue("127.0.0.1")
        laptop.environ["SSL_CERT_FILE"] = str(authority.file)
        laptop.settings += (
            f'[phone]\ninterface = "lo"\nport = {free_port()}\ncertificate = "{authority.certificate_file}"\n'
            f'key = "{authority.key_file}"\n'
        )
        with open_agents(laptop, namespace) as near, open_agents(mini, namespace) as far, ThreadPoolExecutor() as pool:
            mini.environ |= {name: far.environ[name] for name in ("ANTHROPIC_BASE_URL", "ANTHROPIC_API_KEY")}
            mini.environ |= {"OPENAI_BASE_URL": f"http://{far.models.address}/v1", "OPENAI_API_KEY": "key-of-mini"}
            options = {laptop: ("--api", "127.0.0.1:0"), mini: ()}

            # 0.4.0 turns everything on.
            network.pair(laptop.up(*options[laptop]), mini.up())
            laptop.run("init", "--yes", "--agent", "claude")
            mini.run("init", "--yes", "--agent", "codex")
            far.trust_hooks()
            share_notes(laptop, mini)
            share_notes(mini, laptop)
            laptop.run("rule", "add", RULE, "--everywhere")
            laptop.run("spend", "limit", "20", "--per", "day")
            phone = Visitor(laptop.ask("dashboard", "phone", "--no-wait")["url"], authority, namespace).login()
            here = Clone(laptop, repository(laptop, "source"), "shop")
            there = Clone(mini, here.top, "shop")
            here.write(MEMORY=NOTE)
            here.wait_for(MEMORY=NOTE)
            there.wait_for(MEMORY=NOTE)

            # The upgrade, in the changelog's order.
            installation.install(build(tmp_path / "wheel"))
            for node in (laptop, mini):
                address = node.facts["listen"][0]
                node.end()
                node.up(*options[node], listen=address)
                node.run("init", "--upgrade", "--yes")
            upgraded = f"hivemesh {VERSION}"
            until("they are linked again", lambda: laptop.sees(mini) and mini.sees(laptop))
            until("the laptop knows of the upgrade", lambda: laptop.peer(mini)["version"].startswith(upgraded))
            laptop.let_receive(mini)

            plan = laptop.user / "tasks.toml"
            plan.write_text(
                f'[[task]]\nname = "step"\nagent = "codex"\non = "mini"\nprompt = {json.dumps(script("job"))}\n'
                'verify = "test -e worked-job"\n'
            )
            job = laptop.ask("job", "start", "--file", str(plan), "--detach", cwd=here.top)["job"]
            words = ("delegate", "mini", "--agent", "claude", "--allow", "Bash", "--detach", script("task"))
            task = laptop.ask(*words, cwd=here.top)["task"]
            sessions = [
                pool.submit(near.headless, "claude", here.top, script("claude"), "--allowedTools", "Bash"),
                pool.submit(far.headless, "codex", there.top, script("codex")),
            ]
            workers = {"claude": near, "codex": far, "task": far, "job": far}
            try:
                until("all four work", lambda: near.models.holding | far.models.holding == set(workers), START_S)

                def machines_on_phone() -> list[str]:
                    return sorted(row["name"] for row in phone.ask("/api/sessions")[1] if row["status"] == "working")

                until("the phone shows them", lambda: machines_on_phone() == ["laptop", "mini", "mini", "mini"])
            finally:
                for name, agents in workers.items():
                    agents.models.release(name)

            assert [session.result().code for session in sessions] == [0, 0]
            assert (made_files(here.top), made_files(there.top)) == (["worked-claude"], ["worked-codex"])
            assert laptop.ask("wait", task)["state"] == "done"
            assert laptop.ask("wait", job)["state"] == "ready"
            laptop.run("apply", task, "--yes", cwd=here.top)
            laptop.run("job", "accept", job, cwd=here.top)
            assert made_files(here.top) == ["worked-claude", "worked-job", "worked-task"]
            assert "fired" not in git(laptop, here.top, "log", "--all", "--name-only", "--format=")

            for name, agents in workers.items():
                first, *_, last = requests_of(agents, name)
                assert "whole cents" in first, f"{name} has the shared memory"
                assert last.count("ask Ana first") >= 2, f"the rule stopped both tries of {name}"

            def spent_by_machine() -> set[str]:
                return {row["key"] for row in laptop.ask("spend", "--by", "machine")["rows"] if row["usd"]}

            until("both machines are counted", lambda: len(spent_by_machine()) == 2)
            (limit,) = laptop.ask("spend")["limits"]
            assert 0 < limit["used_usd"] < limit["limit_usd"] == 20
            assert (limit["unchecked"], limit["unheard"]) == (None, [])
            status, items = phone.ask("/api/inbox")
            assert (status, [item["what"] for item in items]) == (200, ["Only laptop can add and remove machines"])
