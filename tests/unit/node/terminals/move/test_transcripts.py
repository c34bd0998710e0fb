"""The files of a conversation on both machines."""

from __future__ import annotations

import fcntl
import json
from pathlib import Path

import pytest

from mesh.base.errors import PeerFault, Refused
from node.base.agents import move_files
from node.base.agents.claude.move import ClaudeFolders
from node.base.agents.codex.move import CodexFolders
from node.base.agents.move_files import MAIN, fork_id, is_uuid
from node.terminals.move.service import movable_folders
from node.terminals.move.session_files import may_travel
from tests.process.lessons import SECRETS

SESSION, OTHER, HELPER = (f"0000000{number}-0000-7000-8000-000000000000" for number in range(3))


def write(path: Path, *rows: dict) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(json.dumps(row) + "\n" for row in rows))
    return path


def said(uuid: str) -> dict:
    return {"type": "user", "uuid": uuid, "message": {"role": "user"}}


def rollout(home: Path, thread: str, *rows: dict, **meta: object) -> Path:
    return write(
        home / f"sessions/2026/01/01/rollout-x-{thread}.jsonl",
        {"type": "session_meta", "payload": {"id": thread, **meta}},
        *rows,
    )


@pytest.mark.parametrize(
    "name",
    [
        "../x.jsonl",
        "/etc/passwd",
        "subagents/../agent-a.jsonl",
        "tool-results/..",
        "tool-results/.hidden",
        "settings.json",
        "main\n",
        "",
    ],
)
def test_a_name_cannot_leave_the_sessions_folder(name: str):
    for agent in ("claude", "codex"):
        with pytest.raises(PeerFault):
            movable_folders(agent, ()).check_name_untrusted(name)


def test_an_installation_that_was_cut_off_is_completed_and_replaces_nothing(tmp_path: Path):
    source, target = (ClaudeFolders([tmp_path / name]) for name in "ab")
    main = write(tmp_path / f"a/projects/x/{SESSION}.jsonl", said("1"), said("2"))
    write(main.with_suffix("") / "subagents/agent-a1.jsonl", said("3"))
    result = write(main.with_suffix("") / "tool-results/long.txt", {"first": 1})
    (main.with_suffix("") / "tool-results/link.txt").symlink_to(main)
    files = source.files(SESSION, ())
    assert list(files) == [MAIN, "subagents/agent-a1.jsonl", "tool-results/long.txt"]
    target.install(SESSION, Path("/srv/my shop"), files, {})
    stored = tmp_path / f"b/projects/-srv-my-shop/{SESSION}.jsonl"
    whole = stored.read_bytes().splitlines()
    stored.write_bytes(stored.read_bytes()[:-10])
    write(result, {"second": 1})
    target.install(SESSION, Path("/srv/my shop"), files, {})
    assert stored.read_bytes().splitlines()[::2] == whole
    assert "first" in (stored.with_suffix("") / "tool-results/long.txt").read_text()
    assert len((stored.with_suffix("") / "subagents/agent-a1.jsonl").read_bytes().splitlines()) == 1


def test_a_fork_of_codex_is_read_with_the_history_in_its_parents_file(tmp_path: Path):
    parent = rollout(tmp_path, OTHER, {"n": 1}, {"n": "after the fork"})
    base = {"thread_id": OTHER, "end_byte_offset": parent.read_bytes().index(b'{"n": "after')}
    lines = CodexFolders([tmp_path]).read(rollout(tmp_path, SESSION, {"n": 2}, history_base=base))
    assert [json.loads(line).get("n") for line in lines] == [None, 1, 2]
    with pytest.raises(Refused, match="forks"):
        list(CodexFolders([tmp_path]).read(rollout(tmp_path, OTHER, history_base=base)))


def test_a_sub_agent_of_codex_cannot_take_the_id_of_another_session(tmp_path: Path):
    folders = CodexFolders([tmp_path])
    rollout(tmp_path, OTHER, session_id=OTHER)
    rollout(tmp_path, HELPER, session_id=SESSION)
    folders.check_free(SESSION, [MAIN, HELPER])
    for name in (OTHER, SESSION):
        with pytest.raises(Refused, match="in use"):
            folders.check_free(SESSION, [MAIN, name])


def test_a_session_that_codex_has_loaded_is_seen(tmp_path: Path):
    folders = CodexFolders([tmp_path])
    with write(tmp_path / f"thread-writer-locks/{SESSION}.lock").open() as lock:
        assert not folders.is_loaded(SESSION)
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert folders.is_loaded(SESSION)


def test_default_mode_keeps_stricter_settings_of_codex_only(tmp_path: Path):
    folders = CodexFolders([tmp_path])
    (tmp_path / "config.toml").write_text('approval_policy = "never"\nsandbox_mode = "danger-full-access"')
    assert folders.default_mode() == ("--ask-for-approval", "on-request", "--sandbox", "workspace-write")
    (tmp_path / "config.toml").write_text('approval_policy = "untrusted"\nsandbox_mode = "read-only"')
    assert folders.default_mode() == ("--sandbox", "read-only")


def test_limits_refuse_and_never_cut(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    folders, main = ClaudeFolders([tmp_path]), write(tmp_path / f"projects/x/{SESSION}.jsonl", said("1"))
    monkeypatch.setattr(move_files, "LINE_BYTES_MAX", 10)
    with pytest.raises(Refused, match="one of its rows"):
        list(folders.read(main))
    monkeypatch.setattr(move_files, "CONVERSATION_BYTES_MAX", 10)
    with pytest.raises(Refused, match="it is larger"):
        folders.files(SESSION, ())


def test_the_ids_of_forks_differ():
    ids = {fork_id(bytes([number]) * 16, old) for number in range(2) for old in (SESSION, SESSION.replace("-7", "-4"))}
    assert len(ids) == 4
    assert all(map(is_uuid, ids))


def test_a_sender_cannot_name_another_plan_and_a_secret_one_stays(tmp_path: Path):
    source, target = (ClaudeFolders([tmp_path / name]) for name in "ab")
    write(tmp_path / f"a/projects/x/{SESSION}.jsonl", said("1") | {"slug": "taken"})
    plan, foreign = (write(tmp_path / f"{name}/plans/taken.md", {"of": name}) for name in "ab")
    history = write(tmp_path / f"a/file-history/{SESSION}/x@v1", {}).parent
    files = source.files(SESSION, ())
    target.install(SESSION, Path("/shop"), files | source.plan_and_todos(SESSION), {})
    assert json.loads(foreign.read_text()) == {"of": "b"}
    assert target.plan_and_todos(SESSION)["plan"].read_text() == plan.read_text()
    plan.write_text(f"export API_TOKEN={SECRETS[1]}")
    assert not may_travel(plan)
    assert [path for _, path in source.staying(SESSION, files)] == [plan, history]
