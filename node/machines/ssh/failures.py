"""Names the cause of a failed ssh login, and its mend, from what ``ssh`` has printed. Pure."""

from __future__ import annotations

import re

from mesh.base.errors import Unreachable
from mesh.base.printable import one_line
from node.base.system.ssh import SshTarget

ASKED = "ssh asked: "
"""Begin of the line with a question that ``ssh`` wanted to ask."""
SHOWN_CHARS_MAX = 200
"""Characters of ssh's last line that are shown."""
_DENIED = re.compile(r"Permission denied \(([\w,@.-]*)\)|Too many authentication failures")
_FOLLOWS = re.compile(r"kex_exchange_identification|Connection closed by UNKNOWN|stdio forwarding failed")


class LoginRefused(Unreachable):
    """A login that will fail again until the user acts, and that the server may count as an attack."""


def explain_login_untrusted(printed: bytes, code: int | None, target: SshTarget, *, has_agent: bool) -> Unreachable:
    """Make the error for a login that did not reach the other machine's node.

    Args:
        printed: The end of stderr, to which the other machine can write too.
        code: Exit code of ``ssh``; None if it had not ended in time.
        target: The login.
        has_agent: ``ssh`` was given the socket of an agent.
    """
    text, ssh = printed.decode(errors="replace"), target.command
    if code in (255, None) and (refusal := _refusal(text, ssh, has_agent=has_agent)):
        return LoginRefused(f"{target}: {refusal[0]}", hint=refusal[1])
    if code is None:
        cause, hint = "the login did not finish in time", f"check it: {ssh}"
    elif code == 127:
        cause, hint = "hivemesh was not found there", "link it to ~/.local/bin/hivemesh there"
    elif code == 3:
        cause, hint = "hivemesh does not run there", "start it, there: hivemesh up -d"
    elif code == 2 and "pipe" in text:
        cause, hint = "its hivemesh is too old for links through ssh", f"hivemesh machine update --ssh {target}"
    else:
        # After a jump host has failed, ssh adds lines that say nothing of the cause.
        lines = [line for line in text.splitlines() if line[:1].strip() and not _FOLLOWS.match(line)]
        cause = one_line(lines[-1].removeprefix("ssh: "), SHOWN_CHARS_MAX) if lines else "the login ended at once"
        hint = f"check it: {ssh}"
    return Unreachable(f"{target}: {cause}", hint=hint)


def _refusal(text: str, ssh: str, *, has_agent: bool) -> tuple[str, str] | None:
    """Return cause and mend if a host key or the authentication has failed."""
    asked, denied = text.partition(ASKED)[2], _DENIED.search(text)
    if "HOST IDENTIFICATION HAS CHANGED" in text:
        return "the host key has changed", f"find out why before you accept the new one: {ssh}"
    if "Host key verification failed" in text or "authenticity of host" in asked:
        return "the host key is not known", f"log in once to check and accept it: {ssh}"
    if not (asked or denied):
        return None
    # After a key that was accepted, the server lists only the methods that are still needed.
    methods = denied[1] if denied and denied[1] else "publickey"
    share = f"set ControlMaster, ControlPath and ControlPersist in ~/.ssh/config, and log in: {ssh}"
    if "publickey" not in methods:
        return "the login needs a password or a second factor", share
    if asked and "passphrase" not in asked:
        missing = "" if has_agent else ", and no ssh agent was found"
        return f"a jump host asks for a password or a second factor{missing}", f"load your key with ssh-add, or {share}"
    if not has_agent:
        return "no key was accepted, and no ssh agent was found", "start an agent, and load your key: ssh-add"
    return "no key was accepted", "install your key there with ssh-copy-id, or load it: ssh-add"
