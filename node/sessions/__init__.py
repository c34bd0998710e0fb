"""The coding agents' sessions on this and other machines. It imports ``hooks`` and ``base``.

``transcripts`` reads the agents' files, ``processes`` finds the running agents, and ``status`` combines the evidence.
``fleet``, ``show``, ``say``, ``share`` and ``record`` are the commands of those names; ``publishing`` publishes
sessions to the owner's other machines; ``delivery`` brings texts into them. Start with ``watcher``, the main loop.
"""
