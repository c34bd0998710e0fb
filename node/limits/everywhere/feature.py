"""Declaration of the rules for all machines."""

from __future__ import annotations

from node.base.config.shared_rules import read_shared
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.peers.record_readers import make_brake_sealer
from node.base.supervisor import Supervisor
from node.limits.everywhere.merge import read_rules_untrusted
from node.limits.everywhere.service import Everywhere
from node.limits.hold.feature import HOLDS
from node.limits.hold.records import OF_RULES, SealedPages


def _open(node: Node, nursery: Supervisor) -> Everywhere:

    sealer = make_brake_sealer(node.keyring, node.replica)
    everywhere = Everywhere(
        node.home.gate_dir,
        read_shared(node.home.gate_dir),
        SealedPages(node.replica, node.replica, sealer, OF_RULES, read_rules_untrusted),
        node.live,
        node.journal,
        node.get(HOLDS).holds.others,
    )
    node.live.on_reload(everywhere.wake)
    node.warnings.append(everywhere.warnings)
    nursery.keep_running("rules for all machines", _run, node, everywhere)
    return everywhere


async def _run(node: Node, everywhere: Everywhere) -> None:
    await node.ready.wait()  # Later features follow the rules too.
    await everywhere.run()


EVERYWHERE: Feature[Everywhere] = Feature(
    "rules for all machines",
    _open,
    operations=(
        Operation("rule.everywhere", "change", agents="refused"),
        Operation("rule.machines", "machines", agents="allowed"),
    ),
)
