"""The steps of a walk. Each writes contents that exist nowhere else, or does something that may delete them."""

from __future__ import annotations

import json
import re
import shlex
import signal
import time
from collections.abc import Callable
from dataclasses import replace
from datetime import datetime
from itertools import product
from pathlib import Path

from tests.support.walk import HELD
from tests.support.walk.clock import DAY_S
from tests.support.walk.ledger import COPY_S, FOREVER, JOB_S, SHORT_BYTES, TASK_D, Content, Kind
from tests.support.walk.machines import DISK_BYTES, Machine, Project, settle, until
from tests.support.walk.world import SLACK_S, World

OVER_BUDGET_BYTES = 1_050_000_000
"""More than the default budget of the walk's disks."""
LARGE_BYTES = 120_000_000
UNSAVED_BYTES = 250_000_000
"""More than the copy of one tool call may hold. The file is sparse, so it takes no memory."""
DATABASES = (
    ("PG_VERSION", "global/pg_control", "base/1/16384"),
    ("ibdata1", "mysql.ibd", "shop/orders.ibd"),
    ("WiredTiger", "WiredTiger.wt", "journal/WiredTigerLog.01"),
    ("CURRENT", "MANIFEST-000001", "000003.log"),
    ("app.db", "app.db-wal"),
)
LOW_SETTINGS = (
    ("disk.bytes_max", 50),
    ("disk.bytes_max", 1_000_000),
    ("disk.bytes_max", 100_000_000),
    ("tasks.kept_bytes_max", 0),
    ("tasks.kept_bytes_max", 50_000_000),
    ("tasks.keep_d", 1),
    ("undo.copies_bytes_max", 1_000_000),
    ("undo.snapshots_bytes_max", 1_000_000),
)


def _writing(files: dict[str, str]) -> str:
    return "".join(f"mkdir -p {Path(path).parent}; echo {text} > {path}; " for path, text in files.items())


def _name(project: Project) -> str:
    return str(project.top.relative_to(project.machine.user))


def _task_s(*machines: Machine) -> int:
    return DAY_S * min(machine.settings.get("tasks.keep_d", TASK_D) for machine in machines)


def _any_machine(world: World) -> Machine:
    return world.chance.choice([world.laptop, world.mini, world.mini])


def _cancel_when_waiting(world: World, project: Project, *words: str) -> str:
    task = project.ask("run", "mini", "--detach", *words)["task"]
    waiting = world.folder / "waiting"
    until("the task waits", waiting.exists)
    waiting.unlink()
    project.ask("task", "cancel", task)
    project.run("wait", task)
    return task


def _run(world: World, project: Project, script: str, ending: str, *options: str) -> str:
    """Run a script on ``mini`` with some ending, and return the task's id."""
    noted = world.folder / "task"
    noted.unlink(missing_ok=True)
    script += f"printf $HIVEMESH_TASK > {noted}; "
    words = (
        *options,
        "--auto-setup" if project.top.name == "site" else "--no-setup",
        "--no-ignored",
        "--yes",
        "--",
        "sh",
        "-e",
    )
    waits = f"touch {world.folder}/waiting; sleep 600"
    last = {"succeeds": "true", "fails": "false", "is killed": "kill -9 $$", "is cancelled": waits}[ending]
    file = world.folder / "run.sh"  # So all runs have the same command.
    file.write_text(script + last)
    if ending == "is cancelled":
        return _cancel_when_waiting(world, project, *words, str(file))
    answer = world.chance.choice(["", "n", "n"]) if options else ""
    ran = project.run("run", "mini", *words, str(file), answer=answer)
    assert noted.exists(), ran
    return noted.read_text()


def _any_ending(world: World) -> str:
    return world.chance.choice(["succeeds", "succeeds", "fails", "is killed", "is killed", "is cancelled"])


