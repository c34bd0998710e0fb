"""Finds candidates for a repository's profile in its CI files and manifests, without a model and without running
anything.

A CI script is parsed as bash. A command keeps its folder, its ``pipefail`` and its constant variables. The detected
check differs from CI in these ways:

- Only tests and linters are taken, never a ``before_script``, a build or an upload.
- Variables that describe CI's machine are left out.
- So are commands in a condition or loop, in the background, or with a fallback.
- A failing test fails the check, even where CI would hide that by ``set +e`` or a pipe.
"""
