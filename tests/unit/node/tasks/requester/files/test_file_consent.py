"""A file whose content is in no commit goes only as far as an answer covers it."""

from __future__ import annotations

import gzip
import hashlib
import json
import shlex
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.base.messages.agents import AgentSpec
from node.base.operations.questions import CHOOSE, NO, YES, Answer, Answers, Question
from node.jobs.branch.base import take_base
from node.tasks.requester.files.change_answer import show_or_change
from node.tasks.requester.files.clone_answer import CloneAnswer, asked_id
from node.tasks.requester.files.declined_files import check_files
from node.tasks.requester.files.file_rule import is_approved
from node.tasks.requester.request import RunRequest
from node.tasks.several.dispatcher import Series
from node.tasks.state.task import Task
from tests.support.fakes.clone_answer import answer_clone
from tests.support.fakes.desk import Desk, call, open_desk, refused
from tests.support.fakes.private_project import CANARY, make_private
from tests.support.fakes.trees import git, make_repository, write
from tests.unit.node.tasks.requester.files.test_file_rule import MACHINES
from tests.unit.node.tasks.requester.files.test_sent_files import IGNORE, SECRET, sent

PERSON = Answers(is_person=True, asks=True)
DUMP = "INSERT INTO people VALUES (1, 'ana');"


async def answering(desk: Desk, answer: Answer, reason: str = "untracked", **fields: object) -> tuple[Task, Question]:
    """Start a task as a person who answers one kind of question so, and all others with no."""
    given: dict[str, Answer] = {}
    asked = []
    while True:
        try:
            task = await desk.start(answers=replace(PERSON, given=given), **fields)
        except Question as question:
            given[question.question["digest"]] = answer if question.reason == reason else Answer(NO)
            asked += [question] if question.reason == reason else []
        else:
            [only] = asked
            return task, only


async def files(desk: Desk, folder: Path, **paths: list[str]) -> None:
    await show_or_change(desk.context, call("task.files", **paths), folder)


def objects(desk: Desk, task: Task) -> str:
    """Return all that a task's tree and state have and HEAD has not."""
    repo = desk.folder(task) / "sent"
    tops = filter(None, (task.spec.tree, task.spec.git_state))
    ids = git(repo, "rev-list", "--objects", "--no-object-names", *tops).split()
    return git(repo, "show", *(name for name in ids if git(repo, "cat-file", "-t", name) == "blob"))


async def test_a_script_stops_at_a_private_file_and_each_flag_of_the_hint_answers(tmp_path):
    shop = make_repository(tmp_path / "shop", {**IGNORE, "src/a.py": ""})
    write(shop, {"my rows.sql": DUMP, "new.py": "pass"})
    async with open_desk(tmp_path) as desk:
        with pytest.raises(Refused, match=r"may be private: my rows\.sql$") as stop:
            await desk.start(cwd=shop / "src")
        assert "--yes" in stop.value.hint
        assert "my rows.sql" in sent(desk, await desk.start(cwd=shop, yes=True))
        assert "my rows.sql" in sent(desk, await desk.start(cwd=shop, with_paths=("my rows.sql",)))
        with refused("untracked"):
            await desk.start(cwd=shop)
        await files(desk, shop / "src", keep=shlex.split(stop.value.hint.rpartition("--keep")[2]))
        assert sent(desk, await desk.start(cwd=shop, yes=True)) == {"src/a.py", "new.py"}
        await files(desk, shop, send=["my rows.sql"])
        assert "my rows.sql" in sent(desk, await desk.start(cwd=shop))


async def test_a_new_log_is_named_and_stops_nothing(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {"debug.log": "started", "data/debug.log": "started", "data/a": "a"})
    async with open_desk(tmp_path) as desk:
        begun = await desk.tasks.start(RunRequest(desk.mini.node, ["true"], cwd=shop, with_paths=("data",)))
        assert sent(desk, begun.task) == {"data/a"}
        assert {row.path for row in begun.task.not_sent} == {"debug.log", "data/debug.log"}


