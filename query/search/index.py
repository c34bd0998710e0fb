"""Index file of one project: how it is opened and searched.

The indexer writes a new file for each index and never changes it afterwards. The server reads it as immutable
(``mesh.base.readonly_db.WholeFile``), so that a question is answered from one version even if the file is replaced
meanwhile. The file contains only text that may be quoted, no whole source files.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple, Protocol, TypeVar

from mesh.base.db import Connection
from mesh.base.errors import Damaged, Refused
from mesh.base.readonly_db import WholeFile
from query.search.question import Question
from query.search.quotes import TRAIL_MARK as TRAIL_MARK
from query.search.quotes import Quote as Quote
from query.search.quotes import read_quotes
from query.search.rank import FIELD_WEIGHTS, SpanContext, claim, order, rarity, scale, word_borders
from query.search.terms import TERMS_VERSION as TERMS_VERSION

FORMAT = 1
"""Version of the schema; an index with another one must be built again."""
CANDIDATES_MAX = 200
"""Best matching spans of each search term that are ranked; further ones are ignored."""
PAIRS_MAX = 8
"""Pairs of neighbouring words in a question that are also searched together; further pairs are ignored."""
PAIR_DISTANCE = 6
"""Words that may stand between the two words of a pair for it to match."""
SEARCH_MS_MAX = 1_000
"""Time of one search, in milliseconds; a longer one is stopped and the question refused."""
FILE_SUFFIX = ".db"

T = TypeVar("T")
_WEIGHTS = ", ".join(str(weight) for weight in FIELD_WEIGHTS)


class NoIndex(Refused):
    """The project has no index on this machine."""

    kind = "no_index"


@dataclass(frozen=True, slots=True)
class IndexMeta:
    """Description of an index, stored in its file.

    Attributes:
        project: Name of the project.
        commit: Hex id of the commit that was indexed.
        repository: Folder of the repository on this machine, used only for the owner's own questions.
        spans: Number of spans in the index.
        is_current: The index has the current version of search terms.
    """

    project: str
    commit: str
    repository: str
    spans: int
    is_current: bool = True


class Reranker(Protocol):
    """Second stage of a search, which may reorder the spans, add some and drop some."""

    def rerank(
        self, connection: Connection, question: Question, lexical: Sequence[tuple[int, float]], is_answer: bool
    ) -> Sequence[tuple[int, float]]:
        """Return the final order as row ids of the table ``span`` with scores, best first; empty for ``no_answer``.

        Args:
            connection: The index file.
            question: The question; added spans must be of its ``kinds``.
            lexical: The order by words, in the form of the result.
            is_answer: The best of these spans cover enough of the question's words.
        """


class Found(NamedTuple):
    """Result of a search.

    Attributes:
        quotes: The page of quotes that the question asks for, best first.
        has_more: Further quotes follow this page.
        nearest: Without an answer, the spans that came closest.
        corrections: The project's word for each word of the question that was taken for a typing error.
    """

    quotes: list[Quote]
    has_more: bool
    nearest: list[Quote]
    corrections: dict[str, str]


def index_path(folder: Path, project: str) -> Path:
    """Return the path of a project's index file.

    Args:
        folder: Folder of the index files.
        project: A valid project name; it contains no slash and no leading dot.
    """
    return folder / f"{project}{FILE_SUFFIX}"


class Index:
    """An open index file; not safe for use by several threads at one time.

    Args:
        path: The index file.
        reranker: Second stage of each search, if any.

    Raises:
        NoIndex: The file does not exist.
        Damaged: The file is damaged or has another schema version.
    """

    def __init__(self, path: Path, reranker: Reranker | None = None) -> None:
        self._reranker = reranker
        if not path.is_file():
            raise NoIndex("this project has no index on this machine", reason="no_index", hint="create it: hivemesh query index PATH")
        self._file = WholeFile(path)
        try:
            self.meta = _read_meta(self._file.read(_select_meta, time_ms_max=SEARCH_MS_MAX), path)
        except BaseException:
            self._file.close()
            raise

    def close(self) -> None:
        """Close the index file."""
        self._file.close()

    def search(self, question: Question) -> list[Quote]:
        """Find the spans that answer a question.

        Args:
            question: A parsed question.

        Returns:
            At most ``question.limit`` quotes, best first; empty if none answers it.

        Raises:
            ReadTooLong: The search took longer than SEARCH_MS_MAX.
            Damaged, OurFault: The file cannot be read.
        """
        return self.find(question).quotes

    def find(self, question: Question) -> Found:
        """Search like :meth:`search`, and also return what an answer says beside its quotes."""
        return self.read(lambda connection: self._find(connection, question))

    def read(self, work: Callable[[Connection], T]) -> T:
        """Run SELECT statements on the file, with the time limit and the errors of :meth:`search`."""
        return self._file.read(work, time_ms_max=SEARCH_MS_MAX)

    def _find(self, connection: Connection, question: Question) -> Found:
        ranked: Sequence[tuple[int, float]] = _search(connection, self.meta.spans, question)
        if self._reranker is not None:
            ranked = self._reranker.rerank(connection, question, ranked, bool(ranked))
        quotes = [quote for quote in read_quotes(connection, ranked) if not question.kinds or quote.kind in question.kinds]
        end = question.offset + question.limit
        return Found(quotes[question.offset : end], len(quotes) > end, [], {})


def _select_meta(connection: Connection) -> dict[str, str]:
    return dict(connection.execute("SELECT name, value FROM meta"))


def _read_meta(values: dict[str, str], path: Path) -> IndexMeta:
    hint = "build it again: hivemesh query index PATH"
    if values.get("format") != str(FORMAT):
        raise Damaged(f"the index {path.name} was built by another version of HiveMesh", path=str(path), hint=hint)
    return IndexMeta(values["project"], values["commit"], values["repository"], int(values["spans"]), values.get("terms") == str(TERMS_VERSION))


def _search(connection: Connection, spans: int, question: Question) -> list[tuple[int, float]]:
    scores: dict[int, dict[int, float]] = {}
    holdings = []
    for number, term in enumerate(question.terms):
        holding, best = _best(connection, spans, term.expression)
        holdings.append(holding)
        for span, score in best:
            scores.setdefault(span, {})[number] = score
    borders = word_borders([term.run for term in question.terms], holdings)
    weights = [0.0 if number in borders else rarity(spans, holding) for number, holding in enumerate(holdings)]
    claims = [
        0.0 if number in borders or term.is_framing else claim(spans, holding)
        for number, (term, holding) in enumerate(zip(question.terms, holdings, strict=True))
    ]
    bonus: dict[int, float] = {}
    for first, second in itertools.pairwise(question.terms[: PAIRS_MAX + 1]):
        for span, score in _best(connection, spans, f'NEAR("{first.word}" "{second.word}", {PAIR_DISTANCE})')[1]:
            bonus[span] = bonus.get(span, 0.0) + score
    return order(scores, bonus, weights, claims, lambda span: _place(connection, span), 40)


def _best(connection: Connection, spans: int, expression: str) -> tuple[int, list[tuple[int, float]]]:
    """Count the spans that match an expression, and return the best of them with their scores."""
    statement = f"SELECT rowid, -bm25(words, {_WEIGHTS}) AS score FROM words WHERE words MATCH ? ORDER BY score DESC LIMIT ?"
    found = list(connection.execute(statement, (expression, CANDIDATES_MAX)))
    holding = len(found) if len(found) < CANDIDATES_MAX else _count(connection, expression)
    factor = scale(spans, holding) if holding else 0.0
    return holding, [(span, score * factor) for span, score in found]


def _count(connection: Connection, expression: str) -> int:
    count = connection.execute("SELECT count(*) FROM words WHERE words MATCH ?", (expression,)).get
    assert isinstance(count, int)
    return count


def _place(connection: Connection, span: int) -> SpanContext:
    blob, heading, weight = next(iter(connection.execute("SELECT blob, heading, prior FROM span WHERE id = ?", (span,))))
    return SpanContext((blob, heading), weight)
