"""Folders are shown without their credentials, and the system's runtimes with the files that they link to."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from node.tasks.launcher.mounts import Bind, links_to, show, show_without, without_needless_links
from node.tasks.launcher.system_links import linked_binds, own_binds


def fill(top: Path, files: dict[str, str]) -> None:
    for path, text in files.items():
        (top / path).parent.mkdir(parents=True, exist_ok=True)
        (top / path).symlink_to(text[3:]) if text.startswith("-> ") else (top / path).write_text(text)


def named(binds: Iterable[Bind], top: Path) -> set[str]:
    return {bind.source.removeprefix(f"{top}/") + " (link)" * bool(bind.link) for bind in binds}


def test_a_folder_with_a_credential_is_shown_entry_by_entry_and_its_links_are_not_followed(tmp_path: Path):
    fill(
        tmp_path,
        {
            ".cargo/bin/cargo": "",
            ".cargo/credentials.toml": "",
            ".cargo/config.toml": "[net]",
            ".cargo/keys": "-> ../.ssh",
            "other": "-> .cargo",
        },
    )
    assert named(show(f"{tmp_path}/.cargo", str(tmp_path)), tmp_path) == {
        ".cargo/bin",
        ".cargo/config.toml",
        ".cargo/keys (link)",
    }
    (tmp_path / ".cargo/config.toml").write_text("[registry]\ntoken = 'x'")
    assert named(show(f"{tmp_path}/other", str(tmp_path)), tmp_path) == {"other/bin", "other/keys (link)"}
    assert named(show(f"{tmp_path}/.cargo/bin", str(tmp_path)), tmp_path) == {".cargo/bin"}


def test_a_credential_is_hidden_by_its_own_name_and_behind_a_link_into_dotfiles(tmp_path: Path):
    fill(tmp_path, {"dotfiles/npm/rc": "", "dotfiles/vim": "", ".npmrc": "-> dotfiles/npm/rc"})
    assert named(show(f"{tmp_path}/dotfiles", str(tmp_path)), tmp_path) == {"dotfiles/vim"}
    assert show(f"{tmp_path}/.npmrc", str(tmp_path)) == []


def test_the_links_on_the_way_to_a_program_are_made_again_unless_a_mount_has_them(tmp_path: Path):
    fill(
        tmp_path,
        {
            "sdk/9/bin/real": "",
            "sdk/9/bin/tool": "-> real",
            "sdk/current": "-> 9",
            "bin/tool": "-> ../sdk/current/bin/tool",
            "loop": "-> loop",
        },
    )
    binds = without_needless_links([*links_to(f"{tmp_path}/bin/tool"), Bind(f"{tmp_path}/sdk/9")], ())
    assert named(binds, tmp_path) == {"bin/tool (link)", "sdk/current (link)", "sdk/9"}
    assert named(links_to(f"{tmp_path}/loop"), tmp_path) == {"loop (link)"}


def test_java_maven_and_certificates_get_their_settings_and_nothing_private(tmp_path: Path):
    """The layouts of Debian's Java and Maven, and of Arch's certificates."""
    etc = f"-> {tmp_path}/etc"
    fill(
        tmp_path,
        {
            "usr/lib/jvm/17/conf/security/java.security": f"{etc}/java-17/security/java.security",
            "etc/java-17/security/java.security": "",
            "etc/java-17/jmxremote.password": "",
            "etc/java-17/keys": "",
            "usr/share/maven/conf": f"{etc}/maven",
            "etc/maven/m2.conf": "",
            "etc/maven/settings.xml": "<password>x</password>",
            "etc/ssl/certs/a.pem": "-> ../../ca-certificates/extracted/a.pem",
            "etc/ca-certificates/extracted/a.pem": "",
            "usr/share/webapp/config": f"{etc}/webapp",
            "etc/webapp/database": "",
        },
    )
    (tmp_path / "etc/java-17/keys").chmod(0o600)
    assert named((bind for bind in linked_binds(str(tmp_path)) if not bind.link), tmp_path) == {
        "etc/java-17/security",
        "etc/maven/m2.conf",
        "etc/ca-certificates",
    }


def test_the_owners_commands_get_no_settings_of_servers_and_no_logins(tmp_path: Path):
    logins = ("mysqli.default_pw = x", 'a="tcp://h?auth=x"', "'proxy_pass' => q[x],", "- https://a:b@h", "A_TOKEN=x\r")
    fill(tmp_path, {f"etc/php/8/cli/{number}.ini": text for number, text in enumerate(logins)})
    fill(tmp_path, dict.fromkeys(("etc/php/8/fpm/php.ini", "etc/php/7/cli/php.ini", "etc/perl/a", "etc/db/a"), ""))
    plain = 'extension=tokenizer.so\n; password=example\nmysqli.default_pw =\r\nb.secret = ""\n'
    fill(tmp_path, {"etc/php/8/cli/php.ini": plain, "etc/groff": "-> db"})
    for private in ("etc/php/7", "etc/perl/a"):
        (tmp_path / private).chmod(0o700)
    assert named(own_binds(str(tmp_path)), tmp_path) == {"etc/php/8/cli/php.ini", "etc/groff (link)"}
    with (tmp_path / "etc/php/8/cli/php.ini").open("a") as settings:
        settings.write(logins[0])
    assert named(own_binds(str(tmp_path)), tmp_path) == {"etc/groff (link)"}


def test_a_hidden_folder_is_left_out_with_all_that_it_holds(tmp_path: Path):
    fill(tmp_path, {"a": "", "keys/id": ""})
    assert named(show_without(str(tmp_path), [f"{tmp_path}/keys"]), tmp_path) == {"a"}
