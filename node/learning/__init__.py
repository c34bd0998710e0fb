"""Learning from sessions, and the use of the lessons. It imports ``terminals`` and below, and the package ``hive``.

``observe`` feeds the hive, ``distil`` writes and proposes lessons, ``prompts`` gives them to agents, and ``gate``
answers prompts by them. ``memory`` carries Claude Code's own notes between machines. ``lessons``, ``review``,
``sync``, ``skills`` and ``model`` are the commands around that. Start with ``observe/observer``.

The way of a lesson:

1. The node finds answers, outcomes, failures and corrections in transcripts and hook events (``node.sessions.watcher``,
   ``hive.observation.tracker``, ``observe.observer``).
2. The hive removes secrets, turns each command into a pattern and counts it in a unit (``hive.knowledge.curator``,
   ``hive.redaction.redact``, ``hive.shell.pattern``, ``hive.knowledge.count_decisions``).
3. Units that may leave are encrypted for their readers, signed, and sent as records (``hive.sharing.selection``,
   ``hive.sharing.writer``, ``mesh.replica.replica``). Each machine checks signature, rights and content
   (``mesh.records.record``, ``hive.sharing.reader``).
4. The view combines the units of all machines into lessons, weighted by trust and age (``hive.knowledge.view``,
   ``hive.knowledge.lessons``).
5. Lessons become advice (``hive.advice.advise``), notes for new sessions and tasks (``prompts.teacher``), and on
   request rules of Claude Code (``sync.export``). This machine's own answers become proposed lines
   (``hive.advice.proposals``, ``gate.propose_lines``).
6. What a person keeps saying becomes suggested lessons (``distil.history``, ``distil.consent``, ``distil.recurring``),
   and so do repeated failures and corrections (``distil.distiller``, ``hive.distil``). After a yes
   (``distil.proposals``) they are also told at the calls that they name (``prompts.call_lessons``).
7. Review, statistics and insights read the gate's decisions from the journal (``review.decisions``).
"""
