"""The targets of `pair`: every message of a run, on the side that takes it, and what is inside the sealed ones."""

from __future__ import annotations

from dataclasses import replace

from mesh.base.codec import encode
from mesh.join.protocol import JoinKeys
from mesh.join.sas import ROLES, Introduction, KeyAgreement, SasInitiator, SasResponder, instances_untrusted
from mesh.records.invite import write_link
from tests.fuzz.fixed import MESH
from tests.fuzz.target import Target
from tests.fuzz.targets.join import INVITE
from tests.support.fakes.meshes import Drawn

STUDIO = Introduction("studio", MESH.mesh, MESH.founder.key.public, "ana", 1, False, True)
FRESH = Introduction("mini", bytes(16), bytes(32), "ana", 2, True, True)
LINK = write_link(MESH.founder.key, replace(INVITE, roles=int(ROLES)))


def starter() -> SasInitiator:
    return SasInitiator(STUDIO, (b"a" * 16, b"b" * 16), entropy=Drawn("p"))


def answerer() -> SasResponder:
    return SasResponder(FRESH, starter().hello, entropy=Drawn("q"))


def met() -> tuple[KeyAgreement, KeyAgreement]:
    """Both sides of a sound run: who lets in, and who is let in."""
    starts = starter()
    closing, there = answerer().agreement_untrusted(starts.opening_untrusted(answerer().reply))
    return starts.agreement_untrusted(closing), there


def run() -> dict[str, bytes]:
    """Every message of a sound run."""
    opening = starter().opening_untrusted(answerer().reply)
    closing, _ = answerer().agreement_untrusted(opening)
    here, _ = met()
    return {
        "p1": starter().hello,
        "p2": answerer().reply,
        "p3": opening,
        "p4": closing,
        "p5": here.result(right=True),
        "p6": here.seal_link(LINK),
    }


SOUND = run()


def take_p1(data: bytes) -> None:
    """Whatever a run begins with, its answer can be made."""
    instances_untrusted(data)
    assert len(SasResponder(FRESH, data, entropy=Drawn("q")).reply) == 32


def take_p4(data: bytes) -> None:
    starts = starter()
    starts.opening_untrusted(SOUND["p2"])
    starts.agreement_untrusted(data)


def inside_p3(data: bytes) -> None:
    """Whoever met us may say anything under the seal."""
    starts, answers = starter(), answerer()
    public = starts.opening_untrusted(answers.reply)[:32]
    ours = JoinKeys(b"", starts._secret, answers.reply, starts.hello, answers.reply, public)
    answers.agreement_untrusted(public + ours.seal("pair standing starter", data))


def inside_p6(data: bytes) -> None:
    here, there = met()
    there.link_untrusted(here._seal("pair link", data))


_STANDING = "mesh.join.sas._introduction_untrusted"
_UNSEAL = "mesh.join.sas.KeyAgreement._unseal_untrusted"

PAIR = {
    "mesh.join.sas.instances_untrusted": Target(take_p1, (SOUND["p1"],)),
    "mesh.join.sas.SasInitiator.opening_untrusted": Target(
        lambda data: starter().opening_untrusted(data), (SOUND["p2"],)
    ),
    "mesh.join.sas.SasResponder.agreement_untrusted": Target(
        lambda data: answerer().agreement_untrusted(data), (SOUND["p3"],)
    ),
    "mesh.join.sas.SasResponder.agreement_untrusted inside": Target(inside_p3, (encode(STUDIO),), (_STANDING,)),
    "mesh.join.sas.SasInitiator.agreement_untrusted": Target(take_p4, (SOUND["p4"],)),
    "mesh.join.sas.KeyAgreement.result_untrusted": Target(
        lambda data: met()[1].result_untrusted(data), (SOUND["p5"],), (_UNSEAL,)
    ),
    "mesh.join.sas.KeyAgreement.link_untrusted": Target(lambda data: met()[1].link_untrusted(data), (SOUND["p6"],)),
    "mesh.join.sas.KeyAgreement.link_untrusted inside": Target(inside_p6, (LINK.encode(),)),
}
