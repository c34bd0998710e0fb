"""Scene of the guide on Slurm, with stand-ins for its commands. ``tests/soak`` uses the real ones."""

from __future__ import annotations

from tests.manual.reader import Reader
from tests.manual.scenes import fleet, scene
from tests.process.nodes import until

SBATCH = """#!/bin/sh
for word; do case $word in --job-name=*) name=${word#*=};; esac; done
cat > ~/job-$$
echo "$$|RUNNING|$name|None" >> ~/queue
hide='mount -t tmpfs none ~/.local/share/hivemesh && mount -t tmpfs none ~/.config'
setsid unshare --mount sh -c "$hide && sh ~/job-$$; echo '$$|COMPLETED|$name|None' >> ~/queue" > /dev/null 2>&1 &
echo $$
"""
"""Starts the job at once. Like a compute node, it does not see the gateway's keys and settings."""


@scene("guides/slurm.md")
def slurm(read: Reader) -> None:
    mini = read.machines["mini"]
    others = {"squeue": "cat ~/queue", "sinfo": "echo 'gpu|infinite'", "scancel": ""}
    for name, script in {"sbatch": SBATCH, **{name: f"#!/bin/sh\n{line}\n" for name, line in others.items()}}.items():
        (mini.programs / name).write_text(script)
        (mini.programs / name).chmod(0o755)
    laptop, _ = fleet(read)
    read.run("cluster add")
    until("the laptop knows the cluster", lambda: laptop.ask("machine.cluster.list"))
    printed = laptop.sh("hivemesh run mini,hpc --split -- printenv HIVEMESH_SHARD")
    assert "mini 1/2 | 1/2" in printed
    assert "hpc 2/2  | 2/2" in printed