async def test_a_yes_lasts_for_the_chosen_files_on_own_machines_only(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {"a.sql": DUMP, "b.sql": DUMP + " "})
    async with open_desk(tmp_path) as desk:
        task, _ = await answering(desk, Answer(CHOOSE, ["a.sql"]), cwd=shop)
        assert sent(desk, task) == {"a.sql"}
        write(shop, {"a.sql": DUMP * 2})
        task = await desk.start(cwd=shop, where=())
        assert sent(desk, task) == {"a.sql"}
        assert set(task.any_machine.only) == {desk.mini.node, desk.box.node}
        for _ in range(2):
            task, question = await answering(desk, Answer(YES), cwd=shop, node=desk.bens.node)
            assert question.question["text"].endswith("Send it this time?")


def test_a_yes_reaches_workers_only_if_its_question_named_them():
    answer = CloneAnswer(private={"own": False, "workers": True})
    reached = {
        name: {key for key in MACHINES if is_approved(answer, name, MACHINES[key])} for name in (*answer.private, "x")
    }
    assert reached == {"own": {"mini", "tower"}, "workers": {"mini", "tower", "worker", "ephemeral"}, "x": set()}


async def test_a_yes_that_showed_no_question_is_not_stored_and_covers_no_other_machine(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {"a.sql": DUMP})
    async with open_desk(tmp_path) as desk:
        unseen = Answers(agreed=["untracked"], is_person=True)
        request = RunRequest(desk.mini.node, ["true"], cwd=shop, where=(), answers=unseen)
        [draft] = await desk.tasks.submitter.prepare_together([request])
        assert draft.task.any_machine.only == (desk.mini.node,)
        with refused("untracked"):
            await desk.tasks.submitter.prepare_like(replace(request, node=desk.box.node, answers=Answers()), draft)


