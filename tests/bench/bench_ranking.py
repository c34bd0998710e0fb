"""Quality of the search: ``python -m tests.bench.bench_ranking FOLDER [FILE...]``.

FOLDER holds one git repository for each corpus of the question files; missing ones are downloaded into it. The figures
are printed for each project, for each file, and for all questions pooled.
"""

from __future__ import annotations

import argparse
import json
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from query.indexing.ask_local import judge_local
from query.indexing.indexer import index_repository
from query.search.evaluation import Judged, cases_untrusted, summary
from query.semantic.extra import load_reranker
from tests.bench.corpora import repository

QUESTIONS = Path(__file__).with_name("questions")


def show(title: str, judged: Sequence[Judged]) -> None:
    """Print the figures of some questions."""
    report = summary(judged)
    groups = [name for name in ("answerable", "unanswerable") if report[name]["questions"]]
    print(
        f"{title}: no answer for",
        ", ".join(f"{report[name]['no_answer']} of {report[name]['questions']} {name}" for name in groups),
    )
    for ranker in report["rankers"]:
        name = ranker.pop("name")
        print(
            f"  {name:<9}",
            *(f" {key} {one['value']:.3f} [{one['low']:.3f}, {one['high']:.3f}]" for key, one in ranker.items() if one),
        )


def main(words: Sequence[str] | None = None) -> None:
    """Index the projects of the question files, and ask them."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("files", type=Path, nargs="*", default=sorted(QUESTIONS.glob("*.json")))
    parser.add_argument("--home", type=Path, help="index into this home, and also measure its semantic stage")
    arguments = parser.parse_intermixed_args(words)
    results = {}
    with tempfile.TemporaryDirectory() as work:
        index_dir = Path(arguments.home or work, "index")
        reranker = load_reranker(index_dir, sys.exit, is_timed=False)
        for file in arguments.files:
            for name, source in json.loads(file.read_bytes())["corpora"].items():
                index_repository(repository(name, source, arguments.folder), name, index_dir)
            results[file] = judge_local(index_dir, cases_untrusted(file.read_bytes()), None, reranker=reranker)
    pooled = [one for judged in results.values() for one in judged]
    for project in sorted({str(one.case.project) for one in pooled}):
        show(project, [one for one in pooled if one.case.project == project])
    for file, judged in results.items():
        show(file.name, judged)
    show("all", pooled)


if __name__ == "__main__":
    main()
