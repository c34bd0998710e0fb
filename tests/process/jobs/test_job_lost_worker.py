"""A job with a budget, whose worker is restarted or stays away."""

import signal

from tests.process.constants import with_constants
from tests.process.jobs import WRITER, kill_tasks, open_job_fleet
from tests.process.nodes import until

ONE = '[[task]]\nname = "one"\nprompt = "write it"\nagent = "claude"\n'


def test_after_a_reboot_in_its_first_step_a_job_finishes_alone_within_its_budget(tmp_path):
    with open_job_fleet(tmp_path, settings="hive.distil = false") as fleet:
        fleet.on(WRITER).play("DO true\nHOLD reboot", "COST 2\nWRITE one.txt done")
        job = fleet.start(ONE, "--budget-usd", "5")
        until("its agent works", lambda: "reboot" in fleet.holding, 120)
        assert fleet.show(job)["reserved_usd"] == 2.5
        fleet.home.kill()
        kill_tasks(fleet.home.home)
        fleet.home.up()
        shown = fleet.wait(job)
        fleet.release("reboot")
        assert (shown["state"], shown["lost_usd"], shown["steps"][0]["attempt"]) == ("ready", 0, 1)
        lost, _ = fleet.tasks(job)
        assert (lost["state"], 2 < shown["cost_usd"] < 2.1) == ("lost", True)


def test_the_charge_for_a_worker_that_stays_away_is_shown_and_lowered_when_it_is_back(tmp_path):
    with open_job_fleet(tmp_path, 2, settings="hive.distil = false\ntasks.partition_wait_s = 30") as fleet:
        worker = fleet.nodes[1].process
        fleet.home.end()
        fleet.home.up(through=with_constants("node.jobs.work.run:LEASE_SLACK_S=-29"))  # A lease of one second.
        until("they are linked", lambda: fleet.home.sees(fleet.nodes[1]))
        fleet.on(WRITER).play("DO true\nHOLD away", "WRITE one.txt done")
        job = fleet.start(ONE + 'on = "mini"\n', "--budget-usd", "5")
        until("its agent works", lambda: "away" in fleet.holding and fleet.show(job)["steps"][0]["name"], 120)
        worker.send_signal(signal.SIGSTOP)
        try:
            until("its task is given up", lambda: fleet.show(job)["lost_usd"], 240)
            assert "$2.50 held for lost tasks" in " ".join(fleet.home.run("job", "show", job).out.split())
        finally:
            worker.send_signal(signal.SIGCONT)
        until("the charge is lowered", lambda: not fleet.show(job)["lost_usd"], 240)
        fleet.release("away")
        assert 0.01 < fleet.wait(job, "ready")["cost_usd"] < 0.1
