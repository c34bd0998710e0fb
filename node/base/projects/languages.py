"""Programming languages of a project, recognised by the files of their build tools."""

from __future__ import annotations

import os

from node.base.projects.work_tree import TreeFinder

_MARKERS = {
    "rust": ("Cargo.toml",),
    "go": ("go.mod",),
    "python": ("pyproject.toml", "setup.py", "requirements.txt", "Pipfile"),
    "ruby": ("Gemfile",),
    "php": ("composer.json",),
    "elixir": ("mix.exs",),
    "swift": ("Package.swift",),
    "dart": ("pubspec.yaml",),
    "kotlin": ("build.gradle.kts",),
    "java": ("pom.xml", "build.gradle"),
    "csharp": ("global.json", "Directory.Build.props"),
    "cpp": ("CMakeLists.txt", "meson.build"),
    "typescript": ("tsconfig.json", "deno.json"),
    "javascript": ("package.json",),
}
"""Languages that are often a project's second one come last."""


def languages_of(folder: str) -> tuple[str, ...]:
    """Return the languages of a folder, then those of the top of its work tree; the main one is first. Blocks."""
    if not os.path.isabs(folder) or "\0" in folder:
        return ()
    places = dict.fromkeys((folder, TreeFinder().nearest(folder).top or folder))
    found = (
        name
        for place in places
        for name, files in _MARKERS.items()
        if any(os.path.exists(f"{place}/{file}") for file in files)
    )
    return tuple(dict.fromkeys(found))
