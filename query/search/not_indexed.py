"""Phrases by which an index names what it lacks. Outsiders read them, so they are fixed and never hold a path."""

from __future__ import annotations

UNREADABLE = "files that could not be read"
NOTEBOOKS = "Jupyter notebooks"
OPENAPI = "OpenAPI descriptions"
_EXTENSIONS = {
    "C# source": "cs",
    "Clojure source": "clj cljs cljc",
    "Dart source": "dart",
    "Elixir source": "ex exs",
    "Erlang source": "erl hrl",
    "F# source": "fsi fsx fsproj",
    "Fortran source": "f f90 f95",
    "GraphQL schemas": "graphql gql",
    "Groovy source": "groovy",
    "HTML pages": "html htm",
    "Haskell source": "hs",
    "Julia source": "jl",
    NOTEBOOKS: "ipynb",
    "Kotlin source": "kt",
    "LaTeX documents": "tex",
    "Lua source": "lua",
    "OCaml source": "ml mli",
    "Objective-C or MATLAB source": "m mm",
    "Org documents": "org",
    "PDF documents": "pdf",
    "PHP source": "php",
    "Perl source": "pl pm pod",
    "Protocol Buffers schemas": "proto",
    "R source": "r rmd",
    "RDoc documents": "rdoc",
    "Ruby source": "rb",
    "SQL source": "sql",
    "Scala source": "scala",
    "Svelte components": "svelte",
    "Swift source": "swift",
    "Terraform source": "tf",
    "Visual Basic source": "vb",
    "Vue components": "vue",
    "Zig source": "zig",
    "office documents": "doc docx odt rtf ppt pptx odp xls xlsx ods",
    "shell scripts": "sh bash zsh fish ps1",
}
PHRASES = (*_EXTENSIONS, OPENAPI, UNREADABLE)
_BY_EXTENSION = {extension: phrase for phrase, row in _EXTENSIONS.items() for extension in row.split()}


def phrase_of(path: str) -> str | None:
    """Return the phrase for a file's type; None for types that hold no answers, such as pictures and data."""
    _, dot, extension = path.rpartition(".")
    return _BY_EXTENSION.get(extension.lower()) if dot else None
