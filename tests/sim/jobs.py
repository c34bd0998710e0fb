"""A small world around a job's engine: a repository of dictionaries, three machines, scripted agents and commands.

    world = World(Plan(steps=(StepPlan("a", prompt="..."),)))
    world.agents["a"] = lambda call: Reply(files={"a.txt": "text"})    # by "STEP/STAGE", "STEP", "/STAGE" or role
    world.commands["pytest"] = lambda call: "a.txt" in call.tree       # by a part of the command
    world.run()                                                        # until only a person can help
    world.answer("retry"); world.order("accept")

It carries out one action at a time, in order or by a seed, and holds the engine to its invariants at every event.
"""

from __future__ import annotations

import hashlib
import json
import random
from collections.abc import Callable
from dataclasses import dataclass, field

import msgspec

from node.jobs import engine, view
from node.jobs.plan.failure_list import read_failures_untrusted
from node.jobs.plan.patterns import matches_any, names_exactly
from node.jobs.plan.plan import Plan
from node.jobs.plan.profile import Choice, Profile
from node.jobs.plan.protected import is_protected
from node.jobs.state import actions as a
from node.jobs.state import events as e
from node.jobs.state.job import STEP_ACTIVE, Job, Settings
from node.jobs.steps import budget, schedule

Tree = dict[str, str]
PROFILE = Profile(check="sh check.sh", test_one="sh one.sh {test}")
BASE: Tree = {"README": "hello", "check.sh": "the judge", "one.sh": "one test"}
MACHINES = ("m1", "m2", "m3")
MARKER = "<<<<<<<"


@dataclass
class Call:
    """A task as its script sees it; ``number`` counts the earlier ones of the same step and stage."""

    action: a.RunAgent | a.RunCommand
    tree: Tree
    number: int
    node: str

    @property
    def prompt(self) -> str:
        return prompt_of(self.action)


@dataclass
class Reply:
    """The end of a task. A file of None is deleted; ``red`` has files too, of which the report names the first as
    the test; a dictionary in ``letters`` becomes JSON.
    """

    files: dict[str, str | None] = field(default_factory=dict)
    red: dict[str, str] = field(default_factory=dict)
    letters: dict[str, object] | None = None
    outcome: str = "ok"
    message: str = "done"
    tail: str = ""
    reason: str = ""
    tests: tuple[str, ...] = ()
    signature: str = ""
    heard: int = 0
    cost_usd: float | None = None
    context_pct: int = 10
    outside: str = ""
    is_quarantined: bool = False
    lacks: str = ""
    is_outage: bool = False
    is_refusal: bool = False


def prompt_of(action) -> str:
    return "".join(part if isinstance(part, str) else f"<{part.step}.{part.kind}>" for part in action.prompt)


def stage_of(action) -> str:
    return action.id.rsplit("/", 2)[1]


def step_of(action) -> str:
    return action.id.split("/", 1)[1].rsplit("/", 2)[0]


def verdict(*findings: dict, word: str = "") -> Reply:
    """A reviewer's reply, which asks for changes if it has findings."""
    return Reply(
        letters={
            "verdict.json": {"verdict": word or ("changes" if findings else "approve"), "findings": list(findings)}
        }
    )


def good_agent(call: Call) -> Reply:
    """Approves as a reader, and as a writer fills the files that its step owns, or one named after the step."""
    if "verdict.json" in call.action.letters:
        return verdict()
    return Reply(letters={}) if "done.json" not in call.action.letters else Reply(files={"*": f"by {call.action.step}"})


