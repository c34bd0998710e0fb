"""A person's answers, as the hive's store gives them to the learner."""

from __future__ import annotations

import tempfile
from collections.abc import Iterable
from contextlib import closing
from dataclasses import replace
from pathlib import Path

from hive.knowledge import store
from hive.knowledge.count_decisions import Evidence, evidence_untrusted
from hive.unit import APPROVE, DENY, TIME_MS_MAX, Observation, OwnDecision
from mesh.base.db import Database


def yes(subject: str, times: int = 1, **fields) -> list[Evidence]:
    observation = Observation(bytes(16), "claude", "s1", "shop", "Bash", subject, APPROVE, 1, "/home/ana/shop")
    piece = evidence_untrusted(replace(observation, **fields), TIME_MS_MAX)
    return [piece] * times if piece else []


def no(subject: str, times: int = 1, **fields) -> list[Evidence]:
    return yes(subject, times, verdict=DENY, **fields)


def decided(*answers: list[Evidence]) -> list[OwnDecision]:
    """Store answers one after the other."""
    pieces = (piece for group in answers for piece in group)
    return _through_store(
        [replace(piece, source_id=number.to_bytes(16), at_ms=number) for number, piece in enumerate(pieces, 1)]
    )


def stored(observations: Iterable[Observation]) -> list[OwnDecision]:
    return _through_store([piece for one in observations if (piece := evidence_untrusted(one, TIME_MS_MAX))])


def _through_store(evidence: list[Evidence]) -> list[OwnDecision]:
    with (
        tempfile.TemporaryDirectory() as folder,
        closing(Database(Path(folder, "hive.db"), store.SCHEMA, durable=False)) as database,
    ):
        database.write_now(
            lambda connection: store.add_evidence(
                connection, evidence, max((piece.at_ms for piece in evidence), default=0)
            )
        )
        return database.read(lambda connection: store.decisions(connection, None, None))