def _train(
    world: World, project: Project, path: str, ballast_bytes: int = 0, *, has_workspace: bool = True, ending: str = ""
) -> None:
    ending = ending or _any_ending(world)
    options = [world.chance.choice(["--warm", "--warm", "--fresh"])] if has_workspace else []
    outside = world.chance.choice(["", "", "", "home/runs/model.pt", "tmp/exp/model.pt"])
    world.say(f"a run {options} in {_name(project)} writes {path}, {outside!r} and {ballast_bytes} bytes, and {ending}")
    files = world.invent(path)
    resumed = world.folder / "resumed"
    script = f"cat {path} > {resumed} 2>&1 || true; {_writing(files)}"
    if ballast_bytes:
        script += f"fallocate -l {ballast_bytes + world.number} {path}.weights; "
    now_s = time.time()
    output = Content(Kind.OUTPUT, files, project, world.mini, now_s, now_s + COPY_S)
    written = [output]
    if outside:
        written.append(replace(output, files=world.invent(outside)))
        script += _writing(written[1].files).replace(" home/", " $HOME/").replace(" tmp/", " $TMPDIR/")
    world.note_pressure(world.mini, ballast_bytes)
    output.source = _run(world, project, script, ending, *options)
    output.source_until_s = output.until_s - SLACK_S
    output.ballast_bytes = ballast_bytes
    output.is_in_workspace = has_workspace
    world.forget("overwritten by the person's command", lambda content: content.is_in(resumed.read_text()))
    for older, new in product(world.of_kind(Kind.OUTPUT), written):
        is_same_place = (older.project, older.is_in_workspace) == (project, new.is_in_workspace)
        older.is_older_version |= is_same_place and older.files.keys() == new.files.keys()
    world.ledger += written
    stated = project.ask("task", "show", output.source).get("left_until")
    if not stated or abs(datetime.fromisoformat(stated).timestamp() - output.until_s) > SLACK_S:
        world.fail(f"the term of {path} is stated as {stated}")


def train_without_workspace(world: World) -> None:
    project = world.chance.choice([world.projects[0], world.projects[0], world.projects[2]])
    _train(world, project, "ckpt/last.pt", has_workspace=False)


def train_without_repository(world: World) -> None:
    _train(world, world.without_git, "result.csv", has_workspace=False)


def train(world: World) -> None:
    """Leave a checkpoint in a workspace, mostly under the same name as before."""
    [project] = world.chance.choices(world.projects, [6, 1, 1])
    [path] = world.chance.choices(["ckpt/last.pt", f"ckpt/{world.number}.pt"], [4, 1])
    _train(world, project, path)


def train_large(world: World) -> None:
    """Leave output that exceeds the default budget, or else a lowered one."""
    ballast_bytes = 0
    if world.mini.free_bytes() > DISK_BYTES - OVER_BUDGET_BYTES:
        ballast_bytes = world.chance.choice([OVER_BUDGET_BYTES, OVER_BUDGET_BYTES, LARGE_BYTES])
    elif world.mini.free_bytes() > 4 * LARGE_BYTES:
        ballast_bytes = LARGE_BYTES
    _train(world, world.chance.choice(world.projects), f"ckpt/{world.number}.pt", ballast_bytes)


def cancel_install(world: World) -> None:
    project = world.projects[-1]
    if not any(content.project == project for content in world.of_kind(Kind.OUTPUT)):
        _train(world, project, "ckpt/last.pt")
    world.say(f"a run in {_name(project)} is cancelled during its install")
    project.shell(f"echo // {world.number} >> go.mod; git commit -qam upgrade")
    (world.folder / "slow-install").touch()
    _cancel_when_waiting(world, project, "--warm", "--auto-setup", "--yes", "--", "true")