class World:
    """Carries out a job's actions.

    Args:
        plan: None for a job from the goal ``text``.
        seed: Picks the order of results, and repeats some; None keeps the order of the actions.
        losses: The share of tasks that are lost, never twice in a row for one step.
        restarts: The job and its outbox go through JSON at every event.
        approves: A gate is answered with its first option.
    """

    def __init__(
        self,
        plan: Plan | None,
        *,
        text="tasks.toml",
        profile=PROFILE,
        base=BASE,
        seed=None,
        losses=0.0,
        restarts=True,
        approves=True,
        settings=Settings(),
        **options,
    ):
        self.now = 1000.0
        self.commits: dict[str, tuple[Tree, str]] = {}
        self.line = self.commit(base, "")
        self.job = engine.new_job(
            "job", project="shop", text=text, base=self.line, now=self.now, plan=plan, settings=settings, **options
        )
        self.profile, self.losses, self.restarts, self.approves = profile, losses, restarts, approves
        self.random = None if seed is None else random.Random(seed)
        self.agents: dict[str, Callable[[Call], Reply]] = {}
        self.commands: dict[str, Callable[[Call], bool | Reply]] = {}
        self.model: Callable[[a.AskModel], tuple[bool, str]] = lambda action: (True, "")
        self.broken: Callable[[a.Action], str] = lambda action: ""
        """Gives the reason why an action fails, or an empty text."""
        self.outbox: dict[str, a.Action] = {}
        self.issued: list[a.Action] = []
        self.calls: list[Call] = []
        self.passed: dict[str, list[str]] = {}
        self.delivered: list[e.Event] = []
        self.nodes: dict[str, str] = {}
        self.was_lost: set[str] = set()
        self.cancelled: set[str] = set()
        self.ids: set[str] = set()
        self.most_active = 0
        self.send(e.Conditions(machines=len(MACHINES), profile=profile))

    # Driving

    def send(self, event: e.Event) -> list[a.Action]:
        if not isinstance(event, e.Started):
            self.outbox.pop(getattr(event, "id", ""), None)
        actions = engine.handle(self.job, event, self.now)
        if self.restarts:
            stored = msgspec.json.decode(msgspec.json.encode((self.job, actions)), type=tuple[Job, list[a.Action]])
            assert stored == (self.job, actions)
            self.job = stored[0]
        for action in actions:
            assert action.id not in self.ids, f"{action.id} was used before"
            self.ids.add(action.id)
            self.issued.append(action)
            self.outbox[action.id] = action
            if isinstance(action, a.Cancel) and isinstance(self.outbox.get(action.action), a.Ask):
                del self.outbox[action.action]
        self._hold_to_invariants(actions)
        return actions

    def run(
        self,
        *,
        until: Callable[[], object] = lambda: False,
        but: Callable[[a.Action], object] = lambda action: False,
        events_max=5000,
    ) -> World:
        """Carry out actions, except those of ``but``, and let time pass, until nothing is left to do."""
        for _ in range(events_max):
            if until():
                return self
            gates = [one for one in self.asks if one.kind == "gate" and self.approves]
            todo = [one for one in self.outbox.values() if not isinstance(one, a.Ask) and not but(one)]
            if gates:
                self.send(e.Answered(id=gates[0].id, option=gates[0].options[0]))
            elif todo:
                self.carry_out(self.random.choice(todo) if self.random else todo[0])
            elif (due := engine.wake_at(self.job)) is not None:
                self.now = max(self.now, due)
                self.send(e.Tick())
                assert engine.wake_at(self.job) != due, "a tick changed nothing"
            else:
                return self
        raise AssertionError(f"the job does not end: {[one.id for one in self.issued[-12:]]}")

    def carry_out(self, action: a.Action) -> None:
        self.now += 1
        if reason := self.broken(action):
            event = e.Failed(id=action.id, reason=reason)
        elif isinstance(action, a.RunAgent | a.RunCommand):
            event = self._task(action)
        else:
            event = getattr(self, f"_{type(action).__name__.lower()}", lambda action: e.Done(id=action.id))(action)
        self.send(event)
        self.delivered.append(event)
        if self.random and self.random.random() < 0.2:
            self.send(self.random.choice(self.delivered))

    def order(self, verb: str, step: str = "", **fields) -> World:
        self.send(e.Order(verb=verb, step=step, **fields))
        return self

    def answer(self, words: str, step: str | None = None) -> World:
        """Answer the one open item, or that of a step."""
        (ask,) = (one for one in self.asks if step in (None, one.step))
        self.send(e.Answered(id=ask.id, option=words) if words in ask.options else e.Answered(id=ask.id, text=words))
        return self

    # Looking

    @property
    def asks(self) -> list[a.Ask]:
        return [one for one in self.outbox.values() if isinstance(one, a.Ask)]

    @property
    def states(self) -> dict[str, str]:
        return {name: step.state for name, step in self.job.steps.items()}

    @property
    def tree(self) -> Tree:
        return self.commits[self.line][0]

    @property
    def item(self) -> str:
        """The title and the text of the one open item."""
        (ask,) = self.asks
        return f"{ask.title}\n{ask.text}"

    def json(self) -> dict:
        return json.loads(json.dumps(view.job_json(self.job)))

    def of(self, stage: str, step: str | None = None) -> list:
        """List the actions so far of a stage."""
        return [one for one in self.issued if stage_of(one) == stage and step in (None, step_of(one))]

    def open(self, stage: str) -> list:
        return [one for one in self.outbox.values() if stage_of(one) == stage]

    def commit(self, tree: Tree, parent: str) -> str:
        name = hashlib.sha1(json.dumps([tree, parent], sort_keys=True).encode()).hexdigest()
        self.commits[name] = (tree, parent)
        return name

    # The other parts

    def start(self, action: a.RunAgent | a.RunCommand) -> str:
        """Give an action its task, and return its machine."""
        if action.id not in self.nodes:
            turn = len(self.nodes) % len(MACHINES)
            self.nodes[action.id] = min(
                MACHINES[turn:] + MACHINES[:turn],
                key=lambda one: (one != action.placement.prefer, one in action.placement.avoid),
            )
        node, wish = self.nodes[action.id], getattr(action, "choice", None)
        other = "codex" if getattr(action, "unlike", None) and action.unlike.agent == "claude" else "claude"
        choice = Choice() if wish is None else msgspec.structs.replace(wish, agent=wish.agent or other)
        self.send(
            e.Started(id=action.id, task=f"task of {action.id}", node=node, name=node, platform="linux", choice=choice)
        )
        return node

    def _task(self, action: a.RunAgent | a.RunCommand) -> e.Ended:
        node, stage, task = self.start(action), stage_of(action), f"task of {action.id}"
        if action.id in self.cancelled:
            return e.Ended(id=action.id, task=task, outcome="cancelled")
        if self.random and action.step not in self.was_lost and self.random.random() < self.losses:
            self.was_lost.add(action.step)
            outcome = self.random.choice(("lost", "limited"))
            if isinstance(action, a.RunAgent) and self.job.serial % 3 == 0:
                return e.Ended(id=action.id, task=task, outcome="failed", reason="529", cost_usd=0.0, is_outage=True)
            return e.Ended(id=action.id, task=task, outcome=outcome, reason="its machine is gone", cost_usd=0.0)
        self.was_lost.discard(action.step)
        number = sum(one.action.step == action.step and stage_of(one.action) == stage for one in self.calls)
        call = Call(action, self.commits[action.commit][0], number, node)
        self.calls.append(call)
        if isinstance(action, a.RunAgent):
            keys = (f"{action.step}/{stage}", action.step if stage == "write" else "", f"/{stage}", action.role)
            reply = next((self.agents[key] for key in keys if key in self.agents), good_agent)(call)
        else:
            reply = next(
                (script for part, script in self.commands.items() if part in action.command), lambda call: True
            )(call)
            reply = (
                reply if isinstance(reply, Reply) else Reply() if reply else Reply(outcome="failed", tail="1 failed")
            )
            start = self.job.red_start
            is_tolerated = start and start.is_tolerated and start.failures.covers(read_failures_untrusted(reply.tail))
            if is_tolerated:
                self.passed.setdefault(json.dumps(call.tree, sort_keys=True), []).append(self.job.profile.check)
            if reply.outcome == "ok":
                self.passed.setdefault(json.dumps(call.tree, sort_keys=True), []).append(action.command)
        return self._ended(call, reply)

    def _ended(self, call: Call, reply: Reply) -> e.Ended:
        action, commit, done = call.action, call.action.commit, {"summary": reply.message}
        files = dict(reply.files)
        if "*" in files:
            owns = self.job.steps[action.step].plan.owns
            files |= dict.fromkeys(
                (f"{action.step}.txt",) if owns is None else [one.replace("*", "x") for one in owns], files["*"]
            )
            del files["*"]
        if reply.red:
            commit = self.commit(call.tree | reply.red, commit)
            done |= {"test": next(iter(reply.red))}
        tree = {path: text for path, text in (self.commits[commit][0] | files).items() if text is not None}
        if tree != self.commits[commit][0]:
            commit = self.commit(tree, commit)
        letters = {"done.json": done} if reply.letters is None else reply.letters
        limit = getattr(action, "budget_usd", None)
        is_over = limit is not None and (reply.cost_usd or 0) > limit
        return e.Ended(
            id=action.id,
            task=f"task of {action.id}",
            outcome="over_budget" if is_over else reply.outcome,
            reason=reply.reason,
            commit=action.commit
            if getattr(action, "read_only", False) or getattr(action, "is_check", False)
            else commit,
            message=reply.message if isinstance(action, a.RunAgent) else "",
            tail=reply.tail,
            tests=reply.tests,
            signature=reply.signature,
            heard=reply.heard,
            failures=read_failures_untrusted(reply.tail),
            letters={name: _bytes(one) for name, one in letters.items() if name in getattr(action, "letters", ())},
            cost_usd=limit if is_over else reply.cost_usd,
            tokens=100 * isinstance(action, a.RunAgent),
            context_pct=reply.context_pct,
            outside=reply.outside,
            is_quarantined=reply.is_quarantined,
            lacks=reply.lacks,
            is_outage=reply.is_outage,
            is_refusal=reply.is_refusal,
            diagnosis=reply.lacks and f"a remedy for {reply.lacks}",
        )

    def _cancel(self, action: a.Cancel) -> e.Done:
        self.cancelled.add(action.action)
        return e.Done(id=action.id)

    def _askmodel(self, action: a.AskModel) -> e.Judged:
        passed, reason = self.model(action)
        return e.Judged(id=action.id, passed=passed, reasons=(reason,))

    def _inspect(self, action: a.Inspect) -> e.Inspected:
        old, new = self.commits[action.old][0], self.commits[action.new][0]
        changed = _changed(old, new)
        asked = [path for path in changed if not names_exactly(action.owns or (), path)]
        words = {
            word
            for command in (*action.commands, *action.verifiers)
            for word in command.split()
            if word.endswith(".sh")
        }
        tests = {path: text for path, text in new.items() if path.startswith("tests/")}
        return e.Inspected(
            id=action.id,
            changed=changed,
            created=tuple(path for path in changed if path not in old),
            unowned=tuple(
                path
                for path in changed
                if action.owns is not None and path not in action.added and not matches_any(action.owns, path)
            ),
            protected=tuple(
                path
                for path in changed
                if matches_any(action.protect, path) or (path in asked and is_protected(path, action.protected))
            ),
            pinned=tuple(path for path in asked if path in words),
            weakened=tuple(f"{path} is removed" for path in changed if path.startswith("tests/") and path not in new),
            markers=tuple(path for path in changed if MARKER in new.get(path, "")),
            changed_tests=tuple(f"{path}:" for path in changed if path.startswith("tests/") and path in old),
            red=self.commit(old | tests, action.old) if action.test or action.needs_tests_only else "",
        )

    def _merge(self, action: a.Merge) -> e.Merged:
        onto, old, new = (self.commits[one][0] for one in (action.onto, action.old, action.new))
        changed = [path for path in _changed(old, new) if action.only is None or matches_any(action.only, path)]
        changed = [path for path in changed if path not in action.without]
        conflicts = tuple(path for path in changed if onto.get(path) not in (old.get(path), new.get(path)))
        tree = onto | {
            path: f"{MARKER} {onto.get(path)} | {new.get(path)}" if path in conflicts else new.get(path)
            for path in changed
        }
        tree = {path: text for path, text in tree.items() if text is not None}
        steering = tuple(
            path
            for path in changed
            if path in onto and ((path.startswith("tests/") and path not in action.approved) or path == "package.json")
        )
        steering = steering if action.commands and not conflicts else ()
        control = self.commit(tree | {path: onto[path] for path in steering}, action.onto) if steering else ""
        commit = action.onto if tree == onto else self.commit(tree, action.onto)
        return e.Merged(
            id=action.id,
            commit=commit,
            conflicts=conflicts,
            steering=steering,
            control=control,
            steered=action.commands if control else (),
        )

    def _writefiles(self, action: a.WriteFiles) -> e.Merged:
        tree = self.commits[action.onto][0] | action.files
        return e.Merged(
            id=action.id, commit=action.onto if tree == self.commits[action.onto][0] else self.commit(tree, action.onto)
        )

    def _moveline(self, action: a.MoveLine) -> e.Done:
        assert self.line == action.old, "the line is moved from a commit at which it is not"
        self.line = action.new
        return e.Done(id=action.id)

    def _hold_to_invariants(self, actions: list[a.Action]) -> None:
        job = self.job
        if job.budget_usd is not None and any(isinstance(one, a.RunAgent) for one in actions):
            assert (job.cost_usd or 0) + job.lost_usd + budget.reserved_usd(job) <= job.budget_usd + 1e-6, (
                "more is set aside than the budget has"
            )
            assert all(one.budget_usd for one in actions if isinstance(one, a.RunAgent)), (
                "an agent runs without a budget"
            )
        self.most_active = max(self.most_active, sum(one.state == "running" for one in job.steps.values()))
        assert self.most_active <= schedule.parallel_of(job) or job.plan.parallel
        assert all(one.reserved_usd == 0 for one in job.steps.values() if one.state not in STEP_ACTIVE)
        assert set(job.pending) <= set(self.outbox), "a result is awaited that cannot come"
        for action in actions:
            if isinstance(action, a.MoveLine):
                self._is_checked(action)

    def _is_checked(self, action: a.MoveLine) -> None:
        step, tree = self.job.steps[step_of(action)], self.commits[action.new][0]
        assert not any(MARKER in text for text in tree.values())
        passed = self.passed.get(json.dumps(tree, sort_keys=True), [])
        needed = [one.text for one in step.plan.verify if one.kind == "run" and f"run: {one.text}" not in step.waived]
        needed += [self.job.profile.check] if self.job.is_planned and "check" not in step.waived else []
        assert all(any(one in command for command in passed) for one in needed if one), (
            f"{step.plan.name} is merged unchecked"
        )
        is_written = not step.is_documents and (step.update is None or step.commit != step.start)
        if self.job.is_planned and "review" not in step.waived and is_written:
            assert [one.passed for one in step.results if one.kind == "review"][-1], (
                f"{step.plan.name} is merged without approval"
            )


def _changed(old: Tree, new: Tree) -> tuple[str, ...]:
    return tuple(sorted(path for path in old | new if old.get(path) != new.get(path)))


def _bytes(letter: object) -> bytes:
    return (
        letter
        if isinstance(letter, bytes)
        else letter.encode()
        if isinstance(letter, str)
        else json.dumps(letter).encode()
    )
