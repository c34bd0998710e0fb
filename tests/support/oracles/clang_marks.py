"""Marks C and C++ with libclang; marks.py describes the output. Clang sees one branch of each ``#if``."""

import re
import sys
from pathlib import Path

from clang.cindex import AccessSpecifier, CursorKind, Index, TranslationUnit

FUNCTIONS = (CursorKind.FUNCTION_DECL, CursorKind.CXX_METHOD, CursorKind.FUNCTION_TEMPLATE)


def visit(cursor, path: str, data: bytes) -> None:
    for child in cursor.get_children():
        if str(child.location.file) != path:
            continue
        try:
            kind = child.kind
        except ValueError:  # the bindings lack some kinds of their library
            continue
        start, end, at = child.extent.start.offset, child.extent.end.offset, child.location.offset
        if kind == CursorKind.COMPOUND_STMT:
            if data.startswith(b"{", start):
                print("body", start, end)
            continue
        if kind == CursorKind.MACRO_DEFINITION:
            print("value", re.compile(rb"\w*(\([^)]*\))?").match(data, start).end(), end)
        elif kind == CursorKind.MEMBER_REF or (
            kind.is_expression()
            and cursor.kind in (CursorKind.VAR_DECL, CursorKind.FIELD_DECL)
            and data[:start].rstrip().endswith(b"=")
        ):
            print("value", start, end)
        elif kind in (*FUNCTIONS, CursorKind.FIELD_DECL) and child.access_specifier in (
            AccessSpecifier.PRIVATE,
            AccessSpecifier.PROTECTED,
        ):
            print("private", start, end)
        elif (
            kind in FUNCTIONS
            and path.endswith(".h")
            and not re.search("@_|detail|internal", child.get_usr())
            and data.startswith(child.spelling.encode(), at)
        ):
            print("public", at, at + 1)
        visit(child, path, data)


for path in sys.stdin.read().split("\n"):
    flags = ["-xc"] if path.endswith(".c") else ["-xc++", "-std=c++17"]
    flags += [
        f"-I{folder}{sub}"
        for folder in Path(path).parents[:2]
        for sub in ("", "/include")
        if not path.startswith("/usr")
    ]
    unit = Index.create().parse(
        path, [*flags, "-ferror-limit=0", *sys.argv[1:]], options=TranslationUnit.PARSE_DETAILED_PROCESSING_RECORD
    )
    print("file", path)
    visit(unit.cursor, path, Path(path).read_bytes())
