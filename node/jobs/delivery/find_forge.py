"""Finds the forge of a repository from the address of its remote."""

from __future__ import annotations

import re
from typing import NamedTuple

from mesh.base.errors import Refused
from node.jobs.state.stack import Site

_HOST = r"[A-Za-z0-9][A-Za-z0-9.-]*|\[[0-9a-fA-F:]+\]"
_URL = re.compile(rf"(https?|ssh)://(?:[^/]*@)?({_HOST})(:\d{{1,5}})?/(.+)")
_SCP = re.compile(rf"(?:[^/@]*@)?({_HOST}):(?!//)/?(.+)")
_PATH = re.compile(r"((?:[\w~-][\w.~-]*/)*?)([\w-][\w.-]*/(?!\.+(?:\.git)?/?$)[\w.-]+?)(?:\.git)?/?", re.ASCII)
_WEB = re.compile(rf"https?://({_HOST})(:\d{{1,5}})?(/[\w~-][\w.~-]*)*", re.ASCII)
_GITHUB = "https://github.com"


class ForgeSettings(NamedTuple):
    """The settings ``forge.*``."""

    kind: str = "github"
    url: str = ""
    token_file: str = ""
    poll_s: int = 60
    ci_fix_max: int = 2
    review_fix_max: int = 3
    draft: bool = False


def split_address(address: str) -> tuple[str, str, str, str]:
    """Return the scheme, host, port and path of a remote's address; all are empty if it has no host."""
    if len(address) <= 1024 and (found := _URL.fullmatch(address)):
        return found[1], found[2].lower(), found[3] or "", found[4]
    if len(address) <= 1024 and (found := _SCP.fullmatch(address)):
        return "ssh", found[1].lower(), "", found[2]
    return "", "", "", ""


def parse_remote_untrusted(address: str, settings: ForgeSettings) -> tuple[str, str, str]:
    """Return the kind of forge, its address and ``OWNER/NAME``. No error repeats the address, which may hold a
    password.

    Raises:
        Refused: It names no repository on a forge, or one that the token is not meant for.
    """
    scheme, host, port, rest = split_address(address)
    if (path := _PATH.fullmatch(rest)) is None:
        raise Refused(
            "the remote of this repository is not on a forge",
            reason="no_forge",
            hint="pull requests need one such as https://HOST/OWNER/NAME; see git remote -v",
        )
    if host in ("github.com", "ssh.github.com", "www.github.com"):
        return "github", _GITHUB, path[2]
    stated = settings.url.rstrip("/")
    # A server that has moved to Gitea may have kept its name.
    if f".{host}".endswith(".gitlab.com") or ("gitlab" in host and split_address(f"{stated}/x")[1] != host):
        raise Refused(f"{host} is GitLab, which is not supported", reason="no_forge", hint="use --deliver local")
    if stated and not _WEB.fullmatch(stated):
        raise Refused(
            "forge.url must be an address such as https://git.example.org",
            reason="settings",
            hint="hivemesh config set forge.url URL",
        )
    url = stated or f"https://{host}" if scheme == "ssh" else f"{scheme}://{host}{port}/{path[1]}".rstrip("/")
    if stated and url.lower() != stated.lower():
        raise Refused(
            f"the remote of this repository is on {url}, and forge.url is {stated}",
            reason="other_forge",
            hint="the token goes only to forge.url",
        )
    # A clone's remote may be anybody's server, and gh too sends some tokens to whatever host it is given.
    if not stated:
        if url.startswith("http:"):
            raise Refused(
                f"{url} would get your token unencrypted",
                reason="plain_http",
                hint=f"to allow that: hivemesh config set forge.url {url}",
            )
        named = "WEB_ADDRESS" if scheme == "ssh" else url
        hint = f"if it is your GitHub or Gitea (GitLab does not work): hivemesh config set forge.url {named}"
        raise Refused(f"{url} would get your token", reason="unnamed_forge", hint=hint)
    return "github" if url == _GITHUB else settings.kind, url, path[2]


def check_named(site: Site, settings: ForgeSettings) -> None:
    """Refuse a job's forge once the settings, and with them the token, are those of another."""
    if site.url != _GITHUB and (site.kind, site.url.lower()) != (settings.kind, settings.url.rstrip("/").lower()):
        raise Refused(
            f"this job's forge is {site.url} ({site.kind}), which forge.url and forge.kind no longer name",
            reason="other_forge",
            hint="the token goes only to forge.url",
        )


def without_login(address: str) -> str:
    """Take user and password out of a web address."""
    return re.sub(r"(https?://)[^/]*@", r"\1", address)
