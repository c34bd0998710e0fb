"""Claude Code's own notes on a repository, kept the same on the owner's machines. Start with ``merge``.

The way of a note:

1. A memory folder is read (``folders``) and compared with what it last showed; the difference changes the repository's
   notebook (``merge``, ``notebooks``, ``store``). One that may be no edit waits for a confirmation (``doubts``).
2. The machine tells the others its digests, and they fetch the notebooks that are new to them (``remote``).
3. Each joins what it got with its own, or keeps the difference until a person accepts it (``notebooks``, ``service``).
   A file that both have edited is merged as text (``text_merge``, ``outline``, ``index``).
4. The notebook is written to the folders of all clones, and to the homes of tasks (``task_notes``).
"""