async def test_after_a_no_the_committed_version_of_a_decrypted_or_hidden_file_goes(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    make_private(shop)
    git(shop, "checkout", "unfinished.py")
    (shop / "notes.txt").unlink()
    write(shop, {"private/new.csv": f"{CANARY} of a new file", "old/pay.csv": (shop / "private/pay.csv").read_text()})
    git(shop, "rm", "-qf", "library")
    async with open_desk(tmp_path) as desk:
        task, question = await answering(desk, Answer(NO), cwd=shop, keep_dirty=True)
        asked = {row["path"] for row in question.question["paths"]}
        assert asked == {"assumed.ini", "skipped.ini", "private/pay.csv", "private/new.csv", "old/pay.csv"}
        assert CANARY not in objects(desk, task)
        for path in ("assumed.ini", "skipped.ini", "private/pay.csv"):
            stored = git(desk.folder(task) / "sent", "rev-parse", f"{task.spec.tree}:{path}")
            assert stored == git(shop, "rev-parse", f"HEAD:{path}")
        await check_files(desk.context, task, task.worker)
        again = await desk.start(cwd=shop)
        as_committed = {row.path for row in again.not_sent if "the committed version was sent" in row.why}
        assert as_committed == {"assumed.ini", "private/pay.csv", "skipped.ini"}


async def test_a_notebook_is_private_only_under_a_filter_that_may_encrypt_it(tmp_path):
    attributes = "*.ipynb filter=nbstripout\nprivate/* filter=crypt\n"
    shop = make_repository(tmp_path / "shop", {".gitattributes": attributes, "old.ipynb": "{}"})
    for driver in ("nbstripout", "crypt"):
        git(shop, "config", f"filter.{driver}.clean", "head -n 1")
    write(shop, {"old.ipynb": "an edit\nits output", "new.ipynb": "new", "private/pay.ipynb": "pay"})
    async with open_desk(tmp_path) as desk:
        task, question = await answering(desk, Answer(NO), cwd=shop)
        assert question.message.endswith(": private/pay.ipynb (decrypted or hidden from git)")
        assert "an edit" in objects(desk, task)
        assert "new.ipynb" in sent(desk, task)


async def test_a_no_to_a_tracked_file_reaches_its_staged_edit_and_a_waiting_task(tmp_path):
    shop = make_repository(tmp_path / "shop", {**IGNORE, "config/a.yml": "plain", "config/b.yml": "plain"})
    write(shop, {"config/a.yml": f"{CANARY} staged", "config/added.yml": f"{CANARY} added"})
    git(shop, "add", "-A")
    write(shop, {"config/a.yml": f"{CANARY} edited", "config/b.yml": "an ordinary edit"})
    async with open_desk(tmp_path) as desk:
        waiting = await desk.start(cwd=shop, keep_dirty=True)
        assert f"{CANARY} staged" in objects(desk, waiting)
        await answer_clone(desk.context, shop, kept=["config", "config/a.yml", "config/added.yml"])
        with refused("declined"):
            await check_files(desk.context, waiting, waiting.worker)
        found = objects(desk, await desk.start(cwd=shop, keep_dirty=True))
        assert CANARY not in found
        assert "an ordinary edit" in found, "a no to a folder leaves its tracked files alone"


async def test_the_files_in_a_folder_of_with_are_judged(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {".env": SECRET, "dist/a.js": f"// {SECRET}", "dist/b.js": "b", "data/pg/PG_VERSION": "15"})
    write(shop, {"data/pg/base/1": "rows", "local/secrets/a": "named"})
    write(tmp_path, {"common/.env": "A=1", "common/lib.py": "pass"})
    names = ("dist", "data", "../common", "local/secrets")
    async with open_desk(tmp_path) as desk:
        waiting = await desk.start(cwd=shop, with_paths=names, yes=True)
        task, question = await answering(desk, Answer(NO), cwd=shop, with_paths=names)
        assert {row["path"] for row in question.question["paths"]} == {"dist/a.js", "data/pg", "../common/.env"}
        assert sent(desk, task) == {"dist/b.js", "local/secrets/a"}
        stored = git(desk.context.extra_mirror_of(task).folder, "ls-tree", "-r", task.spec.extra_files.commit)
        assert "lib.py" in stored
        assert ".env" not in stored
        with refused("declined"):
            await check_files(desk.context, waiting, waiting.worker)
        await check_files(desk.context, task, task.worker)


async def test_a_no_to_an_ignored_file_holds_in_a_folder_of_with_despite_yes(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {"data/.env": SECRET, "data/a": "a"})
    async with open_desk(tmp_path) as desk:
        await answer_clone(desk.context, shop, asked=[asked_id("data/.env")])
        assert sent(desk, await desk.start(cwd=shop, with_paths=("data",), yes=True)) == {"data/a"}


async def test_a_yes_to_a_build_of_with_lasts_when_its_files_get_new_names(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {".env": SECRET, "dist/a1.js": f"// {SECRET}"})
    async with open_desk(tmp_path) as desk:
        await answering(desk, Answer(YES), cwd=shop, with_paths=("dist",))
        (shop / "dist/a1.js").rename(shop / "dist/a2.js")
        assert sent(desk, await desk.start(cwd=shop, with_paths=("dist",))) == {"dist/a2.js"}
        write(shop, {"dist/id_rsa": "a key"})
        with refused("untracked"):
            await desk.start(cwd=shop, with_paths=("dist",))


async def test_a_folder_without_git_is_judged_too(tmp_path):
    folder = tmp_path / "plain"
    write(folder, {".env": SECRET, "notes": f"see {SECRET}", "main.py": "pass"})
    async with open_desk(tmp_path) as desk:
        start = partial(desk.start, cwd=folder, with_paths=(".",))
        waiting = await start(yes=True)
        assert sent(desk, waiting) == {".env", "notes", "main.py"}
        with refused("untracked"):
            await start()
        await files(desk, folder, keep=[".env", "notes"])
        with refused("declined"):
            await check_files(desk.context, waiting, waiting.worker)
        task = await start()
        assert sent(desk, task) == {"main.py"}
        await check_files(desk.context, task, task.worker)


async def test_new_source_may_repeat_a_plain_setting_but_no_secret(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {".env": f"{SECRET}API=https://api.example.org/v1\n", "api.py": "URL = 'https://api.example.org/v1'"})
    async with open_desk(tmp_path) as desk:
        assert sent(desk, await desk.start(cwd=shop)) == {"api.py"}
        write(shop, {"api.py": "print('8f3kd92hsl20dk39sk')"})
        with pytest.raises(Refused, match=r"api\.py \(has a value of \.env\)"):
            await desk.start(cwd=shop)


async def test_a_denial_that_binds_commands_beats_every_yes(tmp_path):
    rules = {".hivemesh/rules": "deny path=.env\ndeny path=rows.csv\ndeny path=prices.csv\n", "prices.csv": "old"}
    shop = make_repository(tmp_path / "shop", IGNORE | rules)
    write(shop, {".env": CANARY, "rows.csv": f"{CANARY} rows", "prices.csv": f"{CANARY} prices"})
    async with open_desk(tmp_path) as desk:
        await answer_clone(desk.context, shop, despite_denial={".env": True, "rows.csv": True})
        task = await desk.start(cwd=shop, with_paths=(".env",), yes=True, agent=AgentSpec("claude", "look"))
        assert sent(desk, task) == set(rules)
        assert CANARY not in objects(desk, task)
        assert {".env", "rows.csv"} < sent(desk, await desk.start(cwd=shop, with_paths=(".env",)))


async def test_under_a_read_denial_a_file_goes_only_after_a_yes_that_names_it(tmp_path):
    denials = json.dumps({"permissions": {"deny": ["Read(./.env)", "Read(./Cargo.lock)"]}})
    shop = make_repository(tmp_path / "shop", {**IGNORE, ".claude/settings.json": denials, "Cargo.lock": "old"})
    write(shop, {".env": SECRET, "Cargo.lock": "a new lock"})
    async with open_desk(tmp_path) as desk:
        await answer_clone(desk.context, shop, paths=[".env"])
        fields = {"cwd": shop, "ignored": None, "agent": AgentSpec("claude", "look")}
        task = await desk.start(yes=True, **fields)
        assert ".env" not in sent(desk, task)
        assert "a new lock" in objects(desk, task)
        task, question = await answering(desk, Answer(YES), "denied", **fields)
        assert "Read(./.env)" in question.message
        assert ".env" in sent(desk, task)
        assert ".env" in sent(desk, await desk.start(**fields))


@pytest.mark.parametrize("picked", [[], ["data/a.tgz"]])
async def test_in_a_split_run_a_machine_gets_no_private_file_by_the_yes_for_another(tmp_path, picked):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {"data/a": "a"})
    archives = ["data/a.tgz", "data/b.tgz"]
    for path in archives:
        (shop / path).write_bytes(gzip.compress(path.encode()))
    async with open_desk(tmp_path) as desk:
        fields = {"cwd": shop, "with_paths": ("data",)}
        await answering(desk, Answer(YES), **fields)
        _, question = await answering(desk, Answer(NO), node=desk.bens.node, **fields)
        answers = replace(PERSON, given={question.question["digest"]: Answer(CHOOSE, picked)}, asks=False)
        nodes = (desk.mini.node, desk.bens.node)
        requests = [RunRequest(node, ["true"], answers=answers, **fields) for node in nodes]
        with ExitStack() as kept:
            series = Series(desk.context, desk.tasks.submitter, kept)
            for draft in await desk.tasks.submitter.prepare_together(requests):
                series.take(draft)
            assert [sent(desk, draft.task) for draft in series.drafts] == [{"data/a", *archives}, {"data/a", *picked}]


