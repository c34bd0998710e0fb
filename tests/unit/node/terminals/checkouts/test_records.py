"""Git states in the bodies of records."""

from __future__ import annotations

from mesh.base.codec import encode
from mesh.base.crypto import SEAL_OVERHEAD_BYTES
from mesh.records.kinds import UNKNOWN_BODY_BYTES_MAX
from mesh.records.schemas import SealedBody
from node.base.messages.git import BRANCH_BYTES_MAX, COUNT_MAX, PLAIN_BYTES_MAX, GitState, git_json
from node.terminals.checkouts.remote import RECORDS_MAX, pack, row_tag, unpack_untrusted


def unpacked(bodies: list[bytes]) -> dict[bytes, GitState]:
    return {tag: state for body in bodies for tag, state in unpack_untrusted(body)}


def test_usual_checkouts_share_few_records() -> None:
    states = {
        f"session-{number}": GitState(f"fix/branch-{number // 2}", 1, 0, 3, 1, 0, 1_800_000_000_000)
        for number in range(200)
    }
    assert unpacked(pack(states)) == {row_tag(row_id): state for row_id, state in states.items()}
    assert (len(pack(dict(list(states.items())[:12]))), pack({})) == (1, [])


def test_the_largest_states_fit_a_record_of_an_unknown_kind_and_the_first_rows_win() -> None:
    states = {
        str(number): GitState("b" * BRANCH_BYTES_MAX, *[COUNT_MAX] * 5, (1 << 47) - number // 50)
        for number in range(1_000)
    }
    bodies = pack(states)
    assert (len(bodies), max(map(len, bodies)) <= PLAIN_BYTES_MAX) == (RECORDS_MAX, True)
    assert len(encode(SealedBody(65_535, bytes(PLAIN_BYTES_MAX + SEAL_OVERHEAD_BYTES)))) <= UNKNOWN_BODY_BYTES_MAX
    assert {row_tag(str(number)) for number in range(200)} <= unpacked(bodies).keys()
    assert git_json(states["0"])