def build(world: World) -> None:
    """Return a change and an artifact."""
    project = world.chance.choice(world.projects)
    ending = _any_ending(world)
    world.say(f"a run in {_name(project)} returns a change and an artifact, and {ending}")
    change = world.invent(f"metrics{world.number}.txt")
    model = world.invent("out/model.bin")
    script = f"{_writing(change | model)}truncate -s 1200000 out/model.bin; "
    now_s = time.time()
    task = _run(world, project, script, ending, "--artifact", "out", *world.chance.choice([[], ["--warm"]]))
    shown = project.ask("task", "show", task)
    result = Content(Kind.RESULT, change, project, world.laptop, now_s, FOREVER, task, FOREVER)
    result.is_in_ref = bool(shown["result"]["ref"])
    artifact = Content(Kind.ARTIFACT, model, project, world.laptop, now_s, now_s + _task_s(world.laptop) + COPY_S, task)
    artifact.folder = Path(shown["artifacts_in"])
    world.ledger += [result, artifact]


def apply_result(world: World) -> None:
    """Take the changes of a run, but not its artifact."""
    if not world.of_kind(Kind.RESULT):
        build(world)
    result = world.chance.choice(world.of_kind(Kind.RESULT))
    world.say(f"the person applies {result.source[:12]}")
    if result.project.run("apply", result.source, "--yes").code == 0:
        assert result.is_in(result.project.shell("git add -A; git commit -qm applied; git show"))
        world.forget("applied", lambda content: content is result)


def _delete_as_agent(world: World, project: Project, paths: list[str], command: str, size_bytes: int = 0) -> None:
    """Let an agent that nobody watches destroy files, unless the hook denies that. The first has ``size_bytes``."""
    # No hook can know what a script deletes, so only small files are left to one.
    shown = command if size_bytes else world.chance.choice([command, "./tidy.sh"])
    world.say(f"an agent in {_name(project)} calls `{shown}`, which destroys {', '.join(paths)} ({size_bytes} bytes)")
    machine, files = project.machine, world.invent(*paths)
    project.shell(_writing(files) + f"truncate -s '>{size_bytes}' {paths[0]}")
    now_s = time.time()
    call = files[paths[0]][-12:]
    reply = json.loads(machine.hook("PreToolUse", shown, call, project.top).out or "{}")
    is_denied = reply.get("hookSpecificOutput", {}).get("permissionDecision") == "deny"
    project.shell(command)  # After a denial it is the person who does that, in their own shell.
    if is_denied:
        _answer_held_call(world, machine, is_large=bool(size_bytes))
        return
    machine.hook("PostToolUse", shown, call, project.top)
    world.ledger.append(Content(Kind.DELETED, files, project, machine, now_s, now_s + COPY_S))


def _answer_held_call(world: World, machine: Machine, *, is_large: bool) -> None:
    """A denied deletion needs a cause, and must wait in the inbox."""
    if not (is_large or machine.settings or machine.free_bytes() < SHORT_BYTES):
        world.fail("a deletion was held, although its copy would have fitted")
    held = [item for item in machine.ask("inbox") if "it discards" in str(item)]
    if not held:
        world.fail("a deletion was denied, but the inbox does not have it")
    for item in held:
        machine.ask("deny", item["id"])
    world.counts[HELD] += 1


def delete_too_much(world: World) -> None:
    """Delete more than the copy of one call may hold, also under a name that suggests a build."""
    folder = world.chance.choice([f"data{world.number}", "out"])
    command = world.chance.choice([f"rm -rf {folder}", f"git clean -fdx {folder}"])
    paths = [f"{folder}/model.pt", f"{folder}/notes.md"]
    _delete_as_agent(world, world.chance.choice([*world.projects, world.notes]), paths, command, UNSAVED_BYTES)


def delete_without_room(world: World) -> None:
    """Delete a file that has no room: on the disk, or within the limit of the copies."""
    project = world.chance.choice([*world.projects, world.notes])
    machine, name = project.machine, f"take{world.number}.wav"
    make_room(world)
    if world.chance.choice([True, False]):
        machine.resize_disk(machine.used_bytes() + 150_000_000)
    else:
        machine.settings["undo.copies_bytes_max"] = 1_000_000
        machine.ask("config", "set", "undo.copies_bytes_max", "1000000", "--yes")
    world.note_pressure(machine)
    _delete_as_agent(world, project, [name], f"rm {name}", 60_000_000)
    make_room(world)


