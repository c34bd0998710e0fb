"""Slurm's commands and their outputs, as version 22.05 prints them."""

import subprocess

import pytest

from mesh.base.errors import Refused, Unreachable, Usage
from node.tasks.cluster.engine import Engine, EngineJob
from node.tasks.cluster.slurm import (
    batch_script,
    checked_options,
    fault_of,
    read_ids_untrusted,
    read_jobs_untrusted,
    read_outcome_untrusted,
    read_time_limit_untrusted,
    submit_words,
)
from node.tasks.state.clusters import Cluster

NAME = "hivemesh-0123456789abcdef"
SQUEUE = f"""\
3_0|COMPLETING|{NAME}|None
1|FAILED|hivemesh-00000000000000aa|NonZeroExitCode
3_2|PENDING|{NAME}|JobArrayTaskLimit
2|RUNNING|a job|of the user|None
3_1|RUNNING|{NAME}|None
""".encode()


def test_an_engine_has_five_methods_at_most():
    assert len([name for name in vars(Engine) if not name.startswith("_")]) <= 5


def test_jobs_are_found_by_name_and_index():
    assert read_jobs_untrusted(SQUEUE) == {
        (NAME, 0): EngineJob("3_0", "running", "COMPLETING"),
        (NAME, 1): EngineJob("3_1", "running", "RUNNING"),
        (NAME, 2): EngineJob("3_2", "waiting", "PENDING", "JobArrayTaskLimit"),
        ("hivemesh-00000000000000aa", 0): EngineJob("1", "ended", "FAILED", "NonZeroExitCode"),
    }


def test_a_state_of_a_later_version_ends_no_task():
    assert read_jobs_untrusted(f"8|EXPEDITING|{NAME}|None".encode())[NAME, 0].phase == "running"


def test_ids_and_outcomes_are_read():
    assert read_ids_untrusted(b"12\n", 1) == ["12"]
    assert read_ids_untrusted(b"a note of the site\n12;main\n", 2) == ["12_0", "12_1"]
    with pytest.raises(Refused):
        read_ids_untrusted(b"", 1)
    assert [
        read_outcome_untrusted(one, "ours")
        for one in (b"ours|CANCELLED by 0\n", b"ours|TIMEOUT\n", b"ours|RUNNING\n", b"")
    ] == ["CANCELLED", "TIMEOUT", "", ""]
    assert read_outcome_untrusted(b"a later job with that id|FAILED\n", "ours") == ""


def test_a_controller_that_is_away_is_tried_again_and_a_refusal_is_not():
    assert isinstance(
        fault_of(
            "sbatch",
            b"sbatch: error: Batch job submission failed: Unable to contact slurm controller (connect failure)\n",
        ),
        Unreachable,
    )
    refusal = fault_of(
        "sbatch",
        b"sbatch: error: invalid partition specified: none\n"
        b"sbatch: error: Batch job submission failed: Invalid partition name specified\n",
    )
    assert isinstance(refusal, Refused)
    assert (
        refusal.message
        == "sbatch: invalid partition specified: none; Batch job submission failed: Invalid partition name specified"
    )


@pytest.mark.parametrize(
    "text",
    [
        "script.sh",
        "--mem 8G",
        "-N2",
        "--wrap=id",
        "--arr=0-3",
        "--export=ALL",
        "--comment='a",
        "--",
        "--comment='a\nb'",
        "--hold " * 33,
    ],
)
def test_an_option_that_would_break_a_job_is_refused(text):
    with pytest.raises(Usage):
        checked_options([text])


def test_the_options_of_a_cluster_come_last():
    cluster = Cluster(
        "hpc", "slurm", "/shared", "gpu", "lab", checked_options(["--gres=gpu:1 --comment='a b'", "--time=60"])
    )
    words = submit_words(cluster, NAME, 3, 61)
    assert words[:4] + words[-3:] == [
        "sbatch",
        "--time=2",
        "--partition=gpu",
        "--account=lab",
        "--gres=gpu:1",
        "--comment=a b",
        "--time=60",
    ]
    assert (words[-4], submit_words(cluster, NAME, 1, 61)[-4]) == ("--array=0-2", "--export=ALL")


def test_each_element_of_an_array_runs_its_own_words_unchanged():
    script = batch_script([["printf", "%s", "first"], ["printf", "%s", "$HOME ';;\n`x`"]])
    outputs = [
        subprocess.run(["/bin/sh", "-c", script], env=env, capture_output=True, text=True, check=True).stdout
        for env in ({}, {"SLURM_ARRAY_TASK_ID": "1"})
    ]
    assert outputs == ["first", "$HOME ';;\n`x`"]


@pytest.mark.parametrize(
    ("partitions", "limit_s"),
    [("", 3_600), ("short", 1_800), ("short,long", 2 * 86_400), ("short,open", None), ("unknown", None)],
)
def test_the_time_limit_of_partitions(partitions, limit_s):
    listed = b"main*|1:00:00\nshort|30:00\nlong|2-00:00:00\nopen|infinite\n"
    assert read_time_limit_untrusted(listed, partitions) == limit_s
