"""Commands that open a key and print only what is public: its fingerprint, its public half, its kind or its size."""

from __future__ import annotations

from hive.shell.invocation import Invocation
from hive.shell.placeholders import is_unknown

_OPENSSL = "-in -inform -outform -pubin -pubout -noout -modulus -check"
_CERTIFICATE = "-text -subject -issuer -dates -startdate -enddate -serial -fingerprint -sha1 -sha256 -pubkey -checkend"
_GPG_LISTS = "-k -K --list-keys --list-public-keys --list-secret-keys --fingerprint --show-keys --export"
_COMMANDS = {
    "ssh-keygen": ("-l -B -y -e -L -F", "-f -E -v -q -m -P"),
    "openssl x509": ("", f"{_OPENSSL} {_CERTIFICATE}"),
    **{f"openssl {kind}": ("-pubout -noout", _OPENSSL) for kind in ("rsa", "ec", "dsa", "pkey")},
    "gpg": (_GPG_LISTS, "--homedir --keyid-format --with-colons --with-keygrip --with-fingerprint -a --armor"),
    "file": ("", "-b -i -L --brief --mime --mime-type"),
    "wc": ("", "-c -l -m -w"),
    "[[": ("-e -f -d -r -s -L", ""),
}
"""By command, the options of which it needs one, and the others that it may have. Any further one may print or change
the key, as ``-text`` and ``-p`` do.
"""


def prints_only_public_facts(command: Invocation) -> bool:
    """Check a command by its program and all its options."""
    name = f"openssl {''.join(command.words[1:2])}" if command.program == "openssl" else command.program
    if name not in _COMMANDS or command.assignments or any(map(is_unknown, command.words)):
        return False
    if command.words[0].removeprefix("/usr/bin/") != command.program:
        return False
    needed, others = (text.split() for text in _COMMANDS[name])
    given = command.arguments
    return (not needed or given.has(*needed)) and given.options.keys() <= {*needed, *others}
