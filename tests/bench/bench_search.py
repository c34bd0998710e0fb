"""Time of one answer against one bare FTS5 statement: ``python -m tests.bench.bench_search FOLDER``.

FOLDER is that of ``bench_ranking``. Each project's files are repeated until its index has the wanted number of spans,
and it is asked its own questions. The bare statement ORs the words, orders by BM25 and reads five texts: once with all
words of the question, and once without its stop words. Times are processor times, the median of each question's rounds.
"""

from __future__ import annotations

import argparse
import itertools
import json
import re
import statistics
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path

import apsw

from query.indexing.indexer import index_repository
from query.indexing.writer import IndexedFile, write_index
from query.search.answer import answer
from query.search.index import Index, IndexMeta
from query.search.injection import is_suspicious
from query.search.question import indexed, question_untrusted
from query.search.spans import Span
from tests.bench.bench_ranking import QUESTIONS
from tests.bench.corpora import repository

SIZES = (2_000, 50_000)
ROUNDS = 5
BARE = (
    "SELECT text FROM (SELECT rowid AS row FROM words WHERE words MATCH ? ORDER BY bm25(words) LIMIT 5) JOIN span ON "
    "id = row"
)


def repeated(source: Path, size: int) -> Iterator[IndexedFile]:
    """Yield files with the spans of an index, over and over; a number makes each copy of a text differ."""
    with closing(apsw.Connection(str(source))) as connection:
        rows = list(
            connection.execute(
                "SELECT path, kind, heading, trail, text FROM span JOIN blob ON blob.id = blob ORDER BY span.id"
            )
        )
    endless = ((copy, *row) for copy in itertools.count() for row in rows)
    for (copy, path), group in itertools.groupby(itertools.islice(endless, size), key=lambda row: row[:2]):
        data, spans = b"", []
        for _, _, kind, heading, trail, text in group:
            start, data = len(data), data + f"{text} c{copy}".encode()
            spans.append(Span(kind, heading, tuple(trail.splitlines()), start, len(data)))
        yield IndexedFile(f"c{copy}/{path}" if copy else path, "b" * 40, data, spans)


def measure(path: Path, questions: Sequence[str]) -> Iterator[list[float]]:
    """Yield for each question the milliseconds of the whole answer and of the two bare statements."""
    with (
        closing(Index(path)) as index,
        closing(apsw.Connection(f"file:{path}?immutable=1", apsw.SQLITE_OPEN_READONLY | apsw.SQLITE_OPEN_URI)) as plain,
    ):

        def bare(words: Iterable[str]) -> object:
            return list(plain.execute(BARE, (" OR ".join(f'"{word}"' for word in words) or '""',)))

        def whole(text: str) -> object:
            is_suspicious.cache_clear()
            return answer(index, question_untrusted(text))

        for text in questions:
            terms = [term.word for term in question_untrusted(text).terms]
            works = (
                partial(whole, text),
                partial(bare, set(re.findall(r"[^\W_]+", indexed(text)))),
                partial(bare, terms),
            )
            times: list[list[float]] = [[], [], []]
            for _, at in itertools.product(range(ROUNDS), range(len(works))):
                began = time.process_time()
                works[at]()
                times[at].append((time.process_time() - began) * 1000)
            yield [statistics.median(rounds) for rounds in times]


def main(words: Sequence[str] | None = None) -> None:
    """Print the percentiles at each size."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--sizes", type=int, nargs="+", default=SIZES)
    parser.add_argument("--questions", type=Path, default=QUESTIONS / "dev.json")
    arguments = parser.parse_args(words)
    listed = json.loads(arguments.questions.read_bytes())
    with tempfile.TemporaryDirectory() as work:
        folder, sized = Path(work, "index"), Path(work, "sized.db")
        for size in arguments.sizes:
            times: list[list[float]] = []
            for name, source in listed["corpora"].items():
                index_repository(repository(name, source, arguments.folder), name, folder)
                write_index(
                    sized,
                    IndexMeta(name, "c" * 40, "", 0),
                    sorted(repeated(folder / f"{name}.db", size), key=lambda file: file.path),
                )
                times += measure(sized, [one["question"] for one in listed["questions"] if one["corpus"] == name])
            cuts = [statistics.quantiles(column, n=20) for column in zip(*times, strict=True)]
            for title, cut in zip(("answer", "bare, all words", "bare, no stop words"), cuts, strict=True):
                print(
                    f"{size:>6} spans  {title:<20} p50 {cut[9]:6.2f} ms  p95 {cut[18]:6.2f} ms  answer's p95 is "
                    f"{cuts[0][18] / cut[18]:.2f}x"
                )


if __name__ == "__main__":
    main()
