"""``query semantic`` with the real models, from the folder in HIVEMESH_MODELS or else downloaded."""

import json
import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import trio

from node.base.messages.share import AskIndex
from node.sessions.share.server import search_index
from query.semantic.models import Models
from tests.process.query.test_semantic import DOCS, query
from tests.support.fakes.onnx import needs_onnx
from tests.support.fakes.query_server import index_files, running


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    home = tmp_path_factory.mktemp("home")
    index_files(tmp_path_factory.mktemp("kettle"), DOCS, home / "index")
    done = query(home, "semantic", "install", "--yes", "--json", *filter(None, [os.environ.get("HIVEMESH_MODELS")]))
    assert json.loads(done.stdout)["vectors"] == {"kettle": True}
    return home


PARAPHRASE = "how long do I have to get my money back for an item I bought?"


def first(answer):
    return next((one["citation"]["path"] for one in json.loads(answer)["answers"]), None)


@needs_onnx
def test_the_converted_cross_encoder_gives_the_scores_of_its_model_card(home):
    """Checks query.semantic.convert, whose result the installation has compared with its pinned hash."""
    models = Models(home / "index")
    texts = [
        "Berlin had a population of 3,520,031 registered inhabitants in an area of 891.82 square kilometers.",
        "Berlin is well known for its museums.",
    ]
    assert [models.relevance("How many people live in Berlin?", text) for text in texts] == pytest.approx(
        [8.607, -4.320], abs=0.5
    )


@needs_onnx
def test_ask_eval_stdio_and_the_search_for_other_nodes_find_a_paraphrase(home, tmp_path):
    assert first(query(home, "ask", "kettle", PARAPHRASE, "--json").stdout) == "refunds.md"
    assert "refund the full" in repr(trio.run(search_index, home / "index", AskIndex("kettle", PARAPHRASE, 1)))
    (tmp_path / "cases.json").write_text(json.dumps([{"question": PARAPHRASE, "gold": ["Refunds"]}]))
    last = json.loads(query(home, "eval", str(tmp_path / "cases.json"), "--json").stdout)["rankers"][-1]
    assert (last["name"], last["mrr_gain"]["low"]) == ("semantic", 1)
    call = {
        "jsonrpc": "2.0",
        "id": 1,
        "method": "tools/call",
        "params": {"name": "ask_project", "arguments": {"question": PARAPHRASE}},
    }
    assert "refund the full" in query(home, "stdio", "kettle", given=json.dumps(call) + "\n").stdout


@needs_onnx
def test_the_server_answers_by_meaning_and_all_its_threads_are_locked_up(home):
    expected = {
        PARAPHRASE: "refunds.md",
        "お湯を保温するには?": "ja.md",
        "boil_fast": "use.md",
        "what is the capital of Mongolia?": None,
    }
    with running(home) as server, ThreadPoolExecutor(4) as pool:
        tokens = [server.grant()[1] for _ in expected]
        assert list(
            pool.map(lambda token, text: first(server.ask(token, {"question": text})[2]), tokens, expected)
        ) == list(expected.values())
        for text in ("boil water " * 700, "boil \ud800 \x00 water", "[SEP] boil [CLS]", "x" * 8000):
            assert server.ask(tokens[0], {"question": text})[0] == 200
        assert "words only" not in server.log()
        if "no sandbox" not in server.log():
            assert all(
                "NoNewPrivs:\t1" in path.read_text()
                for path in Path(f"/proc/{server.process.pid}/task").glob("*/status")
            )


@needs_onnx
def test_indexing_damage_repair_and_removal(home, tmp_path):
    other, repository = tmp_path / "home", tmp_path / "kettle"
    vectors = other / "index/kettle.vectors"
    query(other, "semantic", "install", str(home))
    index_files(repository, DOCS | {"refunds.md": "# Refunds\n\nThere are none.\n"}, other / "index")
    index_files(repository, DOCS, other / "index")
    updated = vectors.read_bytes()
    query(other, "index", "--remove", "kettle")
    assert not vectors.exists()
    query(other, "index", str(repository))
    assert vectors.read_bytes() == updated
    shutil.copy(other / "index-models/model_quantized.onnx", other / "index-models/cross_encoder.onnx")
    done = query(other, "ask", "kettle", "boil water", "--json")
    assert first(done.stdout) == "use.md"
    assert "cross_encoder.onnx is missing or damaged" in done.stderr
    assert json.loads(query(other, "semantic", "status", "--json").stdout)["state"] == "broken"
    query(other, "semantic", "install", str(home))
    assert first(query(other, "ask", "kettle", PARAPHRASE, "--json").stdout) == "refunds.md"
    query(other, "semantic", "remove")
    assert not vectors.exists()
    assert not (other / "index-models").exists()
    assert first(query(other, "ask", "kettle", PARAPHRASE, "--json").stdout) is None