def delete_files(world: World) -> None:
    name = f"draft{world.number}"
    paths, command = world.chance.choice(
        [
            ([name], f"rm {name}"),
            ([f"{name}/plan.md", f"{name}/deep/notes.md"], f"rm -rf {name}"),
            ([name, f"ckpt/{name}.csv"], "git clean -fdx"),
            (["a.txt"], "git reset --hard"),
        ]
    )
    _delete_as_agent(world, world.chance.choice([*world.projects, world.notes, world.notes]), paths, command)


def delete_database(world: World) -> None:
    folder = f"data{world.number}"
    paths = [f"{folder}/{name}" for name in world.chance.choice(DATABASES)]
    _delete_as_agent(world, world.chance.choice([*world.projects, world.notes]), paths, f"rm -rf {folder}")


def delete_secret(world: World) -> None:
    for project in world.projects[:2]:
        _delete_as_agent(world, project, [".env"], "rm .env")


def work_in_terminal(world: World) -> None:
    """Leave a commit, a branch, a stash, a new file and an ignored one in a terminal's copy of a project."""
    project = world.chance.choice(world.projects)
    world.say(f"the person works in a terminal with a copy of {_name(project)}")
    terminal = project.ask("terminal", "new", "mini", "--agent", "shell", "--no-setup", "--yes")["terminal"]
    side, committed, stashed, loose = map(world.invent, ["side.txt", "done.txt", "a.txt", "new.txt"])
    loose |= world.invent("ckpt/notes.txt")
    noted = world.folder / terminal
    script = world.folder / "work.sh"
    script.write_text(
        f"git checkout -qb side; {_writing(side)}git add -A; git commit -qm side; git checkout -q -; "
        f"{_writing(committed)}git add -A; git commit -qm done; {_writing(stashed)}git stash -q; "
        f"{_writing(loose)}ln -s $PWD {noted}"
    )
    words = ("terminal", "type", terminal, f"sh -e {script}", "--enter")
    until("the line is typed", lambda: world.mini.run(*words).code == 0)
    until("the work is done", noted.exists)
    files = side | committed | stashed | loose
    work = Content(Kind.TERMINAL, files, project, world.mini, time.time(), FOREVER, terminal, FOREVER)
    work.folder = noted.resolve()
    world.ledger.append(work)


def _pick(world: World, kind: Kind, create: Callable[[World], None]) -> Content:
    """Choose a terminal or job that was not removed; without one, create it."""
    present = [content for content in world.of_kind(kind) if content.source_until_s]
    if present:
        return world.chance.choice(present)
    create(world)
    return world.ledger[-1]


def _note_set_aside(content: Content) -> None:
    content.since_s = time.time()
    content.until_s = content.since_s + COPY_S
    content.source_until_s = 0


def look_at_terminal(world: World) -> None:
    work = _pick(world, Kind.TERMINAL, work_in_terminal)
    words = world.chance.choice([["diff"], ["diff"], ["terminal", "kill"]])
    world.say(f"the person types `{' '.join(words)} {work.source[:12]}`")
    world.laptop.run(*words, work.source, "--yes")


def remove_terminal(world: World) -> None:
    work = _pick(world, Kind.TERMINAL, work_in_terminal)
    machine = world.chance.choice(world.machines)
    options = world.chance.choice([[], ["--force"]])
    world.say(f"the person removes the terminal {work.source[:12]} on {machine.name}, with {options}")
    if machine.run("terminal", "remove", work.source, *options).code == 0:
        _note_set_aside(work)


def _finish_job(world: World, project: Project, keeper: Machine, files: dict[str, str]) -> str:
    plan = world.folder / "plan.toml"
    plan.write_text(f'[[task]]\nname = "write"\non = "mini"\nrun = "{_writing(files)}"\n')
    options = ["--on", "mini"] if keeper is world.mini else []
    job = project.ask("job", "start", "--file", str(plan), "--detach", "--yes", *options)["job"]
    until("the job is ready", lambda: settle() or keeper.ask("job", "show", job)["state"] == "ready")
    return job


