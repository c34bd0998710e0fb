"""No canary of a private file that was sent reaches a branch or a push, whichever copy the work makes of it."""

from __future__ import annotations

import random
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.jobs.branch.accept import accept
from node.jobs.delivery.branches import Branches
from node.jobs.delivery.find_forge import ForgeSettings
from node.jobs.state.stack import Site
from node.tasks.requester.request import RunRequest
from node.tasks.state.task import Task
from tests.effort import soak_only
from tests.integration.node.tasks.apply.test_new_branch import COMMIT, history
from tests.integration.node.tasks.requester.test_import_result import Pair, pair
from tests.support.fakes.job_lines import JobLine
from tests.support.fakes.private_project import CANARY, LINES, make_private
from tests.support.fakes.trees import git, make_repository, write

PASSWORD = "Walrus7Tusk"
SETTINGS = f"host: localhost:5432\napi: https://api.shop.example/v2\npassword: {PASSWORD}\n"
COPIES = [
    "cp {source} {new}",
    "cp {source} {new}; sed -i.bak s/host/name/ {new}; echo more >> {new}.bak; rm {new}",
    "echo \"key = '$(sed -n s/^.*pass.*:.//p {source})'\" > {new}.py",
    "gzip < {source} > {new}.gz",
]


async def run_with(p: Pair, script: str, *paths: str) -> Task:
    request = RunRequest(p.mini.node, ["sh", "-ec", script], cwd=p.shop, yes=True, with_paths=paths)
    task = await p.asks.wait_final((await p.asks.start(request)).task.key)
    assert (task.state, task.exit_code) == ("done", 0)
    return task


def commit(top: Path, files: dict[str, str]) -> None:
    write(top, files)
    git(top, "add", "--", *files)
    git(top, "commit", "-qm", "more")


@pytest.mark.parametrize("seed", [1, *soak_only(*range(2, 10))])
async def test_no_copy_that_a_task_makes_reaches_a_branch(tmp_path: Path, seed: int):
    chance = random.Random(f"way back {seed}")
    sources = [".env", "../common/.env", "private/prod.yml", "assumed.ini", "skipped.ini", "credentials.yml"]
    canaries = {source: f"c{chance.getrandbits(64):016x}7" for source in sources}
    async with pair(tmp_path) as p:
        make_private(p.shop)
        commit(p.shop, {".gitignore": ".env\n", "private/prod.yml": ""})
        write(p.shop, {source: SETTINGS.replace(PASSWORD, canary) for source, canary in canaries.items()})
        for source in ("private/prod.yml", "assumed.ini"):  # These are private whatever they look like.
            write(p.shop, {source: (p.shop / source).read_text().replace("password", "dbpass")})
        steps = []
        for source in sources:
            for form in COPIES:
                steps.append(form.format(source=source, new=f"copy{len(steps)}"))
                steps[-1] += chance.choice(["", f"; {COMMIT} -m step"])
            steps.append(f'echo step >> code.py; {COMMIT} -m "$(cat {source})"')
            steps.append(f"cp {source} gone; {COMMIT} -m added; rm gone; {COMMIT} -m deleted")
        chance.shuffle(steps)
        plain = 'echo \'connect("localhost:5432", "https://api.shop.example/v2")\' > plain.py'
        task = await run_with(p, "; ".join([*steps, plain]), ".env", "../common/.env")
        # What was sent counts, whatever has become of it here.
        git(p.shop, "update-index", "--no-skip-worktree", "skipped.ini")
        git(p.shop, "checkout", "--", "private/prod.yml")
        for source in (".env", "../common/.env", "credentials.yml"):
            (p.shop / source).unlink()
        made = await p.asks.results.branch(task, None, "theirs")
        assert git(p.shop, "diff", "--name-only", "HEAD", "theirs").split() == ["code.py", "plain.py"]
        assert set(git(p.shop, "log", "--format=", "--name-only", "HEAD..theirs").split()) == {"code.py", "plain.py"}
        assert len(made.held) == len(sources) * len(COPIES)
        assert [canary for canary in canaries.values() if canary in history(p.shop)] == []


