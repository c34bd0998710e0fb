"""The tools with which agents submit work and ask, and the socket by which a delegated agent reaches all tools.

``submit_task`` creates a one-step job instead of a task if the call asks for checks, addresses a role, or targets the
agent's own machine.

A delegated agent has these tools only on its owner's machines. Its address is its task's id, and ``caller`` reaches
whoever submitted it. It is kept running for a while if it tries to finish before an expected reply. Its own tasks get
the files with which it started, without its edits, and it gets their results as patch files.

The optional model can propose such calls for the parts of a person's request (``parts``, ``offers``).

The way of ``submit_task``:

1. The node proves the session, asks a person if its agent has not (``approval``), and calls the operation of
   ``delegate`` or ``job start --single`` for it (``start``). It remembers whom to tell of the end in ``gate/work.json``
   (``service``).
2. On the worker the agent gets the MCP server with its gate (``node.tasks.agent.task_gate``,
   ``node.hooks.mcp.task_server``), and the node serves a socket there (``task_socket``).
3. While the task has or expects mail, a file makes its hook ask there (``node.hooks.task_socket``, ``task_mail``).
"""
