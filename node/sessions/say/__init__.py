"""Messages from a user to running agent sessions on any of their machines.

A message is stored on the session's machine until it can be delivered. A typed one is pasted in small pieces, since
Claude Code marks a long paste as quoted material. Enter follows only while the input box shows nothing else.

During a turn, Claude Code's mod submits the reply, denies new calls, and aborts the turn before its next request to the
model. No ``Stop`` hook fires for that turn. Codex gets the reply by ``turn/steer``, and again if the turn is
interrupted before it has read it, unless it is a phone's.
"""
