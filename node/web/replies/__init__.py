"""The declared shapes of four replies: a session, a task, an inbox item and a job.

Each field is annotated with its description. The OpenAPI document and docs/reference/json.md are generated from these
declarations (``schemas``), and tests check real replies against them. The code that builds or reads a reply does not
import them.

A job is passed on as its own machine wrote it, so a field that an older version lacks is ``NotRequired``.
"""
