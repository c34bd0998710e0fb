"""The HTTP interface. It imports ``machines`` and below.

``page`` is the dashboard, ``phone_access`` serves phones, and ``metrics`` serves Prometheus. Start with ``routes``,
which maps each route to an operation.

The way of a request:

1. The first connection loads the web framework in a thread (``server``). Each request is read whole and rebuilt
   (``request_filter``).
2. Its token gives the rights (``tokens``), and ``/proc`` the processes at the other end (``socket_owner``).
3. Its route (``routes``) runs an operation of the control socket, with the same caller check (``operations``).
4. While a page listens, each topic is read once for all pages, and only changed rows are sent (``feed``).
"""