def run_job(world: World) -> None:
    project = world.chance.choice(world.projects)
    keeper = world.chance.choice(world.machines)
    world.say(f"a job of {_name(project)} gets ready on {keeper.name}")
    files = world.invent(f"feature{world.number}.txt")
    now_s = time.time()
    job = _finish_job(world, project, keeper, files)
    work = Content(Kind.JOB, files, project, keeper, now_s, now_s + JOB_S, job, now_s + JOB_S)
    work.is_in_ref = keeper is world.laptop
    world.ledger.append(work)


def discard_job(world: World) -> None:
    work = _pick(world, Kind.JOB, run_job)
    world.say(f"the person discards the job {work.source[:12]}")
    work.holder.ask("job", "discard", work.source, "--yes")
    _note_set_aside(work)


def _follow_git_advice(project: Project, *words: str) -> str:
    """Run a command and the git command that it advises, if any; returns what it printed."""
    ran = project.run(*words)
    printed = ran.out + ran.err
    if advice := re.search(r"hivemesh (job accept \S+ --into NEW-BRANCH), then (git .*)", printed):
        project.run(*advice[1].split())
        project.shell(f"{advice[2]}; git branch -D NEW-BRANCH")
    elif advice := re.search(r": ((?:cd .* && )?git .*)", printed):
        project.shell(advice[1])
    return printed


def _meet_ignored_file(world: World, *, is_job: bool) -> None:
    """Take a result with a file that only the person's own clone ignores, and do as HiveMesh advises."""
    project = world.chance.choice(world.projects)
    name = f"local{world.number}.cfg"
    rules = world.chance.choice([".git/info/exclude", "~/.config/git/ignore"])
    world.say(f"a {'job' if is_job else 'run'} of {_name(project)} writes {name}, which {rules} ignores")
    own, theirs = world.invent(name), world.invent(name)
    project.shell(f"mkdir -p {Path(rules).parent}; echo {name} >> {rules}; {_writing(own)}")
    if is_job:
        taking = ("job", "accept", _finish_job(world, project, world.laptop, theirs))
    else:
        taking = ("apply", _run(world, project, _writing(theirs), "succeeds"))
    branching = (*taking, "--into" if is_job else "--branch")
    for words in (taking, (*branching, name)):
        printed = _follow_git_advice(project, *words)
        if own[name] not in project.shell(f"cat {name}"):
            world.fail(f"the advice of `{' '.join(words)}` has replaced {name}")
            return
    project.shell(f"git merge -q {name}; git reset -q --keep ORIG_HEAD")
    copy = re.search(r"hivemesh undo (\w+)", printed)
    if not copy or project.run("undo", copy[1]).code or own[name] not in project.shell(f"cat {name}; rm {name}"):
        world.fail(f"the merge has replaced {name}, and no copy was named")
    elif not is_job:
        _follow_git_advice(project, *branching, f"{name}-again")
        assert theirs[name] in project.shell(f"cat {name}")


def apply_over_ignored_file(world: World) -> None:
    _meet_ignored_file(world, is_job=False)


def accept_over_ignored_file(world: World) -> None:
    _meet_ignored_file(world, is_job=True)


def clone_anew(world: World) -> None:
    project = world.chance.choice(world.projects)
    world.say(f"the person replaces {_name(project)} by a new clone")
    top = project.top
    world.laptop.shell(f"mv {top} old; git clone -q --template= --no-local old {top}; rm -rf old")


def lose_laptop(world: World) -> None:
    lost = world.laptop
    world.say(f"{lost.name} is lost and replaced")
    lost.stop(signal.SIGKILL)
    for project in world.projects:
        project.shell("rm -rf .git")
    world.forget("lost with a machine", lambda content: content.holder is lost)
    for output in world.of_kind(Kind.OUTPUT):
        output.source = ""
        output.source_until_s = 0
    world.mini.ask("machine", "remove", lost.name, "--yes")
    world.add_laptop()


