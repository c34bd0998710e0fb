"""Sessions of coding agents on this machine: what each one does, by its hook events, transcripts and processes.

The results are the rows of ``fleet``, the turns of ``session show``, and the user's answers to permission prompts, which ``hive``
learns from. The agents' file formats are in :mod:`node.agents`.

From the lowest layer up:

- ``transcripts`` finds and reads the agents' files into ``sessions.db``.
- ``status`` combines all evidence into each session's state.
- ``processes`` finds the running agents; ``show`` builds the details and turns of one session.
- ``watcher`` is the main loop; ``history`` writes the changes to the journal.
- ``service`` connects the watcher to hooks, journal and gate; ``sharing`` publishes to the owner's other machines;
  ``conversations`` answers ``session show``; ``sample`` has the sessions of the demo.
"""