@pytest.mark.parametrize("folder", ["../design-tokens", "../password-service"])
async def test_a_word_in_the_name_of_a_folder_is_no_yes_to_its_private_files(tmp_path, folder):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {f"{folder}/.env": SECRET, f"{folder}/lib.js": "plain"})
    async with open_desk(tmp_path) as desk:
        with pytest.raises(Refused, match=rf"may be private: {folder}/\.env$"):
            await desk.start(cwd=shop, with_paths=(folder,))


async def test_a_yes_to_an_archive_or_a_copy_covers_only_its_like_and_the_question_says_so(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {".env": SECRET, "prod.key": CANARY, "data/a": "a"})
    (shop / "data/v1.tgz").write_bytes(gzip.compress(b"one"))
    async with open_desk(tmp_path) as desk:
        await answer_clone(desk.context, shop, kept=["prod.key"])
        start = partial(desk.start, cwd=shop, with_paths=("data",))
        _, question = await answering(desk, Answer(YES), cwd=shop, with_paths=("data",))
        (shop / "data/v2.tgz").write_bytes(gzip.compress(b"two"))
        assert "data/v2.tgz" in sent(desk, await start())
        write(shop, {"data/a": SECRET})
        with refused("untracked"):
            await start()
        await answering(desk, Answer(YES), cwd=shop, with_paths=("data",))
        write(shop, {"data/a": CANARY})
        with refused("untracked"):
            await start()
        assert "future files: data/ (archives)" in question.question["text"]


