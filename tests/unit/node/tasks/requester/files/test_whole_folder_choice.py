"""Which ignored files go: copies of withheld files, archives, traces and generated code."""

from __future__ import annotations

import gzip
import io
import random
import subprocess
import tarfile
import zipfile
from collections.abc import Collection, Mapping
from pathlib import Path

import pytest

from node.base.pieces import PieceSearch
from node.tasks.requester.files import archive_members, tracked_files, whole_folder, withheld_copies
from node.tasks.requester.files.archive_members import unpack_untrusted
from node.tasks.requester.files.sent_list import fold_paths
from node.tasks.requester.files.tracked_files import TrackedFiles
from node.tasks.requester.files.whole_folder import DECLINED, Part, WholeFolder, choose_parts, find_clashing, find_parts
from node.tasks.requester.files.withheld_copies import COPY, NAMESAKE, SECRET, UNSEARCHED, VALUE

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


def search(
    top: Path, sent: tuple[str, ...] = (), declined: tuple[str, ...] = (), allowed: Collection[bytes] = ()
) -> list[Part]:
    def run_git(words: list[str], feed: bytes) -> bytes:
        return subprocess.run(["git", *words], cwd=top, input=feed, capture_output=True, check=False).stdout

    ignored = git(top, "ls-files", "--others", "--exclude-standard", "--ignored", "--directory")
    return find_parts(top, ignored, sent, declined, lambda: TrackedFiles(str(top), run_git), allowed)


def choose(
    top: Path, sent: tuple[str, ...] = (), declined: tuple[str, ...] = (), allowed: Collection[bytes] = ()
) -> WholeFolder:
    parts = search(top, sent, declined, allowed)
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
    monkeypatch.setattr(tracked_files, "SETTLED_NS", -(10**12))
    project(tmp_path, {}, {"secrets/a": b"one", "notes": b"two", "dist/a.zip": zipped({"a.txt": b""})})
    assert set(choose(tmp_path).files) == {"notes", "dist/a.zip"}
    (tmp_path / "secrets/a").unlink()
    put(tmp_path, {"secrets/b": b"two"})
    assert choose(tmp_path).left_out["notes"] == COPY
    for module in (whole_folder, withheld_copies, tracked_files):
        monkeypatch.delattr(module, "read_plain")
    assert set(choose(tmp_path).files) == {"dist/a.zip"}


def test_a_large_file_is_searched_across_its_pieces_and_again_for_a_new_value(tmp_path: Path):
    rows = random.Random(1).randbytes(1 << 20).hex().encode()
    boundary = next(PieceSearch(len, 0).results(rows))
    value = rows[boundary - 10 : boundary + 10]
    project(tmp_path, {}, {".env": b"A=another-long-value", "rows": rows})
    assert set(choose(tmp_path).files) == {"rows"}
    put(tmp_path, {".env": b"A=" + value})
    assert choose(tmp_path).left_out["rows"] == VALUE


def test_a_copy_from_a_large_withheld_folder_stays_and_past_the_limit_everything_does(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    many = {f"secrets/{number}": b"" for number in range(1_100)}
    project(tmp_path, {}, many | {"secrets/deep/last": b"private", "copy": b"private", "other": b"plain"})
    assert set(choose(tmp_path).files) == {"other"}
    monkeypatch.setattr(withheld_copies, "ENTRIES_MAX", 1_000)
    whole = choose(tmp_path)
    assert (whole.files, whole.left_out["other"]) == ({}, UNSEARCHED)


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
        "rows.csv.gz": gzip.compress(b"1,2"),
        "fixtures.zip": zipped({"a/rows.csv": b"1"}),
        "cut.zip": zipped({"a": b"1"})[:30],
        "data.7z": b"7z\xbc\xaf\x27\x1c\0",
        "server.log.1": b"GET /",
        "core": b"\x7fELF" + bytes(12) + b"\x04\0",
    }
    plain = {
        "target/app.jar": zipped(library),
        "target/build.log": b"ok",
        "dist/app.tar.gz": tarred({"app/schema.sql": b"tracked"}),
        "dist/a.js.gz": gzip.compress(b"a"),
        "app": b"\x7fELF" + bytes(12) + b"\x02\0",
    }
    project(tmp_path, {"config.yml": b"tracked", "schema.sql": b"", "src/a": b""}, private | plain)
    whole = choose(tmp_path)
    assert (set(whole.files), whole.left_out) == (set(plain), dict.fromkeys(private, SECRET))


def test_an_archive_with_a_huge_header_or_content_is_unreadable(monkeypatch: pytest.MonkeyPatch):
    header = tarfile.TarInfo("a")
    header.type, header.size = tarfile.GNUTYPE_LONGNAME, 1 << 32
    assert unpack_untrusted("a.tgz", gzip.compress(header.tobuf() + bytes(4096))) is None
    assert ("a.tgz/a/b/c", b"12") in unpack_untrusted("a.tgz", tarred({"b/c": b"12"}))
    monkeypatch.setattr(archive_members, "UNPACKED_BYTES_MAX", 1_000)
    assert unpack_untrusted("a.zip", zipped({"a": bytes(600), "b": bytes(600)})) is None


