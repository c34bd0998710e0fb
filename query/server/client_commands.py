"""Command lines with which an outsider uses a token, and the server's address in them."""

from __future__ import annotations

import re
import shlex
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from mesh.base.errors import Usage
from query.access.grants import GrantRow
from query.access.token import SCOPE_QUERY
from query.server.address import PublicAddress, read_address

URL_DEFAULT = "http://127.0.0.1:8787"
"""Address of a server that was given no options. A grant that stores it follows the address that the server records."""

_URL = re.compile(
    r"https?://([a-z0-9._-]{1,253}|\[[0-9a-f:.]{2,45}\])(?::([0-9]{1,5}))?(/[\w.~-]+)*", re.ASCII | re.IGNORECASE
)
_PEM = re.compile(r"-----BEGIN CERTIFICATE-----\n[A-Za-z0-9+/=\n]{1,16384}-----END CERTIFICATE-----")
_TRUSTED_FILE = '"$HOME/.hivemesh-certificates.pem"'
"""The outsider's file of self-signed certificates; one for all servers, since each agent takes only one."""


class Agent(NamedTuple):
    """A coding agent: the field of its command in a reply, its variable for further certificates, and the command."""

    field: str
    title: str
    roots_variable: str
    add: str


AGENTS = (
    Agent(
        "mcp", "Claude Code", "NODE_EXTRA_CA_CERTS",
        'claude mcp add --transport http {name} {url} --header "Authorization: Bearer {token}"',
    ),
    Agent(
        "codex", "Codex", "CODEX_CA_CERTIFICATE",
        'export {variable}="{token}" && codex mcp add {name} --url {url} --bearer-token-env-var {variable}',
    ),
)  # fmt: skip


def url_from(text: str) -> str:
    """Check the value of ``--url``, and return it without a final slash.

    Raises:
        Usage: It is no plain HTTP address.
    """
    found = _URL.fullmatch(text.strip().rstrip("/"))
    if not found or not 0 < int(found[2] or 1) < 65_536:
        raise Usage(
            "--url must be an http or https address without a user or a query",
            hint="for example --url https://docs.example.org",
        )
    return found[0]


def with_address(rows: Iterable[GrantRow], data_dir: Path | None) -> list[GrantRow]:
    """Give the server's recorded address to the grants that have none of their own."""
    recorded = read_address(data_dir) if data_dir else None
    return [
        replace(row, serve_at=recorded.url if recorded else URL_DEFAULT) if row.serve_at in (None, URL_DEFAULT) else row
        for row in rows
    ]


def client_commands(
    row: GrantRow, token: str, data_dir: Path | None, host: PublicAddress | None = None
) -> dict[str, str | None]:
    """Return the commands and the link for a new token, and the path of the server's certificate if that is
    self-signed. ``host`` is the address of the machine to which the project is published.
    """
    recorded = host or (read_address(data_dir) if data_dir else None)
    address = recorded if recorded and recorded.url == row.serve_at else PublicAddress(row.serve_at or URL_DEFAULT)
    return {
        **commands_for(address, row.project, row.scopes, token),
        "page": address.page(row.project),
        "certificate": address.certificate,
    }


def read_certificate(path: str | None) -> str:
    """Read a self-signed certificate, or return an empty text. A host may have sent the file, and people paste the
    result into a shell, so nothing but one PEM block is taken.
    """
    with suppress(OSError):
        if path and (found := _PEM.search(Path(path).read_text("latin-1"))):
            return found[0]
    return ""


def setup_steps(commands: Mapping[str, str], certificate: str) -> dict[str, str]:
    """Return the commands that an outsider pastes, by their titles, for the page and for the owner's ``--verbose``."""
    steps = {agent.title: commands[agent.field] for agent in AGENTS if agent.field in commands}
    steps["curl"] = commands["curl"]
    if not certificate:
        return steps
    trust = [f"echo '{certificate}' >> {_TRUSTED_FILE}"]
    trust += [f"export {agent.roots_variable}={_TRUSTED_FILE}" for agent in AGENTS]
    why = "The agents first need this self-signed certificate. If you use these variables already, add it to your file"
    return {why: "\n".join(trust), **steps}


def commands_for(address: PublicAddress, project: str, scopes: Collection[str], token: str) -> dict[str, str]:
    """Return the command of curl and of each agent, by their fields in a reply."""
    name = re.sub(r"[^a-z0-9_-]", "-", project)[:32] + "-docs"  # The agents allow it, and have not reserved it.
    variable = "TOKEN_" + name.upper().replace("-", "_")
    url = shlex.quote(f"{address.url}/mcp")
    added = {agent.field: agent.add.format(name=name, url=url, token=token, variable=variable) for agent in AGENTS}
    return {"curl": _curl_command(address, project, scopes, token), **added}


def _curl_command(address: PublicAddress, project: str, scopes: Collection[str], token: str) -> str:
    """Return a curl command that these scopes allow; the token is in double quotes, so that a variable can
    replace it.
    """
    may_ask = SCOPE_QUERY in scopes
    words = ["curl", shlex.quote(f"{address.url}/v1/projects/{project}/{'ask' if may_ask else 'topics'}")]
    if address.pin:
        # -k skips only the certificate authorities; curl checks the pin before it sends anything.
        words += ["-k --pinnedpubkey", shlex.quote(address.pin)]
    words.append(f'-H "Authorization: Bearer {token}"')
    if may_ask:
        words.append("""-H "Content-Type: application/json" -d '{"question": "how do I get started?"}'""")
    return " ".join(words)
