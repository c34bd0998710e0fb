"""Git towards a repository's remote: with the user's own ways to log in, and with nothing that the repository's
configuration names.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from pathlib import Path

from mesh.base.errors import Refused
from mesh.base.printable import one_line
from node.base.git.command import Git, GitFailed
from node.jobs.delivery.find_forge import ForgeSettings, parse_remote_untrusted, without_login
from node.jobs.state.stack import Site

TRANSFER_S = 600.0
"""Time for one fetch or push."""
_CONFIG = {
    "core.hooksPath": "/dev/null",
    "core.fsmonitor": "false",
    "core.alternateRefsCommand": "true",
    "gc.auto": "0",
    "maintenance.auto": "false",
    "push.gpgSign": "false",
    "push.pushOption": "",
}
_VARIABLES = {
    "LC_ALL": "C",
    "GIT_ALLOW_PROTOCOL": "http:https:ssh",
    "GIT_TERMINAL_PROMPT": "0",
    "GIT_ASKPASS": "",
    "SSH_ASKPASS_REQUIRE": "never",
    "GIT_NO_REPLACE_OBJECTS": "1",
}
_STEERING = re.compile(
    r"core\.sshcommand | credential\.(.*\.)?helper | hook\..* | fetch\.bundleuri | "
    r"remote\..*\.(uploadpack|receivepack|vcs|proxy) | http\.(?!postbuffer$|version$).*",
    re.VERBOSE | re.DOTALL,
)
"""Settings that name a program, or the way that a token takes."""


class RemoteGit(Git):
    """Git with the user's credential helpers and SSH agent."""

    def __init__(self, own: Mapping[str, str]) -> None:
        super().__init__(own, time_limit_s=TRANSFER_S, trusted_home=True)

    def environment(self, config: Mapping[str, str] | None = None) -> dict[str, str]:
        """Build the environment of a command; the configuration stays out of its arguments."""
        kept = {
            name: value
            for name, value in self._own.items()
            if not name.startswith("GIT_") or name.startswith(("GIT_SSH", "GIT_SSL", "GIT_CONFIG_GLOBAL"))
        }
        settings = {**_CONFIG, **(config or {})}
        for place, (name, value) in enumerate(settings.items()):
            kept |= {f"GIT_CONFIG_KEY_{place}": name, f"GIT_CONFIG_VALUE_{place}": value}
        return kept | _VARIABLES | {"GIT_CONFIG_COUNT": str(len(settings))}

    async def refuse_local_settings(self, top: Path, names: re.Pattern[str]) -> None:
        """Raise Refused if the repository's own configuration has one of some settings."""
        fields = os.fsdecode(
            await self.run(["config", "-z", "--includes", "--show-scope", "--name-only", "--list"], cwd=top)
        ).split("\0")
        for scope, name in zip(fields[0::2], fields[1::2], strict=False):
            if scope in ("local", "worktree") and names.fullmatch(name):
                message = (
                    f"this repository's git configuration sets {one_line(without_login(name), 100)}, "
                    "which pull requests take only from your own"
                )
                raise Refused(
                    message,
                    reason="git_config",
                    hint="remove it there; if it is yours, put it in ~/.gitconfig, for example with includeIf",
                )

    async def locate(self, top: Path, remote: str, branch: str, settings: ForgeSettings) -> Site:
        """Find out where a fetch and a push would go now.

        Raises:
            Refused: Not to one repository on a known forge, or the repository's configuration has a say in how.
        """
        await self.refuse_local_settings(top, _STEERING)
        try:
            fetched, pushed = [
                os.fsdecode(await self.run(["remote", "get-url", *more, "--", remote], cwd=top)).splitlines()
                for more in ((), ("--push", "--all"))
            ]
        except GitFailed:
            raise Refused(
                f"there is no remote {one_line(remote, 100)} to open pull requests on",
                reason="no_forge",
                hint="git remote add NAME URL",
            ) from None
        found = parse_remote_untrusted(source := "\n".join(fetched), settings)
        if len(pushed) != 1 or str(parse_remote_untrusted(pushed[0], settings)).lower() != str(found).lower():
            raise Refused(
                f"{remote} pushes to another repository than it fetches from",
                reason="fork",
                hint="stacked pull requests need their branches in the repository itself",
            )
        return Site(*found, remote, branch, without_login(pushed[0]), without_login(source))