async def test_a_link_to_a_folder_elsewhere_can_be_declined(tmp_path):
    shop = make_repository(tmp_path / "shop", {".gitignore": "data\n"})
    write(tmp_path, {"disk/rows.csv": "rows"})
    (shop / "data").symlink_to(tmp_path / "disk")
    async with open_desk(tmp_path) as desk:
        assert (await show_or_change(desk.context, call("task.files", keep=["data"]), shop))["kept"] == ["data"]


async def test_send_answers_for_the_untracked_folder_of_a_database(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {"pg/PG_VERSION": "15", "pg/base/1": "rows"})
    async with open_desk(tmp_path) as desk:
        with pytest.raises(Refused, match=r"pg \(a database\)"):
            await desk.start(cwd=shop)
        await files(desk, shop, send=["pg"])
        assert sent(desk, await desk.start(cwd=shop)) == {"pg/PG_VERSION", "pg/base/1"}


async def test_after_a_no_to_a_file_of_lfs_its_edit_stays_and_its_committed_content_goes(tmp_path):
    def pointer(text: str) -> tuple[str, str]:
        name = hashlib.sha256(text.encode()).hexdigest()
        return name, f"version https://git-lfs.github.com/spec/v1\noid sha256:{name}\nsize {len(text)}\n"

    name, stored = pointer("old rows")
    committed = {".gitattributes": "*.bin filter=lfs\n", "a.bin": stored, "b.bin": pointer("x" * len(CANARY))[1]}
    shop = make_repository(tmp_path / "shop", committed)
    write(shop, {f".git/lfs/objects/{name[:2]}/{name[2:4]}/{name}": "old rows", "a.bin": "new", "b.bin": CANARY})
    async with open_desk(tmp_path) as desk:
        await files(desk, shop, keep=["a.bin", "b.bin"])
        task = await desk.start(cwd=shop)
        assert "old rows" in objects(desk, task)
        assert CANARY not in objects(desk, task)


async def test_a_machine_that_takes_no_work_needs_no_yes_for_a_job(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {"a.sql": DUMP})
    async with open_desk(tmp_path) as desk:
        await files(desk, shop, send=["a.sql"])
        desk.laptop.fleet.machine("relay", roles=("relay",))
        await take_base(desk.context, "job", shop, setup_yes=None)
        desk.laptop.fleet.machine("worker", roles=("worker",))
        with refused("untracked"):
            await take_base(desk.context, "job", shop, setup_yes=None)


async def test_a_no_of_a_person_who_may_store_no_answer_stops_the_task(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {"a.sql": DUMP})
    limited = replace(PERSON, is_limited=True)
    async with open_desk(tmp_path) as desk:
        with pytest.raises(Question) as asked:
            await desk.start(cwd=shop, answers=limited)
        digest = asked.value.question["digest"]
        with refused("untracked"):
            await desk.start(cwd=shop, answers=replace(limited, given={digest: Answer(NO)}))
        assert desk.tasks.listed() == []
        assert "a.sql" in sent(desk, await desk.start(cwd=shop, answers=replace(limited, given={digest: Answer(YES)})))
