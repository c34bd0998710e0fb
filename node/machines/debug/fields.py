"""The allowed fields of a bundle that come from settings, the node's answers, the journal and the tasks. No I/O.

Each field is named here with the function that converts it, so a field that is added elsewhere is in no bundle.
"""

from __future__ import annotations

import ipaddress
import math
import re
from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

from mesh.base.errors import Usage
from mesh.link.address import endpoint_of
from node.base.agents.registry import NAMES
from node.base.config.addresses import parse_endpoint
from node.base.config.setting import Setting, check_value
from node.base.config.settings import SETTINGS
from node.machines.debug.templates import GAP, Templates

ITEMS_MAX = 200
"""Items of one list in a bundle."""

Convert = Callable[[Any], object]
_VERSION = re.compile(r"[0-9]{1,4}(\.[0-9]{1,4}){1,2}")
_SHARED = ipaddress.ip_network("100.64.0.0/10")


def number(value: object) -> object:
    """Allow a number or a truth value."""
    return value if isinstance(value, int) or (isinstance(value, float) and math.isfinite(value)) else None


def version(value: object) -> str | None:
    """Allow the first number with dots in a text."""
    found = _VERSION.search(value) if isinstance(value, str) else None
    return found[0] if found else None


def address(value: object) -> str | None:
    """Allow the class of an address, and its port."""
    try:
        endpoint = parse_endpoint(endpoint_of(str(value)))
    except Usage:
        return None if value is None else GAP
    try:
        ip = ipaddress.ip_address(endpoint.host or "0.0.0.0")
    except ValueError:
        return f"host name:{endpoint.port}"
    classes = {
        "any": ip.is_unspecified,
        "loopback": ip.is_loopback,
        "link-local": ip.is_link_local,
        "vpn": ip in _SHARED,
        "private": ip.is_private,
    }
    return f"{next((name for name, fits in classes.items() if fits), 'public')} IPv{ip.version}:{endpoint.port}"


def each(convert: Convert) -> Convert:
    """Allow a list."""
    return lambda value: [convert(item) for item in value[:ITEMS_MAX]] if isinstance(value, list) else None


def only(**allowed: Convert) -> Convert:
    """Allow some fields of an object."""
    return lambda value: (
        {name: convert(value[name]) for name, convert in allowed.items() if name in value}
        if isinstance(value, Mapping)
        else None
    )


class Fields:
    """The converters of one bundle; it numbers machines and tasks in the order in which they occur."""

    def __init__(self, templates: Templates) -> None:
        self._aliases: dict[str, dict[str, int]] = {"machine": {}, "task": {}}
        self._word = word = templates.word
        machine, task = self._alias("machine"), self._alias("task")

        def text(value: object) -> str | None:
            return templates.retell_untrusted(value) if isinstance(value, str) and value else None

        self.text = text
        self.status = only(
            node=only(id=machine, version=version, uptime_s=number),
            mesh=only(members=number, roles=each(word)),
            listen=each(address),
            advertise=each(address),
            discovery=only(on=number, reason=text),
            links=each(only(node=machine, kind=word, address=address, rtt_ms=number)),
            runs=word,
            sandbox=text,
            sandbox_reason=text,
            sleep_reason=text,
            agents=only(**dict.fromkeys(NAMES, text)),
            warnings=each(text),
        )
        self.peers = each(
            only(
                node=machine,
                mine=number,
                roles=each(word),
                state=word,
                link=word,
                last_seen_s=number,
                addresses=each(address),
                version=version,
            )
        )
        self.checks = each(only(check=word, state=word, trouble=word, found=text, mend=text))
        self.event = only(
            task=task,
            agent=word,
            status=word,
            verdict=word,
            source=word,
            outcome=word,
            mode=word,
            reason=text,
            exit_code=number,
            attempt=number,
        )
        self.task = only(
            task=task,
            attempt=number,
            side=word,
            requester=machine,
            worker=machine,
            state=word,
            exit_code=number,
            reason=word,
            detail=text,
            age_s=number,
            ran_s=number,
            output_bytes=number,
        )

    def _alias(self, kind: str) -> Convert:
        known = self._aliases[kind]
        return lambda value: f"{kind} {known.setdefault(str(value), len(known) + 1)}"

    def settings(self, stated: Mapping[str, object]) -> dict[str, object]:
        """Convert the settings in a file: switches, choices and numbers with their values, all others without."""
        found = {
            setting.key: self._setting(setting, stated[setting.key]) for setting in SETTINGS if setting.key in stated
        }
        return found | ({"unknown keys": len(stated) - len(found)} if len(stated) > len(found) else {})

    def _setting(self, setting: Setting, raw: object) -> object:
        try:
            value = check_value(setting, raw)
        except Usage as error:
            return {"invalid": self.text(error.message)}
        if setting.kind in ("switch", "number", "choice") or value == "off":
            return value
        if setting.kind in ("addresses", "address or off"):
            return each(address)(value if isinstance(value, list) else [value])
        if setting.kind in ("rules", "policy") and isinstance(value, list):
            return dict(Counter(self._word(line.partition(" ")[0]) for line in value))
        return {"items": len(value)} if isinstance(value, list) else {"set": bool(value)}
