"""Semantic stage of a search: finds the spans nearest in meaning, and lets the cross-encoder read the best
candidates.
"""

from __future__ import annotations

import json
import math
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

import numpy as np

from mesh.base.db import Connection
from mesh.base.errors import Damaged, MeshError, OurFault
from query.search.index import Ranking
from query.search.lexical import CANDIDATES_MAX
from query.search.question import Question
from query.semantic.fusion import Candidate, is_answered, is_for_models, mix
from query.semantic.models import Models
from query.semantic.passage import passage, plain
from query.semantic.vectors import DIMENSIONS, fingerprint, read_blocks, vectors_path

NEAREST_MAX = 100
"""Spans nearest in meaning that become candidates; further ones are found only by their words."""
READ_MAX = 10
"""Best candidates that the cross-encoder reads; further ones follow them."""
READERS_MAX = 2
"""Threads that run the cross-encoder at one time; further ones wait."""
RERANK_S_MAX = 2.5
"""Seconds for this stage, with waiting; then the order by words and vectors stands."""

_RECORD = np.dtype([("row", "<i8"), ("key", "V16"), ("vector", "i1", DIMENSIONS)])
_CANDIDATES = """SELECT span.id, path, trail, heading, text, prior FROM span JOIN blob ON blob.id = span.blob
    WHERE span.id IN (SELECT value FROM json_each(?))"""
_OF_KINDS = "SELECT json_group_array(id) FROM span WHERE kind IN (SELECT value FROM json_each(?))"


class SemanticReranker:
    """Reranker for all indexes of a folder; safe for use by several threads. It keeps no question and no vector.

    Args:
        index_dir: Folder of the index files.
        models: The loaded models.
        on_fault: Called when the answers of a project become lexical, not at each of its questions.
        is_timed: Apply RERANK_S_MAX.
    """

    def __init__(
        self, index_dir: Path, models: Models, on_fault: Callable[[MeshError], None], *, is_timed: bool = True
    ) -> None:
        self._index_dir, self._models, self._on_fault = index_dir, models, on_fault
        self._time_s = RERANK_S_MAX if is_timed else math.inf
        self._readers = threading.Semaphore(READERS_MAX)
        self._failing: set[str] = set()

    def rerank(
        self, connection: Connection, question: Question, lexical: Sequence[tuple[int, float]], is_answer: bool
    ) -> Ranking:
        """Order the spans; see :class:`query.search.index.Reranker`."""
        project = connection.execute("SELECT value FROM meta WHERE name = 'project'").get
        try:
            ranked = self._rank(connection, project, question, dict(lexical), is_answer)
        except (Damaged, OurFault) as error:
            ranked = None
            if project not in self._failing:
                self._failing.add(project)
                self._on_fault(error)
        if ranked is None:
            return Ranking(lexical, is_answer)
        self._failing.discard(project)
        return ranked

    def _rank(
        self, connection: Connection, project: str, question: Question, by_words: dict[int, float], is_answer: bool
    ) -> Ranking | None:
        """Return the final order; None if the lexical result stands."""
        end_s, text = time.monotonic() + self._time_s, plain(question.text)
        spans = _candidates(connection, by_words)
        first = spans[next(iter(by_words))] if is_answer and by_words else None
        if not is_for_models(question, first):
            return None
        nearest = self._nearest(connection, project, text, question.kinds)
        cosine = max(nearest.values(), default=0.0)
        spans |= _candidates(connection, nearest.keys() - spans.keys())
        if not is_answered(question, first, cosine, math.inf):
            return Ranking(mix(spans, by_words, nearest, {})[:CANDIDATES_MAX], False)
        best = [row for row, _ in mix(spans, by_words, nearest, {})[:READ_MAX]]
        odds = self._read(text, {row: _passage(spans[row]) for row in best}, end_s)
        is_answer = is_answered(question, first, cosine, max(odds.values(), default=None))
        return Ranking(mix(spans, by_words, nearest, odds)[:CANDIDATES_MAX], is_answer)

    def _nearest(self, connection: Connection, project: str, text: str, kinds: Sequence[str]) -> dict[int, float]:
        """Return the cosines of the nearest spans. The sums are integers below 2**24, so they are exact in
        any order.
        """
        asked = np.frombuffer(self._models.embed(text), np.int8).astype(np.float32)
        row_parts, cosine_parts = [np.empty(0, np.int64)], [np.empty(0, np.float32)]
        for block in read_blocks(vectors_path(self._index_dir, project), fingerprint(connection)):
            records = np.frombuffer(block, _RECORD)
            vectors = records["vector"].astype(np.float32)
            lengths = np.sqrt(np.einsum("ij,ij->i", vectors, vectors) * (asked @ asked))
            row_parts.append(records["row"].copy())
            cosine_parts.append(np.einsum("ij,j->i", vectors, asked) / np.maximum(lengths, 1))
        rows, cosines = np.concatenate(row_parts), np.concatenate(cosine_parts)
        if connection.execute("SELECT 1 FROM meta WHERE name = 'vectors'").get:
            cosines *= np.isin(rows, json.loads(connection.execute("SELECT json_group_array(id) FROM weight").get))
        if kinds:
            cosines *= np.isin(rows, json.loads(connection.execute(_OF_KINDS, (json.dumps(kinds),)).get))
        return {
            int(rows[at]): float(cosines[at])
            for at in np.argsort(-cosines, kind="stable")[:NEAREST_MAX]
            if cosines[at] > 0
        }

    def _read(self, question: str, passages: dict[int, str], end_s: float) -> dict[int, float]:
        """Return the cross-encoder's score of each passage; none at all if the time runs out."""
        if not self._readers.acquire(timeout=min(end_s - time.monotonic(), RERANK_S_MAX)):
            return {}
        try:
            scores = {
                row: self._models.relevance(question, text)
                for row, text in passages.items()
                if time.monotonic() < end_s
            }
        finally:
            self._readers.release()
        return scores if len(scores) == len(passages) else {}


def _candidates(connection: Connection, rows: Iterable[int]) -> dict[int, Candidate]:
    return {row: Candidate(*columns) for row, *columns in connection.execute(_CANDIDATES, (json.dumps(list(rows)),))}


def _passage(span: Candidate) -> str:
    return passage(span.path, span.trail, span.heading, span.text)
