"""Slurm as an engine, by its commands ``sbatch``, ``squeue``, ``sinfo``, ``sacct`` and ``scancel``."""

from __future__ import annotations

import re
import shlex
import subprocess
from collections.abc import Mapping, Sequence

import trio

from mesh.base.errors import Refused, Unreachable, Usage
from mesh.base.printable import one_line
from node.tasks.cluster.engine import EngineJob, JobKey, Phase
from node.tasks.state.clusters import Cluster

COMMAND_S = 120.0
"""Time limit of one of Slurm's commands; after it Slurm counts as unreachable."""
REPLY_BYTES_MAX = 32 << 20
"""Output of one of Slurm's commands; with more, Slurm counts as unreachable."""
OPTIONS_MAX = 32
"""Options of a cluster; more are refused."""
_PASSED = ("PATH", "HOME", "USER", "LOGNAME", "LD_LIBRARY_PATH", "SLURM_CONF", "SLURM_CONF_SERVER")
"""The only variables that Slurm's commands get, because ``sbatch`` stores its environment with the job."""
_RESERVED = (
    "array",
    "chdir",
    "cluster",
    "clusters",
    "error",
    "export",
    "export-file",
    "get-user-env",
    "gid",
    "help",
    "input",
    "job-name",
    "output",
    "parsable",
    "quiet",
    "test-only",
    "uid",
    "usage",
    "version",
    "wait",
    "wrap",
)
_WAITING = ("PENDING", "REQUEUED", "REQUEUE_HOLD", "REQUEUE_FED", "RESV_DEL_HOLD", "SPECIAL_EXIT")
_ENDED = (
    "BOOT_FAIL",
    "CANCELLED",
    "COMPLETED",
    "DEADLINE",
    "FAILED",
    "NODE_FAIL",
    "OUT_OF_MEMORY",
    "PREEMPTED",
    "REVOKED",
    "TIMEOUT",
)
_PHASES: dict[str, Phase] = {
    **dict.fromkeys(_WAITING, "waiting"),
    **dict.fromkeys(("SUSPENDED", "STOPPED"), "suspended"),
    **dict.fromkeys(_ENDED, "ended"),
}
_PASSING = re.compile(
    r"unable to contact|connect failure|timed out|temporarily|try again|zero bytes|connection (refused|reset)|standby "
    r"mode|communication",
    re.IGNORECASE,
)
_TOO_LONG = "it asks for more time than is allowed; it needs a shorter --timeout"
_ADVICE = {
    **dict.fromkeys(
        ("PartitionTimeLimit", "QOSMaxWallDurationPerJobLimit", "AssocMaxWallDurationPerJobLimit"), _TOO_LONG
    ),
    **dict.fromkeys(
        ("PartitionConfig", "PartitionNodeLimit", "BadConstraints"),
        "the partition cannot give what the cluster's --option asks for",
    ),
    **dict.fromkeys(
        ("JobHeldUser", "JobHeldAdmin", "launch failed requeued held", "job requeued in held state"),
        "it waits for scontrol release",
    ),
    **dict.fromkeys(("InvalidAccount", "InvalidQOS"), "check the cluster's --account and --option"),
}
"""Explanations of the reasons for which a job would wait for ever."""
PATIENCE_S = 600.0
"""Time for a person to release a held job of a step, or to bring its nodes back; then the inbox asks."""
_TIME = re.compile(rb"([^|*]+)(\*?)\|(?:(?:(\d{1,5})-)?(\d{1,2}):)?(\d{1,2}):(\d\d)")
_ROW = re.compile(rb"(\d{1,12}(?:_(\d{1,9}))?)\|([A-Z_]{1,32})\|(hivemesh-[0-9a-f]{16})\|(.*)")


