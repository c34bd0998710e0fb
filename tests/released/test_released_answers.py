"""Each answer that a release has stored for a clone means the same in the one form, and no more."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from node.tasks.requester.files.clone_answer import asked_id, load_answer
from node.tasks.requester.files.file_rule import Kind, should_send
from node.tasks.requester.request import Use
from node.tasks.state.store import TaskStore
from tests.released.installation import V0_9_0
from tests.released.wheels import built
from tests.unit.node.migrations.test_tasks_db import migrated
from tests.unit.node.tasks.requester.files.test_file_rule import MACHINES

SECRETS = [".env", "log/app.3.log", "caf\udce9.db"]
# 0.9.0 stores random answers, also in the forms of 0.3.0 and 0.4.0, and says how it reads them.
RELEASE = """
import json, random, sys, trio
from types import SimpleNamespace
from mesh.base.codec import encode
from node.tasks.requester import clone_answer as old

nodes, secrets = json.load(sys.stdin)
nodes = [bytes.fromhex(node) for node in nodes]
clone = SimpleNamespace(objects="/src/shop/.git/objects", repository_id=b"shop")

class Store(set):
    has_agreed_setup = set.__contains__
    def agreed_setups(self, start):
        return sorted(row for row in self if start <= row < start + b"\\xff")
    async def replace_agreed_setups(self, gone, new):
        self.difference_update(gone)
        self.update(new)

async def case(chance):
    store, flip = Store(), lambda: chance.random() < 0.5
    some = lambda things: [thing for thing in things if flip()]
    options = old.CloneOptions(True, flip(), tuple(some([b"../lib"])), tuple(some([5432])), flip())
    first = chance.randrange(6)
    if first < 3:
        store.add(old._id(b"yes" if first else b"no", clone))
    if first == 2:
        store.add(old._id(b"options", clone) + encode(options))
    if first in (3, 4):
        await old.store_answer(store, clone, first == 3, options)
    for step in some([
        lambda: old.store_later_answer(store, clone, chance.choice(["auto", "as_me"]), yes=flip()),
        lambda: old.store_file_answer(store, clone, some(secrets), some(secrets)),
        lambda: old.store_folder_answer(store, clone, some(nodes)),
        lambda: old.store_folder_answer(store, clone, some(nodes)),
        lambda: old.store_declined(store, clone, some(["credentials.json"])),
        lambda: old.store_kept(store, clone, some(["data/payroll"])),
        lambda: old.store_build_answer(store, clone, some(["dist/", "a/**/out/"]), chance.choice("nyd")),
    ]):
        await step()
    options = old.stored_options(store, clone)
    later = lambda name: getattr(options, name) or (None if old.is_unanswered(store, clone, name) else False)
    return [row.hex() for row in store], {
        "options": [old.stored_answer(store, clone), options.keep_dirty, later("as_me"), later("auto")],
        "ports": options.ports,
        "paths": old.agreed_paths(store, clone),
        "unasked": old.unasked(store, clone, secrets),
        "folder": [old.folder_answer(store, clone, node) for node in nodes],
        "withheld": old.all_declined(store, clone),
        "builds": old.build_answers(store, clone),
    }

print(json.dumps([trio.run(case, random.Random(seed)) for seed in range(300)]))
"""


def test_the_answers_of_all_releases_keep_their_meaning_and_give_agents_nothing(tmp_path: Path):
    members = [MACHINES["mini"], MACHINES["tower"]]
    program = f"import sys; sys.path.insert(0, {str(built(V0_9_0) / 'hivemesh/packages')!r})\n{RELEASE}"
    given = json.dumps([[member.node.hex() for member in members], SECRETS])
    cases = json.loads(subprocess.check_output([sys.executable, "-c", program], input=given, text=True, cwd=tmp_path))
    clone: Any = SimpleNamespace(objects="/src/shop/.git/objects", repository_id=b"shop")
    for number, (texts, expected) in enumerate(cases):
        with migrated(tmp_path / f"{number}.db", map(bytes.fromhex, texts)) as database:
            assert database.reader.execute("SELECT * FROM agreed_setup").fetchall() == []
            answer = load_answer(TaskStore(database), clone)
        assert {
            "options": [answer.install, answer.keep_dirty, answer.as_me, answer.auto],
            "ports": answer.ports or [],
            "paths": answer.paths,
            "unasked": [path for path in SECRETS if asked_id(path) not in answer.asked],
            "folder": [should_send(answer, "", Kind.IGNORED, Use.COMMAND, member) for member in members],
            "withheld": answer.withheld,
            "builds": answer.builds,
        } == expected
        for kind in (Kind.IGNORED, Kind.PRIVATE):
            assert not any(should_send(answer, ".env", kind, Use.AGENTS_COMMAND, member) for member in members)
    assert len({json.dumps(expected) for _, expected in cases}) > 200
