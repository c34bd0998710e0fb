"""Delivery of arrived mail into this machine's sessions; a sender's text is never typed into a terminal.

Observed with Claude Code 2.1.357 and Codex 0.177.3:

- Claude Code's inbox socket, which its status file names, takes a line without the token. An idle session's turn begins
  0.1 s later, and a half-typed draft stays. The socket never replies. It drops a text that equals the last one, and a
  session that bypasses permissions shows a dialog instead. The model reads the text in a user's message, as "another
  Claude session's", and the prompt hook gets it bare, like a typed one.
- A text for an idle Codex, by ``codex queue`` or its server, is the user's in every respect. So is the reason with
  which a Stop hook continues its turn.
- ``additionalContext`` after a call, also a failed one, or beside the denial of a call, is in the next request of both
  agents, as a message of the system or the developer, and in the transcript. Claude Code also takes it at the end of a
  turn, labelled as a hook's. Above 10 000 characters both cut it.

So a wake-up, and Codex's end of a turn, carry only ``MAIL_SENTENCE``; the model then reads its mail with a tool. A
sender's text goes only into the result of that tool and into ``additionalContext``, quoted. A message is ``shown`` when
its id is in the transcript.
"""
