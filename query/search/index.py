"""Index file of one project: how it is opened and searched.

The indexer writes a new file for each index and never changes it afterwards. The server reads it as immutable
(``mesh.base.readonly_db.WholeFile``), so that a question is answered from one version even if the file is replaced
meanwhile. The file contains only text that may be quoted, no whole source files.
"""

from __future__ import annotations

import itertools
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from mesh.base.db import Connection
from mesh.base.errors import Damaged, Refused
from mesh.base.readonly_db import WholeFile
from query.search.question import Question
from query.search.rank import FIELD_WEIGHTS, SpanContext, claim, order, rarity, scale, word_borders

FORMAT = 1
"""Version of the schema; an index with another one must be built again."""
TERMS_VERSION = 2
"""Version of the search terms in an index, which :func:`query.search.question.indexed` makes. An older index still
answers, but version 1 has no bigrams, so it hardly finds Chinese, Japanese, Korean or Thai text."""
CANDIDATES_MAX = 200
"""Best matching spans of each search term that are ranked; further ones are ignored."""
PAIRS_MAX = 8
"""Pairs of neighbouring words in a question that are also searched together; further pairs are ignored."""
PAIR_DISTANCE = 6
"""Words that may stand between the two words of a pair for it to match."""
SEARCH_MS_MAX = 1_000
"""Time of one search, in milliseconds; a longer one is stopped and the question refused."""
FILE_SUFFIX = ".db"

TRAIL_MARK = "\n"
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


class Quote(NamedTuple):
    """A search result: verbatim text with all fields of its citation."""

    score: float
    text: str
    heading: str
    kind: str
    path: str
    blob: str
    lines: tuple[int, int]
    bytes: tuple[int, int]
    sha256: str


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

    Raises:
        NoIndex: The file does not exist.
        Damaged: The file is damaged or has another schema version.
    """

    def __init__(self, path: Path) -> None:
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
        return self._file.read(lambda connection: _search(connection, self.meta.spans, question), time_ms_max=SEARCH_MS_MAX)


def _select_meta(connection: Connection) -> dict[str, str]:
    return dict(connection.execute("SELECT name, value FROM meta"))


def _read_meta(values: dict[str, str], path: Path) -> IndexMeta:
    hint = "build it again: hivemesh query index PATH"
    if values.get("format") != str(FORMAT):
        raise Damaged(f"the index {path.name} was built by another version of HiveMesh", path=str(path), hint=hint)
    return IndexMeta(values["project"], values["commit"], values["repository"], int(values["spans"]), values.get("terms") == str(TERMS_VERSION))


def _search(connection: Connection, spans: int, question: Question) -> list[Quote]:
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
    chosen = order(scores, bonus, weights, claims, lambda span: _place(connection, span), question.limit)
    return [_quote(connection, span, score) for span, score in chosen]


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


def _quote(connection: Connection, span: int, score: float) -> Quote:
    statement = (
        "SELECT text, heading, trail, kind, path, sha, l0, l1, b0, b1, sha256 FROM span JOIN blob ON blob.id = span.blob WHERE span.id = ?"
    )
    text, heading, trail, kind, path, sha, l0, l1, b0, b1, digest = next(iter(connection.execute(statement, (span,))))
    names = [*trail.split(TRAIL_MARK), heading] if kind == "section" else [heading]
    return Quote(score, text, " > ".join(name for name in names if name), kind, path, sha, (l0, l1), (b0, b1), digest.hex())
