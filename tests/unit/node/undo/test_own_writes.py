"""What HiveMesh's own commands write is no loss, and hides none."""

from __future__ import annotations

from node.undo.own_writes import own_writes
from tests.support.fakes.recorded_calls import Project
from tests.support.fakes.trees import write


def test_only_what_the_command_itself_has_replaced_is_left_off_the_list_of_losses(tmp_path):
    shop = Project(tmp_path, {"own": "first\n", "lost_before": "first\n", "lost_meanwhile": "first\n"})
    with shop.call():
        pass
    (shop.top / "lost_before").unlink()
    with own_writes(shop.store, str(shop.top), [f"{shop.top}/own", f"{shop.top}/lost_before"]):
        write(shop.top, {"own": "", "lost_before": "by the command\n"})
        (shop.top / "lost_meanwhile").unlink()
    assert shop.losses() == ["lost_before", "lost_meanwhile"]
