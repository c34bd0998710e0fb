"""The file in which soft claims outlast a restart of the node; it exists only while there are some."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict

from node.base.operations.caller import ProcessKey
from node.base.storage.state_file import Json, StateFile
from node.coordination.claims.claim import Claim
from node.coordination.roles.proven_caller import Party


def claims_file(path: str) -> StateFile[Sequence[Claim]]:
    """Read the claims; a damaged file, or one of another version, has none."""
    return StateFile(path, [], _decode, _encode, failure="the claim cannot be stored")


def _decode(fields: Json) -> Sequence[Claim]:
    return [
        Claim(
            **{
                **row,
                "paths": tuple(row["paths"]),
                "holder": Party(**row["holder"]),
                "process": row["process"] and ProcessKey(*row["process"]),
                "shared": tuple(map(tuple, row["shared"])),
            }
        )
        for row in fields.get("claims", ())
    ]


def _encode(claims: Sequence[Claim]) -> Json | None:
    rows = [{**asdict(claim), "process": claim.process and list(claim.process)} for claim in claims]
    return {"claims": rows} if rows else None
