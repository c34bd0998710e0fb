"""Question answering for outsiders: an index of committed text, access tokens, and answers with citations.

Imports ``mesh.base`` and ``hive.unit`` only. It has two programs that share one file per project:
``query.indexing.indexer`` reads a repository with git and writes ``index/PROJECT.db``, and ``query.server.serve``
opens that file read-only and answers questions from it. The server imports neither the indexer nor git nor a parser,
so that no question can make it read a file.

The way of a question:

1. ``hivemesh share index serve`` opens the grants and the port, then gives up access to all other files
   (``server.serve``, ``server.jail``).
2. Each request is checked before the web framework sees it (``server.request_filter``, ``server.http``).
3. The grant is checked, its budget charged and the question logged, in one transaction (``access.grant_store``).
4. The index is searched and ranked (``search.index``, ``search.rank``). The answer quotes the indexed commit, with
   file, lines and hash (``search.answer``).

Without a valid token every reply is the same 404, so nobody can find out which projects exist.
"""
