"""Jobs: plans of steps that agents carry out, check and merge. It imports ``coordination`` and below.

``plan``, ``state``, ``steps`` and ``lead`` decide, without I/O. ``work`` runs the steps as tasks, ``branch`` merges
them in git, ``delivery`` opens pull requests, and ``service`` stores and drives it all. Start with ``engine``.

The engine is a pure function from a state and an event to the new state and the next actions. One transaction stores
both. The state is stored instead of the events, so that a later version may handle events differently.

After a restart, all pending actions are carried out again. So each must be safe to repeat: a repeated action finds the
task that it started, a repeated merge gives the same commit, and a push first asks the server what has happened.

The way of ``hivemesh job start``:

1. A snapshot of the user's work tree becomes the start of the job's branch (``branch.base``), and the job is stored
   (``service.store``).
2. The runner passes each event to the engine (``service.runner``, ``engine``).
3. The engine takes each step from its start to the branch (``steps.schedule``, ``steps.write``, ``steps.verify``,
   ``steps.merge_queue``). Failures have modules of their own (``steps.escalation``, ``steps.outage``).
4. Each stored action is carried out, such as a task, a merge or a question (``service.run_action``, ``work.placer``).
   The job's own machine can be a worker too (``node.base.peers.loopback``).
5. Other machines pass their commands on to the job's machine (``fleet_jobs``).
6. With ``--deliver pr``, a watcher keeps the pull requests up to date, and starts jobs that fix them
   (``delivery.watcher``).
"""
