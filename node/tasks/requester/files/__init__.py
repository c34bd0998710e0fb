"""Decides which files a run gets besides those of its commit. ``submit`` takes these steps, most by ``choose_files``.

1. Load the clone's one stored answer (``clone_answer``), or ask for it (``clone_question``); check ``recipients``.
2. Find candidates: ignored files (``folder_search``, ``whole_folder``) and those of ``--with`` (``extra_listing``).
3. Apply the answer to each path (``file_rule``), and leave out what a calling agent may not read (``agent_files``).
4. Detect private files (``private_files``), and copies of withheld ones (``withheld_copies``).
5. Ask about whatever the answer does not cover (``file_consent``, ``tree_consent``).
6. Store the files as a second commit (``extra_files``, ``extra_store``), which ``requester.send_pack`` sends.
7. Check the answer again just before they leave, since it may have changed (``declined_files``).
8. Tell the user what was sent and what was not (``folder_notes``, ``sent_list``, ``unsent_hints``).
"""