@pytest.mark.parametrize(
    ("path", "content", "why"),
    [
        ("dist/a.js", b"fetch('https://shop.internal/v2')", VALUE),
        ("dist/a.js", b"xxWalrus7Tuskxx", VALUE),
        ("dist/a.js", b"case='AB12-3456-7890'", VALUE),
        ("dist/a.js", b"host='db.behind.the.link'", VALUE),
        ("dist/a.js", b"mode='production', docs='https://docs.example.org'", None),
        ("data/notes", b"see https://shop.internal/v2", VALUE),
        ("data/march.csv", b"an older one", NAMESAKE),
        ("data/README.md", b"another", None),
        ("target/classes/local.properties", b"pin=1", NAMESAKE),
        ("target/a.war", zipped({"lib/b.jar": zipped({"B.class": b"\0Walrus7Tusk" * 9})}), VALUE),
        ("target/a.jar", zipped({"renamed": b"ana,9"}), COPY),
        ("dist/a.tgz", tarred({"x/march.csv": b"an older one"}), NAMESAKE),
        ("dist/a.tgz", tarred({"x/id_rsa": b"1"}), SECRET),
        ("dist/a.7z", b"7z\xbc\xaf\x27\x1c\0", UNSEARCHED),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_the_content_a_name_or_a_value_of_a_withheld_file_keeps_another_here(
    tmp_path: Path, path: str, content: bytes, why: str | None
):
    env = b'NODE_ENV=production\r\nexport SHOP="https://shop.internal/v2" # a\r\nDOCS=https://docs.example.org\r\n'
    patients = {"patients/march.csv": b"ana,9", "patients/a.csv": b"bo,AB12-3456-7890", "patients/README.md": b"a"}
    put(tmp_path, {"shared": b"HOST=db.behind.the.link # a", "top/src/local.properties": PASSWORD})
    top = tmp_path / "top"
    project(top, {"README.md": b"https://docs.example.org", "src/a": b""}, patients | {".env": env, path: content})
    git(top, "rm", "-q", "--cached", "src/local.properties")
    (top / ".env.local").symlink_to("../shared")
    whole = choose(top, declined=("patients",))
    assert (whole.left_out.get(path), path in whole.files) == (why, why is None)


def test_a_yes_to_a_build_covers_the_values_that_it_had(tmp_path: Path):
    env = b"SHOP=https://shop.internal\nBANK=https://bank.internal\n"
    project(tmp_path, {}, {".env": env, "dist/a.js": b"https://shop.internal", "notes": b"https://shop.internal"})
    [build] = [part for part in search(tmp_path) if part.marks]
    assert (build.root, build.cause) == ("dist/", "dist/a.js: has a value of .env")
    put(tmp_path, {"dist/b.js": b"again https://shop.internal", "out/c.js": b"also https://shop.internal"})
    assert set(choose(tmp_path, allowed=build.marks).files) == {"dist/a.js", "dist/b.js"}
    put(tmp_path, {"dist/b.js": b"https://bank.internal"})
    assert choose(tmp_path, allowed=build.marks).files == {}


def test_a_link_with_a_private_name_goes_only_if_its_target_is_tracked(tmp_path: Path):
    project(tmp_path, {"defaults": b"A=1"}, {"mine": b"A=2"})
    (tmp_path / ".env").symlink_to("defaults")
    (tmp_path / ".env.local").symlink_to("mine")
    whole = choose(tmp_path)
    assert (set(whole.files), whole.left_out) == ({".env"}, {".env.local": SECRET, "mine": COPY})


def test_the_index_finds_what_a_plain_search_finds():
    chance = random.Random(1)
    for _ in range(300):
        content = bytes(chance.choices(b"ab", k=chance.randrange(60)))
        values = {content[at : at + chance.randrange(6, 20)] for at in range(0, len(content), 3)}
        values |= {bytes(chance.choices(b"ab", k=12)) for _ in range(20)}
        assert withheld_copies.ValueIndex(values).find(content) == {value for value in values if value in content}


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


@pytest.mark.parametrize(
    "before", ["".join(f"KEY_{n}=Seal{n}Fin\n" for n in range(501)), "# a comment\n" * 6_000], ids=["many", "long"]
)
def test_a_value_past_the_limits_of_the_search_keeps_its_build_here(tmp_path: Path, before: str):
    ignored = {".env": f"{before}VITE_MAPS_KEY=Orca5Fin\n".encode(), "dist/a.js": b"key='Orca5Fin'"}
    project(tmp_path, {"a.ts": b""}, ignored)
    folder = choose(tmp_path)
    assert (folder.files, "dist/" in folder.left_out) == ({}, True)
