"""Mirrors are taken over from the worker's settings, and logins are not."""

from __future__ import annotations

import tomllib
from pathlib import Path
from xml.etree import ElementTree

import pytest

from node.tasks.environment.registries import java_settings, read_registries, show_mirror

LOGIN = "ana:CANARY@"
SETTINGS = {
    ".config/pip/pip.conf": (
        f"[global]\nindex_url = http://{LOGIN}pip.lan:3141/simple\nextra-index-url =\n"
        "    https://more.lan/simple?token=CANARY\n"
    ),
    ".config/uv/uv.toml": f'# CANARY\n[[index]]\nurl = "https://{LOGIN}uv.lan/simple"\ndefault = true\n',
    ".npmrc": (
        'registry = "http://npm.lan:4873/"\n@us:registry=https://scope.lan\n//npm.lan:4873/:_authToken=CANARY\n'
        ";registry=http://old.lan\n"
    ),
    ".yarnrc.yml": 'npmAuthToken: CANARY\nnpmRegistryServer: "https://yarn.lan"\n',
    ".bunfig.toml": '[install]\nregistry = { url = "https://bun.lan", token = "CANARY" }\n',
    ".cargo/config.toml": (
        '[source.crates-io]\nreplace-with = "ours"\n[source.ours]\nregistry = "sparse+https://cargo.lan/"\n'
        '[registry]\ntoken = "CANARY"\n'
    ),
    ".config/go/env": f"GOPROXY=https://{LOGIN}go.lan,direct\nGOAUTH=CANARY\n",
    ".m2/settings.xml": '<settings xmlns="urn:x"><servers><server><password>CANARY</password></server></servers>'
    "<mirrors><mirror><id>a</id><mirrorOf>*</mirrorOf><url>https://maven.lan/m2</url></mirror></mirrors></settings>",
    ".gradle/init.d/a.gradle": "// see 'https://docs.lan'\nurl 'https://gradle.lan/m2'\npassword 'CANARY'\n",
    ".bundle/config": (
        '---\nBUNDLE_MIRROR__HTTPS://RUBYGEMS__ORG/: "https://gems.lan"\nBUNDLE_GEMS__LAN: "ana:CANARY"\n'
    ),
}
HOSTS = {
    "pip.lan:3141",
    "npm.lan:4873",
    *(f"{name}.lan:443" for name in ("more", "uv", "scope", "yarn", "bun", "cargo", "go", "maven", "gradle", "gems")),
}


def home_with(folder: Path, files: dict[str, str]) -> dict[str, str]:
    for path, text in files.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_bytes(text.encode())
    return {"HOME": str(folder)}


@pytest.mark.parametrize(("start", "end"), [("", "\n"), ("\ufeff", "\r\n")])
def test_each_tools_mirror_is_written_anew_without_its_login(tmp_path: Path, start: str, end: str):
    found = read_registries(
        home_with(tmp_path, {path: start + text.replace("\n", end) for path, text in SETTINGS.items()})
    )
    assert {host for host in found.hosts if ".lan:" in host} == HOSTS
    assert "CANARY" not in repr(found)
    assert tomllib.loads(found.files[".cargo/config.toml"]) == {
        "source": {"crates-io": {"replace-with": "ours"}, "ours": {"registry": "sparse+https://cargo.lan/"}}
    }
    assert tomllib.loads(found.files[".config/uv/uv.toml"]) == {
        "index": [{"url": "https://uv.lan/simple", "default": True}]
    }
    assert found.env["GOPROXY"] == "https://go.lan,direct"
    maven = ElementTree.fromstring(java_settings("/home/task", 907, found.maven_mirrors)[0][".m2/settings.xml"])
    assert (maven.findtext("mirrors/mirror/url"), maven.findtext("proxies/proxy/port")) == (
        "https://maven.lan/m2",
        "907",
    )


def test_broken_settings_count_as_absent(tmp_path: Path):
    assert read_registries(home_with(tmp_path, dict.fromkeys(SETTINGS, "[<\0 = : http://a:99999/"))) == read_registries(
        {"HOME": "/nonexistent"}
    )


def test_a_file_of_certificates_is_shown_unless_it_holds_a_key(tmp_path: Path):
    own = home_with(
        tmp_path,
        {
            "roots.pem": "-----BEGIN CERTIFICATE-----",
            "client.pem": "-----BEGIN CERTIFICATE-----\n-----BEGIN PRIVATE KEY-----",
        },
    )
    found = read_registries(
        {**own, "SSL_CERT_FILE": f"{tmp_path}/roots.pem", "NODE_EXTRA_CA_CERTS": f"{tmp_path}/client.pem"}
    )
    assert (found.env["SSL_CERT_FILE"], f"{tmp_path}/client.pem" in repr(found)) == (f"{tmp_path}/roots.pem", False)


def cargo_source(key: str, folder: object) -> str:
    return f'[source.crates-io]\nreplace-with = "ours"\n[source.ours]\n{key} = "{folder}"\n'