async def test_the_dump_of_a_sent_database_is_held_back_and_a_migration_is_not(tmp_path: Path):
    async with pair(tmp_path) as p:
        commit(p.shop, {".gitignore": "*.db\n"})
        with closing(sqlite3.connect(p.shop / "people.db")) as database, database:
            database.execute("CREATE TABLE people AS SELECT 'ana'")
        rows = "echo \"INSERT INTO people VALUES ('ana');\""
        script = f"mkdir migrations; {rows} > seed.sql; {rows} > migrations/1.sql"
        assert (await p.asks.results.branch(await run_with(p, script, "people.db"), None, "first")).held == ["seed.sql"]
        assert (await p.asks.results.branch(await run_with(p, script), None, "second")).held == []


async def test_all_is_held_back_if_a_private_file_is_neither_stored_nor_as_it_was_sent(tmp_path: Path):
    async with pair(tmp_path) as p:
        commit(p.shop, {".gitignore": "config/\n"})
        write(p.shop, {"config/prod.yml": SETTINGS})
        task = await run_with(p, "cp config/prod.yml copy; echo own > own", "config/prod.yml")
        mirror = p.asks.context.extra_mirror_of(task)
        assert mirror is not None
        shutil.rmtree(mirror.folder)
        assert (await p.asks.results.branch(task, None, "first")).held == ["copy"]
        write(p.shop, {"config/prod.yml": "password: Other9Word\n"})
        with pytest.raises(Refused, match="the changes of copy, own are held back"):
            await p.asks.results.branch(task, None, "second")


@pytest.fixture
def top(tmp_path: Path) -> Path:
    top = make_repository(tmp_path / "shop", {"a": "a\n"})
    for direction in ("clean", "smudge"):
        git(top, "config", f"filter.crypt.{direction}", "tr A-Za-z N-ZA-Mn-za-m")
    files = {"prod.yml": SETTINGS, "pay.csv": f"{CANARY}\n{LINES}".replace("line", "row")}
    commit(top, {".gitattributes": "prod.yml filter=crypt\npay.csv filter=crypt\n", **files})
    return top


async def test_a_job_leaves_its_copies_of_decrypted_files_uncommitted(top: Path, tmp_path: Path):
    job = await JobLine.start(top, tmp_path)
    edited = (top / "pay.csv").read_text().replace("row 7", "edited")
    await job.step({"prod.yml.orig": SETTINGS, "pay.bak": edited, "db.py": f"'{PASSWORD}'", "a": "localhost:5432"})
    with pytest.raises(Refused, match=r"db\.py, pay\.bak, prod\.yml\.orig"):
        await accept(job.line, job.end, "Merge the job", into="other")
    done = await accept(job.line, job.end, "Merge the job")
    assert done.uncommitted == ["db.py", "pay.bak", "prod.yml.orig"]
    assert git(top, "diff", "--name-only", "HEAD^", "HEAD") == "a"
    assert (top / "prod.yml.orig").read_text() == SETTINGS
    assert PASSWORD not in history(top)


@pytest.mark.parametrize("is_in_message", [False, True])
async def test_a_step_with_a_secret_is_neither_merged_nor_pushed(tmp_path: Path, is_in_message: bool):
    top = make_repository(tmp_path / "shop", {".gitignore": ".env\n"})
    write(top, {".env": SETTINGS})
    job = await JobLine.start(top, tmp_path)
    site = Site("github", "https://github.com", "ana/shop", "origin", "main", "old")
    branches = Branches(job.line, site, ForgeSettings())
    await branches.check_no_secrets(job.line.base.commit, await job.step({"a": "localhost:5432"}))
    if is_in_message:
        await job.step({"b": "b"}, f"Use {PASSWORD}")
    else:
        await job.step({"gone": SETTINGS})
        await job.step({"gone": None, "b": "b"})
    with pytest.raises(Refused, match="the message of" if is_in_message else "gone"):
        await branches.check_no_secrets(job.line.base.commit, job.end)
    await accept(job.line, job.end, "Merge the job")
    assert git(top, "diff", "--name-only", "HEAD^", "HEAD").split() == ["a", "b"]
    assert PASSWORD not in history(top)
