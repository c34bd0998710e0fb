"""Vector files and the reranker on real indexes, with a stand-in for the models."""

import hashlib
import shutil
from contextlib import closing, suppress

import pytest

from mesh.base.errors import OurFault
from query.indexing.writer import IndexedFile, write_index
from query.search.index import Index, IndexMeta
from query.search.question import question_untrusted
from query.search.spans import Span
from query.semantic import vectors
from query.semantic.libraries import import_libraries
from query.semantic.vectors import DIMENSIONS, has_vectors, update_vectors, vectors_path

TEXTS = {
    "a.md": "Vinegar removes limescale.",
    "b.md": "Press the lever to boil water.",
    "c.md": "The lid opens.",
    "d.md": "お湯を沸かします。",
}
PARAPHRASE = "chalky deposits"


class StandIn:
    """Gives PARAPHRASE the vector of the first text, and all other texts unrelated ones."""

    def embed(self, text):
        return hashlib.shake_128(b"" if "limescale" in text or text == PARAPHRASE else text.encode()).digest(DIMENSIONS)

    def relevance(self, question, passage):
        return 5.0 if self.embed(question) == self.embed(passage) else -11.0


def fail(*_):
    raise OurFault("no model")


def write(folder, texts):
    files = [
        IndexedFile(path, "0" * 40, text.encode(), [Span("section", "", (), 0, len(text.encode()))])
        for path, text in sorted(texts.items())
    ]
    write_index(
        folder / "kettle.db", IndexMeta("kettle", hashlib.sha1(repr(texts).encode()).hexdigest(), "/none", 0), files
    )


def update(folder, progress=None):
    return update_vectors(folder, "kettle", lambda: StandIn().embed, progress)


def ask(folder, reranker, text, kinds=None):
    with closing(Index(folder / "kettle.db", reranker)) as index:
        return [quote.path for quote in index.search(question_untrusted(text, 1, kinds))]


def reranker_of(folder, faults, models=None, is_timed=False):
    with suppress(OurFault):  # It sets NumPy's variables; the stand-in needs no onnxruntime, which Python 3.15 lacks.
        import_libraries()
    from query.semantic.reranker import SemanticReranker

    return SemanticReranker(folder, models or StandIn(), faults.append, is_timed=is_timed)


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.setattr(vectors, "BLOCK_RECORDS", 2)
    write(tmp_path, TEXTS)
    assert update(tmp_path) == 4
    return tmp_path


def test_an_update_computes_only_new_content_and_equals_a_new_build(folder):
    path = vectors_path(folder, "kettle")
    assert update_vectors(folder, "kettle", fail) == 0
    write(folder, TEXTS | {"c.md": "The lid locks.", "0/b.md": TEXTS["b.md"]})
    assert not has_vectors(folder, "kettle")
    assert update(folder) == 1
    updated = path.read_bytes()
    path.unlink()
    assert update(folder) == 4
    assert path.read_bytes() == updated
    assert path.stat().st_mode & 0o777 == 0o600


def test_a_vector_goes_with_its_span_even_if_the_model_fails(folder):
    vector, path = StandIn().embed(PARAPHRASE), vectors_path(folder, "kettle")
    assert vector in path.read_bytes()
    shutil.copy(path, folder / ".kettle.vectors.77.new")
    write(folder, TEXTS | {"a.md": "Nothing here."})
    with pytest.raises(OurFault):
        update_vectors(folder, "kettle", fail)
    assert not any(vector in file.read_bytes() for file in folder.iterdir())
    assert not has_vectors(folder, "kettle")


def test_an_interrupted_run_is_continued(tmp_path):
    write(tmp_path, TEXTS)
    with pytest.raises(OurFault):
        update(tmp_path, fail)
    assert not has_vectors(tmp_path, "kettle")
    assert update(tmp_path) == 3
    assert has_vectors(tmp_path, "kettle")


def test_a_paraphrase_is_found_within_the_kinds_asked_for(folder):
    reranker = reranker_of(folder, faults := [])
    assert ask(folder, None, PARAPHRASE) == []
    assert ask(folder, reranker, PARAPHRASE) == ask(folder, reranker, PARAPHRASE, ["section"]) == ["a.md"]
    assert ask(folder, reranker, PARAPHRASE, ["fact"]) == ask(folder, reranker, "capital of Mongolia") == []
    write(folder, {})
    update(folder)
    assert ask(folder, reranker, PARAPHRASE) == faults == []


def test_damaged_vectors_give_the_lexical_answer_and_one_report_until_repaired(folder):
    path, reranker = vectors_path(folder, "kettle"), reranker_of(folder, faults := [])
    whole = path.read_bytes()
    flipped = [whole[:at] + bytes([whole[at] ^ 128]) + whole[at + 1 :] for at in (0, 19, 20, 900)]
    for count, damaged in enumerate([b"", whole[:-8], whole[:500], whole[:16] + bytes(900), *flipped], 1):
        path.write_bytes(damaged)
        assert ask(folder, reranker, PARAPHRASE) == []
        assert ask(folder, reranker, "boil water") == ["b.md"]
        assert len(faults) == count
        update(folder)
        assert ask(folder, reranker, PARAPHRASE) == ["a.md"]


def test_a_failing_cross_encoder_leaves_an_answer_and_a_late_one_is_not_run(folder, monkeypatch):
    models = StandIn()
    models.relevance = fail
    assert ask(folder, reranker_of(folder, faults := [], models), "boil water") == ["b.md"]
    monkeypatch.setattr("query.semantic.reranker.RERANK_S_MAX", 0)
    assert ask(folder, reranker_of(folder, faults, models, is_timed=True), "boil water") == ["b.md"]
    assert len(faults) == 1