def checked_options(texts: Sequence[str]) -> tuple[str, ...]:
    """Split the values of ``--option`` into words for ``sbatch``.

    Raises:
        Usage: A word is no long option, or one that HiveMesh has to set itself.
    """
    try:
        words = [word for text in texts for word in shlex.split(text)]
    except ValueError as error:
        raise Usage(f"--option cannot be split into words: {str(error).lower()}") from None
    if len(words) > OPTIONS_MAX:
        raise Usage(f"a cluster takes at most {OPTIONS_MAX} options")
    for word in words:
        # Any other word could be taken for the script, and sbatch accepts the start of a name.
        if not (found := re.fullmatch(r"--([a-z][a-z-]*)(=.*)?", word)) or not word.isprintable():
            raise Usage(
                f"--option takes long options of sbatch, not {word[:40]!r}",
                hint='write --option "--gres=gpu:1 --mem=8G"',
            )
        if any(name.startswith(found[1]) for name in _RESERVED):
            raise Usage(
                f"--{found[1]} of sbatch cannot be set, because tasks would not be found or followed",
                hint="leave it out",
            )
    return tuple(words)


def submit_words(cluster: Cluster, name: str, count: int, limit_s: int) -> list[str]:
    """Build the call of ``sbatch``. The cluster's options come last, so that their ``--time`` wins and one without its
    value takes no other word.
    """
    chosen = [
        f"--{option}={value}"
        for option, value in (("partition", cluster.partition), ("account", cluster.account))
        if value
    ]
    fixed = [
        "--parsable",
        f"--job-name={name}",
        "--chdir=/",
        "--output=/dev/null",
        "--export=ALL",
        *[f"--array=0-{count - 1}"] * (count > 1),
    ]
    return ["sbatch", f"--time={-(-limit_s // 60)}", *chosen, *fixed, *cluster.options]


def batch_script(commands: Sequence[Sequence[str]]) -> str:
    """Build the script that runs the command of its index in a job array."""
    cases = "".join(f"{index}) exec {shlex.join(words)};;\n" for index, words in enumerate(commands))
    return f'#!/bin/sh\ncase "${{SLURM_ARRAY_TASK_ID:-0}}" in\n{cases}esac\n'


def read_jobs_untrusted(output: bytes) -> dict[JobKey, EngineJob]:
    """Parse the output of ``squeue``; other programs' jobs are left out, and an unknown state counts as running."""
    jobs = {}
    for row in filter(None, map(_ROW.fullmatch, output.splitlines())):
        state, reason = row[3].decode(), one_line(row[5].decode("utf-8", "replace"), 100)
        phase = _PHASES.get(state, "running")
        patience_s = None
        if reason in _ADVICE:
            is_hopeless = _ADVICE[reason] == _TOO_LONG or reason in ("PartitionConfig", "BadConstraints")
            patience_s = 0 if is_hopeless else PATIENCE_S
            reason += f": {_ADVICE[reason]}"
        jobs[row[4].decode(), int(row[2] or 0)] = EngineJob(
            row[1].decode(), phase, state, "" if reason == "None" else reason, patience_s
        )
    return jobs


def read_time_limit_untrusted(output: bytes, partitions: str) -> int | None:
    """Parse the output of ``sinfo`` for the longest limit of some partitions, or for that of the default one."""
    names = partitions.encode("utf-8", "replace").split(b",")
    limits: dict[bytes, int] = {}
    for row in filter(None, map(_TIME.fullmatch, output.splitlines())):
        days, hours, minutes, seconds = (int(part or 0) for part in row.groups()[2:])
        limits[row[1]] = ((days * 24 + hours) * 60 + minutes) * 60 + seconds
        if row[2]:
            limits[b""] = limits[row[1]]
    if not all(limits.get(name) for name in names):
        return None
    return max(limits[name] for name in names)


def read_ids_untrusted(output: bytes, count: int) -> list[str]:
    """Parse the output of ``sbatch``; raises Refused."""
    if not (found := re.search(rb"^(\d{1,12})(;\S*)?$", output, re.MULTILINE)):
        raise Refused("sbatch printed no job id", reason="cluster")
    return [f"{int(found[1])}_{index}" for index in range(count)] if count > 1 else [f"{int(found[1])}"]