def free_caches(world: World) -> None:
    machine = _any_machine(world)
    kind = world.chance.choice(["caches", "caches", "workspaces", "repositories"])
    world.say(f"the person frees {kind} on {machine.name}")
    world.laptop.run("self", "disk", machine.name, "--free", kind, "--yes")


def free_copies(world: World) -> None:
    """Delete a kind of one project. The yes covers only copies only if the question has warned of them."""
    machine = _any_machine(world)
    kinds = {
        "tasks": [Kind.ARTIFACT],
        "results": [Kind.RESULT, Kind.ARTIFACT],
        "refs": [Kind.RESULT],
        "output": [Kind.OUTPUT, Kind.TERMINAL, Kind.ARTIFACT],
        "copies": [Kind.DELETED, Kind.JOB],
        "snapshots": [Kind.DELETED],
    }
    [listed] = machine.ask("self", "disk", machine.name)["machines"]
    rows = sorted(
        {(row["kind"], row["project"]) for row in listed["stored"] if row["kind"] in kinds and row["project"]}
    )
    kind, name = world.chance.choice(rows or [("tasks", "app")])
    world.say(f"the person frees {kind} of {name} on {machine.name}")
    ran = machine.run("self", "disk", "--free", kind, "--project", name, answer="y")
    chosen = [content for content in world.ledger if content.project.top.name == name]
    if "nowhere else" in ran.err:
        world.confirm(lambda content: content in chosen and content.holder is machine and content.kind in kinds[kind])
    if kind == "tasks":
        _note_tasks_deleted(world, name)


def _note_tasks_deleted(world: World, project_name: str) -> None:
    for output in world.of_kind(Kind.OUTPUT):
        if output.project.top.name == project_name:
            output.source_until_s = 0


def purge_secret(world: World) -> None:
    """Delete every copy of one project's ``.env``, and the further copies that the command advises to delete."""
    if not any(".env" in content.files for content in world.ledger):
        delete_secret(world)
    project = world.chance.choice(world.projects[:2])
    world.say(f"the person deletes every copy of .env in {_name(project)}")
    ran = project.run("self", "disk", "--delete-file", ".env", answer="y")
    world.confirm(lambda content: content.project == project and ".env" in content.files)
    for advice in re.findall(r"to delete(?: them)?: hivemesh (self disk \S+ --free .*?)(?:, then .*)?$", ran.out, re.M):
        if "nowhere else" in project.run(*shlex.split(advice), answer="y").err:
            world.confirm(lambda content: content.project == project)
        if "--free tasks" in advice:
            _note_tasks_deleted(world, project.top.name)


def lower_setting(world: World) -> None:
    """Lower a limit in a script, or type that and decline any deletion."""
    machine = _any_machine(world)
    name, value = world.chance.choice(LOW_SETTINGS)
    answer = world.chance.choice(["", "n"])
    world.say(f"{'the person' if answer else 'a script'} sets {name} to {value} on {machine.name}")
    used_bytes = machine.used_bytes()
    if machine.run("config", "set", name, str(value), answer=answer).code:
        return
    if answer:
        world.check()  # Nobody said yes, so the new limit excuses no loss yet.
    machine.settings[name] = value
    world.note_pressure(machine, max(0, used_bytes - machine.used_bytes()))
    for content in world.of_kind(Kind.ARTIFACT):
        if not content.copy:
            content.until_s = min(content.until_s, content.since_s + _task_s(content.holder) + COPY_S)


def fill_disk(world: World) -> None:
    _fill(world, _any_machine(world))


def _fill(world: World, machine: Machine) -> None:
    """Leave little more room than a task needs."""
    world.say(f"the disk of {machine.name} fills")
    machine.resize_disk(machine.used_bytes() + 300_000_000)
    world.note_pressure(machine)
    _pass_hours(world, 1)


