"""Which ignored files go: copies of withheld files, archives, traces and generated code."""

from __future__ import annotations

import gzip
import io
import subprocess
import tarfile
import zipfile
from collections.abc import Mapping
from pathlib import Path

import pytest

from node.tasks.requester import whole_folder, withheld_copies
from node.tasks.requester.archive_members import list_members_untrusted
from node.tasks.requester.sent_list import fold_paths
from node.tasks.requester.whole_folder import (
    COPY,
    DECLINED,
    SECRET,
    WholeFolder,
    choose_parts,
    find_clashing,
    find_parts,
)
from node.tasks.requester.withheld_copies import TrackedFiles

PASSWORD = b"db.password=Walrus7Tusk\n"


def put(top: Path, files: Mapping[str, bytes]) -> None:
    for path, content in files.items():
        (top / path).parent.mkdir(parents=True, exist_ok=True)
        (top / path).write_bytes(content)


def git(top: Path, *words: str) -> list[str]:
    return subprocess.run(["git", *words], cwd=top, capture_output=True, text=True, check=True).stdout.splitlines()


def project(top: Path, tracked: Mapping[str, bytes], ignored: Mapping[str, bytes]) -> None:
    git(top, "init", "-q")
    put(top, {**tracked, ".gitignore": b"*"})
    git(top, "add", "-f", ".")
    put(top, ignored)


def choose(top: Path, sent: tuple[str, ...] = (), declined: tuple[str, ...] = ()) -> WholeFolder:
    ignored = git(top, "ls-files", "--others", "--exclude-standard", "--ignored", "--directory")
    parts = find_parts(top, ignored, sent, declined, lambda: TrackedFiles(str(top), git(top, "ls-files", "--stage")))
    return choose_parts(parts, is_same_system=True, is_rebuilt=lambda path: False, clashing=find_clashing(parts))