def read_outcome_untrusted(output: bytes, name: str) -> str:
    """Parse the output of ``sacct``; empty unless a job of that name has ended."""
    states = re.findall(rf"^{re.escape(name)}\|([A-Z_]+)", output.decode("ascii", "replace"), re.MULTILINE)
    return states[-1] if states and states[-1] in _ENDED else ""


def fault_of(program: str, errors: bytes) -> Unreachable | Refused:
    """Classify the error output of one of Slurm's commands."""
    lines = [
        re.sub(rf"^({program}: )?(error: |fatal: )?", "", line)
        for line in errors.decode("utf-8", "replace").splitlines()
        if line.strip() and not line.startswith("Try ")
    ]
    text = f"{program}: {one_line('; '.join(lines[-3:]), 240) or 'it failed without a message'}"
    if re.search(rb"(Max|Grp)Submit", errors):
        return Refused(text, reason="limit")
    return Unreachable(text) if _PASSING.search(text) else Refused(text, reason="cluster")


class Slurm:
    """The engine of one cluster; see :class:`node.tasks.cluster.engine.Engine`.

    Args:
        cluster: Its settings.
        environment: Environment of the node.
    """

    def __init__(self, cluster: Cluster, environment: Mapping[str, str]) -> None:
        self._cluster = cluster
        self._env = {name: environment[name] for name in _PASSED if name in environment}

    async def submit(self, name: str, commands: Sequence[Sequence[str]], limit_s: int) -> list[str]:
        """Queue one job, or a job array."""
        script = batch_script(commands).encode("utf-8", "surrogateescape")
        return read_ids_untrusted(
            await self._run(submit_words(self._cluster, name, len(commands), limit_s), script), len(commands)
        )

    async def time_limit_s(self) -> int | None:
        """Ask for the limit of the partition, unless the cluster's options set the time."""
        options = dict(word.partition("=")[::2] for word in self._cluster.options)
        if "--time" in options:
            return None
        try:
            output = await self._run(["sinfo", "--all", "--noheader", "--format=%P|%l"])
        except Refused:
            return None
        return read_time_limit_untrusted(output, options.get("--partition", self._cluster.partition))

    async def jobs(self) -> dict[JobKey, EngineJob]:
        """List the jobs that the controller knows, also in hidden partitions."""
        return read_jobs_untrusted(
            await self._run(
                ["squeue", "--me", "--all", "--noheader", "--array", "--states=all", "--format=%i|%T|%j|%r"]
            )
        )

    async def outcome(self, name: str, job: str) -> str:
        """Ask the accounting, which not every cluster has."""
        return read_outcome_untrusted(
            await self._run(
                ["sacct", "--noheader", "--parsable2", "--allocations", "--format=JobName,State", f"--jobs={job}"]
            ),
            name,
        )

    async def cancel(self, job: str) -> None:
        """Cancel a job, or one element of an array; with ``--name``, ``scancel`` would cancel the whole array."""
        await self._run(["scancel", job])

    async def _run(self, words: list[str], stdin: bytes = b"") -> bytes:
        with trio.move_on_after(COMMAND_S):
            try:
                done = await trio.run_process(
                    words,
                    stdin=stdin or subprocess.DEVNULL,
                    env=self._env,
                    cwd="/",
                    capture_stdout=True,
                    capture_stderr=True,
                    check=False,
                )
            except FileNotFoundError:
                raise Refused(
                    f"{words[0]} is not in the PATH of the gateway's node",
                    reason="cluster",
                    hint="in a shell where Slurm's commands work: hivemesh down, then hivemesh up -d",
                ) from None
            except OSError as error:
                raise Unreachable(f"{words[0]} cannot be started: {error.strerror}") from None
            if done.returncode:
                raise fault_of(words[0], done.stderr)
            if len(done.stdout) > REPLY_BYTES_MAX:
                raise Unreachable(f"{words[0]} printed more than {REPLY_BYTES_MAX >> 20} MiB")
            return done.stdout
        raise Unreachable(f"{words[0]} did not end within {COMMAND_S:.0f} s")