def make_room(world: World) -> None:
    world.say("the disks have room again, and the settings are the defaults")
    for machine in world.machines:
        machine.resize_disk(DISK_BYTES)
        for name in machine.settings:
            machine.ask("config", "unset", name)
        machine.settings.clear()


def _pass_hours(world: World, hours: int) -> None:
    settle()
    world.clock.advance(hours)
    for machine in world.machines:
        machine.ask("machine", "list")  # A node notices that its timers are due when something wakes it.
    world.wait_for_link()


def pass_time(world: World) -> None:
    hours = world.chance.choice([2, 22, 26, 26, 3 * 24, 6 * 24, 9 * 24])
    world.say(f"{hours} hours pass")
    _pass_hours(world, hours)


def _leave_large_output(world: World, ballast_bytes: int, runs: int = 1) -> None:
    """Let the output of runs of one command get older than a day, on a machine with room and without limits."""
    ending = _any_ending(world)
    make_room(world)
    world.check()
    for _ in range(runs):
        _train(world, world.projects[1], f"ckpt/{world.number}.pt", ballast_bytes, has_workspace=False, ending=ending)
    world.say("26 hours pass")
    _pass_hours(world, 26)
    # The node may sleep for a second before it checks, and output that stays without a check proves nothing.
    until("mini has checked its budget", lambda: time.time() - world.mini.checked_s() < DAY_S)
    world.check()


def exceed_budgets(world: World) -> None:
    """Exceed the default budget by repeated runs, and then a set one, each with nothing else to excuse a loss."""
    lasting = [content for content in world.ledger if content.until_s > time.time() + 2 * DAY_S]
    is_over = sum(content.ballast_bytes for content in lasting) >= OVER_BUDGET_BYTES
    _leave_large_output(world, LARGE_BYTES if is_over else OVER_BUDGET_BYTES // 2, runs=2)
    world.say("a script sets disk.bytes_max to 100 MB on mini")
    world.mini.settings["disk.bytes_max"] = 100_000_000
    world.note_pressure(world.mini)
    used_bytes = world.mini.used_bytes()
    world.mini.ask("config", "set", "disk.bytes_max", "100000000", "--yes")
    # The node may sleep for a second before it checks, which looks like rest.
    until("the limit takes effect", lambda: world.mini.used_bytes() <= used_bytes - LARGE_BYTES // 2)


def run_short(world: World) -> None:
    _leave_large_output(world, LARGE_BYTES)
    used_bytes = world.mini.used_bytes()
    _fill(world, world.mini)
    # A check that was under way at the last jump has measured the old disk, and the next one is an hour later.
    _pass_hours(world, 1)
    until("the node makes room", lambda: world.mini.used_bytes() <= used_bytes - LARGE_BYTES // 2)


def take_holiday(world: World) -> None:
    """Leave output and an artifact for longer than their tasks are kept."""
    make_room(world)
    train(world)
    build(world)
    world.say("8 days pass")
    _pass_hours(world, 8 * 24)


def restart(world: World) -> None:
    machine = _any_machine(world)
    number = world.chance.choice([signal.SIGTERM, signal.SIGKILL])
    world.say(f"{machine.name} restarts after {number.name}")
    machine.stop(number)
    machine.start()
    world.wait_for_link()


DECK = (
    *[train, pass_time] * 5,
    *[train_without_workspace] * 3,
    *[train_large, train_without_repository, apply_over_ignored_file, accept_over_ignored_file],
    *[exceed_budgets, run_short, take_holiday, delete_too_much, delete_without_room],
    *[build, delete_files, lower_setting] * 2,
    *[look_at_terminal, remove_terminal, free_caches] * 2,
    *[cancel_install, apply_result, delete_database, work_in_terminal, run_job, discard_job, clone_anew, lose_laptop],
    *[delete_secret, free_copies, purge_secret, fill_disk, make_room, restart],
)
"""A walk shuffles these for each round, so that it has every kind of step."""
