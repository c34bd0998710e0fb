"""Tasks that a gateway hands to a cluster: the engine schedules them, and an executor runs each in a job.

The way of ``hivemesh run hpc -- pytest -q``:

1. It is offered to the machine whose presence lists the cluster. That gateway receives it into the shared folder
   (``node.tasks.state.clusters``).
2. In place of starting an executor it writes a ticket (``ticket``), and submits a job for it (``gateway``). An engine
   has four methods (``engine``, ``slurm``).
3. The job takes the ticket and becomes the executor (``batch``). The gateway reads its files, and asks the engine
   whether the job still exists (``follower``).
"""