@pytest.mark.parametrize("key", ["directory", "local-registry"])
def test_each_tools_mirror_may_be_a_folder(tmp_path: Path, key: str):
    names = ("crates", "simple", "wheels", "flat", "uv", "go", "m 2")
    url = {name: (tmp_path / name).as_uri() for name in names}
    settings = {
        ".cargo/config.toml": cargo_source(key, "crates") + '[source.git]\ngit = "x"\nreplace-with = "ours"\n',
        ".config/pip/pip.conf": f"[global]\nindex-url = {url['simple']}\nfind-links = ~/wheels\nno-index = yes\n",
        ".config/uv/uv.toml": 'find-links = ["../../uv"]\n[[index]]\nurl = "../../flat"\nformat = "flat"\n',
        ".config/go/env": f"GOPROXY={url['go']},off\n",
        ".m2/settings.xml": "<s><mirrors><mirror><url>file:${user.home}/m%202</url></mirror></mirrors></s>",
    }
    found = read_registries(home_with(tmp_path, settings | {f"{name}/a": "" for name in names}))
    assert ({bind.source for bind in found.binds}, found.left_out) == ({str(tmp_path / name) for name in names}, [])
    assert tomllib.loads(found.files[".cargo/config.toml"]) == tomllib.loads(cargo_source(key, tmp_path / "crates"))
    assert found.files[".config/pip/pip.conf"].startswith(
        f"[global]\nindex-url = {url['simple']}\nfind-links = {url['wheels']}\nno-index = true\n"
    )
    assert tomllib.loads(found.files[".config/uv/uv.toml"]) == {
        "find-links": [url["uv"]],
        "index": [{"url": url["flat"], "format": "flat"}],
    }
    assert (found.env["GOPROXY"], url["m 2"] in found.maven_mirrors) == (f"{url['go']},off", True)


@pytest.mark.parametrize(
    ("folder", "why"),
    [(".", "home"), ("..", "home"), ("logins", "credentials"), ("keys", "no task"), ("gone", "no folder")],
)
def test_a_folder_that_no_task_may_see_is_left_out_and_named(tmp_path: Path, folder: str, why: str):
    files = {".cargo/config.toml": cargo_source("directory", folder), "logins/.netrc": "", "keys/a": ""}
    found = read_registries(home_with(tmp_path, files), [str(tmp_path / "keys")])
    (note,) = found.left_out
    assert (found.binds, ".cargo/config.toml" in found.files, "Cargo" in note, why in note) == ([], False, True, True)


def test_an_address_that_is_left_out_is_said_without_its_login(tmp_path: Path):
    own = home_with(tmp_path, {".cargo/config.toml": cargo_source("registry", f"ssh://{LOGIN}git.lan/index")})
    found = read_registries(own)
    assert (len(found.left_out), "CANARY" in repr(found)) == (1, False)


def test_of_the_links_in_a_mirror_only_those_to_packages_are_followed(tmp_path: Path):
    targets = {"crate": "store/dep-1", "dep.whl": "store/dep.whl", "notes": "notes", "key.whl": "notes/key"}
    files = dict.fromkeys(("store/dep-1/.cargo-checksum.json", "store/dep.whl", "notes/key", "crates/a"), "")
    own = home_with(tmp_path, files | {".cargo/config.toml": cargo_source("directory", "crates")})
    for name, target in targets.items():
        (tmp_path / "crates" / name).symlink_to(f"../{target}")
    shown = {bind.source for bind in read_registries(own).binds if not bind.link}
    assert shown == {str(tmp_path / name) for name in ("crates", "store/dep-1", "store/dep.whl")}


def test_a_mirror_shows_no_credentials_and_no_hidden_file_behind_its_links(tmp_path: Path):
    home = home_with(tmp_path := tmp_path.resolve(), {".aws/credentials": "", "node/a.whl": "", "dist/b.whl": ""})[
        "HOME"
    ]
    (tmp_path / "wheels").mkdir()
    for path in ("node/a.whl", "dist/b.whl"):
        (tmp_path / "wheels" / Path(path).name).symlink_to(tmp_path / path)
    binds, _ = show_mirror(f"{home}/wheels", home, [f"{home}/node"])
    assert {bind.source for bind in binds if not bind.link} == {f"{home}/wheels", f"{home}/dist/b.whl"}
    assert show_mirror(f"{home}/.aws", home, [])[0] == []


def test_a_linked_folder_in_a_mirror_is_not_searched_for_packages(tmp_path: Path):
    home = home_with(tmp_path := tmp_path.resolve(), {"wheels/a": "", "private/a": "", "dist/b.whl": ""})["HOME"]
    (tmp_path / "private/b.whl").symlink_to(tmp_path / "dist/b.whl")
    (tmp_path / "wheels/more").symlink_to(tmp_path / "private")
    binds, _ = show_mirror(f"{home}/wheels", home, [])
    assert [bind.source for bind in binds] == [f"{home}/wheels"]
