"""A restore on a new machine with a new clone: what did not come back is named, then and by the later commands
(``node.machines.backup.not_in_backup``).
"""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.features.fleet import open_network
from tests.process.coordination import operate
from tests.process.nodes import git, repository, until

SEALED = {"HIVEMESH_PASSPHRASE": "correct horse battery"}


def test_restore_and_later_commands_name_what_a_backup_does_not_hold(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop = network.node("laptop").up("--runs", "mine")
        shop, plan, file = repository(laptop), laptop.user / "tasks.toml", str(laptop.user / "backup")
        plan.write_text('[[task]]\nname = "a"\nrun = "echo new > new.txt"\n')
        job = laptop.ask("job", "start", "--file", str(plan), "--detach", "--yes", cwd=shop)["job"]
        laptop.run("wait", job)
        task = operate(laptop, "job.show", job=job)["steps"][0]["task"]
        operate(laptop, "mail.send", to="impl", text="review the diff")
        laptop.ask("share", "index", "build", str(shop), "--project", "shop")
        laptop.ask("share", "add", "--outsider", "shop")
        (warning,) = laptop.ask("self", "backup", file, **SEALED)["warnings"]
        assert warning.startswith(f"the work of job {job[:12]} is only in {laptop.home}/results/")
        laptop.end()
        results = (laptop.home / "results").rename(laptop.user / "results")
        shutil.rmtree(laptop.home)
        git(laptop, laptop.user, "clone", "-q", "--no-local", str(shop.rename(shop.with_name("old"))), str(shop))

        said = " ".join(laptop.run("self", "restore", file, "--yes", **SEALED).out.split())
        for words in (
            f"the work of job {job[:12]}",
            f"the result of task {task[:12]}",
            "the index of shop",
            "in the inbox: 1 message",
        ):
            assert words in said
        laptop.up()
        for word in ("diff", "accept"):
            assert (
                "does not have the work of this job"
                in laptop.fault("job", word, job, "--yes", code=5, cwd=shop)["message"]
            )
        assert "a backup holds no results" in laptop.fault("diff", task, code=5, cwd=shop)["message"]
        assert "shop has active grants and no index" in " ".join(laptop.run("share", "list", "--outsider").err.split())
        assert any("shop has active grants and no index" in row["found"] for row in operate(laptop, "doctor"))
        (item,) = until(
            "the mail asks",
            lambda: [item for item in operate(laptop, "inbox") if "a backup brought back" in item["what"]],
        )
        laptop.ask("inbox", "answer", item["id"], "send")
        assert [(one["state"], one["held"]) for one in operate(laptop, "mail.sent")["messages"]] == [("waiting", False)]
        results.rename(laptop.home / "results")
        assert laptop.ask("job", "diff", job, cwd=shop)["files"], "the hint works"