def zipped(files: Mapping[str, bytes]) -> bytes:
    with zipfile.ZipFile(stream := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as archive:
        for path, content in files.items():
            archive.writestr(path, content)
    return stream.getvalue()


def tarred(files: Mapping[str, bytes]) -> bytes:
    with tarfile.open(fileobj=(stream := io.BytesIO()), mode="w:gz") as archive:
        for path, content in files.items():
            member = tarfile.TarInfo(path)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    return stream.getvalue()


def test_a_copy_keeps_its_build_here_until_the_original_is_sent(tmp_path: Path):
    original = "src/application-local.properties"
    builds = {"target/classes/application-local.properties": PASSWORD, "target/a.class": b"a", "web/dist/b.js": b"b"}
    project(tmp_path, {"src/A.java": b"", "web/b.ts": b""}, {original: PASSWORD, **builds})
    whole = choose(tmp_path)
    assert set(whole.files) == {"web/dist/b.js"}
    assert whole.left_out["target/classes/application-local.properties"] == COPY
    assert set(choose(tmp_path, sent=(original,)).files) == set(builds)


def test_a_file_is_judged_again_when_a_withheld_one_changes_and_else_is_not_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(withheld_copies, "SETTLED_NS", -(10**12))
    project(tmp_path, {}, {"secrets/a": b"one", "notes": b"two", "a.zip": zipped({"a.txt": b""})})
    assert set(choose(tmp_path).files) == {"notes", "a.zip"}
    (tmp_path / "secrets/a").unlink()
    put(tmp_path, {"secrets/b": b"two"})
    assert choose(tmp_path).left_out["notes"] == COPY
    for module in (whole_folder, withheld_copies):
        monkeypatch.delattr(module, "read_plain")
    assert set(choose(tmp_path).files) == {"a.zip"}


def test_a_copy_from_a_large_withheld_folder_stays_and_past_the_limit_everything_does(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    many = {f"secrets/{number}": b"" for number in range(1_100)}
    project(tmp_path, {}, many | {"secrets/deep/last": b"private", "copy": b"private", "other": b"plain"})
    assert set(choose(tmp_path).files) == {"other"}
    monkeypatch.setattr(withheld_copies, "ENTRIES_MAX", 1_000)
    whole = choose(tmp_path)
    assert (whole.files, whole.left_out["other"]) == ({}, whole_folder.UNSEARCHED)


def test_empty_files_and_copies_of_tracked_ones_are_not_private(tmp_path: Path):
    tracked = {".env.example": b"A=1\n", "src/V1.sql": b"select 1", "src/fixture.yml": b"old", "src/other": PASSWORD}
    ignored = {".env": b"A=1\n", ".env.local": b"", "auth.json": b"{}\n", "data/fixture.yml": b"token: Walrus7\n"}
    plain = {"target/V1.sql": b"select 1", "target/env": b"A=1\n", "data/empty": b"", "data/a.json": b"{}\n"}
    project(tmp_path, tracked, ignored | plain | {"data/renamed": PASSWORD})
    put(tmp_path, {"src/fixture.yml": ignored["data/fixture.yml"]})
    assert set(choose(tmp_path).left_out) == {".env", ".env.local", "auth.json"}


def test_archives_logs_and_core_dumps_are_private_but_an_ordinary_build_is_not(tmp_path: Path):
    library = {"org/a/Credentials.class": b"", "org/a/schema.sql": b"", "roots.pem": b"", "config.yml": b"tracked"}
    private = {
        "local.yml": PASSWORD,
        "src/config.yml": PASSWORD,
        "deploy.zip": zipped({"app/.env": b"A=1"}),
        "old.tar.gz": tarred({"home/.ssh/id_rsa": b"1"}),
        "lib.jar": zipped({"BOOT-INF/classes/local.yml": b"filtered"}),
        "local.yml.gz": gzip.compress(PASSWORD),
        "cut.zip": zipped({"a": b"1"})[:30],
        "data.7z": b"7z\xbc\xaf\x27\x1c\0",
        "server.log.1": b"GET /",
        "core": b"\x7fELF" + bytes(12) + b"\x04\0",
    }
    plain = {
        "target/app.jar": zipped(library),
        "target/broken.jar": b"PK\x03\x04",
        "target/build.log": b"ok",
        "dist/app.tar.gz": tarred({"app/schema.sql": b"tracked"}),
        "rows.csv.gz": gzip.compress(b"1,2"),
        "fixtures.zip": zipped({"a/rows.csv": b"1"}),
        "app": b"\x7fELF" + bytes(12) + b"\x02\0",
    }
    project(tmp_path, {"config.yml": b"tracked", "schema.sql": b"", "src/a": b""}, private | plain)
    whole = choose(tmp_path)
    assert (set(whole.files), whole.left_out) == (set(plain), dict.fromkeys(private, SECRET))


def test_an_archive_with_a_huge_header_is_unreadable():
    header = tarfile.TarInfo("a")
    header.type, header.size = tarfile.GNUTYPE_LONGNAME, 1 << 32
    assert list_members_untrusted("a.tgz", gzip.compress(header.tobuf() + bytes(4096))) is None
    assert list_members_untrusted("a.tgz", tarred({"a": b"12", "b/c": b""})) == {"a": 2, "b/c": 0}


@pytest.mark.parametrize(
    ("line", "is_private"),
    [
        ("  password: 'password',", False),
        ('  "refresh_token": "refresh_token"', False),
        ("  password: string", False),
        (f"wasm = '{'Qq' * 60}+EAAA{'Ag0' * 20}/{'Qq' * 60}'", False),
        (f"square = 'EAAA{'Ag0' * 20}'", True),
        ("  password: 'password1',", True),
        ("  password: 'password', secret: 'Walrus7Tusk'", True),
        ("  // ghp_" + "Walrus7Tusk0" * 3, True),
    ],
)
def test_a_private_file_keeps_its_generated_folder_here_and_no_other(tmp_path: Path, line: str, is_private: bool):
    others = {"dist/a.js": b"a", "data/rows.csv": b"1"}
    generated = {"src/client/fields.ts": f"/* Code generated by a tool */\n{line}\n".encode(), "src/client/b.ts": b"b"}
    project(tmp_path, {"src/a.ts": b""}, others | generated | {"data/local.yml": PASSWORD})
    assert set(choose(tmp_path).files) == set(others if is_private else others | generated)


def test_a_declined_path_and_its_copies_stay_here(tmp_path: Path):
    ignored = {"data/pay.csv": b"ana,9", "data/rows.csv": b"1", "old.csv": b"ana,9", "src/a.out": b"2", "up/a": b"3"}
    project(tmp_path, {"src/a": b""}, ignored)
    whole = choose(tmp_path, declined=("data/pay.csv", "src", "up"))
    assert set(whole.files) == {"data/rows.csv"}
    assert whole.left_out == {"old.csv": COPY, **dict.fromkeys(("data/pay.csv", "src/", "up/"), DECLINED)}


def test_parts_whose_names_differ_only_by_case_are_left_out(tmp_path: Path):
    project(tmp_path, {}, {"a": b"1", "A": b"2", "data/x/a": b"3", "data/X/b": b"4", "other": b"5"})
    if (tmp_path / "a").read_bytes() != b"1":
        pytest.skip("needs a disk that tells case")
    assert set(choose(tmp_path).files) == {"other"}


def test_a_list_opens_the_small_folders():
    paths = ["pay.csv", "data/a", "data/empty/", *(f"apps/{app}/dist/{number}" for app in "ab" for number in range(50))]
    rows = {row["path"]: row["files"] for row in fold_paths(paths)}
    assert rows == {"apps/a/dist/": 50, "apps/b/dist/": 50, "data/a": 1, "data/empty/": 1, "pay.csv": 1}
