"""Distilling lessons from excerpts of sessions, and proposing them in the inbox.

Without a model, a fix is the same changed command in two sessions, with no edit in between. A model gets short
excerpts: never the output of a successful call, and no personal lesson. It runs without tools, and not during a hold or
at a limit.

A session is read only through the login that it used, known by a hash of its folder, account, keys and addresses. That
misses a ``/login`` during the session. Words that HiveMesh delivered are never read, since a phone or a script may have
sent them.

The model's answer is untrusted. Most messages that a proposal cites must exist, and one must be new, so a rejected
lesson returns only if the user says it again. A trigger that is not in the excerpts is dropped.
"""
