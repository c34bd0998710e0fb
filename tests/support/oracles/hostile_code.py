"""Source files made to exhaust a parser: a prefix, a unit that is repeated, and one that closes each repetition."""

from __future__ import annotations

_ANY = [
    ("", unit, "") for unit in ("(", "{", "a<", "/*", '"', "a ", "`${", "/**a*/", "///aa\n", "\n", "@a ", "?$", "a;")
] + [("x=", "(", ")")]
SHAPES = {
    "python": [
        *_ANY,
        ("", "def ab():pass\n", ""),
        ("def f():\n a\n", " #\n", ""),
        ("x=", 'f"{', '}"'),
        ('"""', "# aa\n\nbb\n", ""),
        ("", "#:aa\n", ""),
    ],
    "rust": [
        *_ANY,
        ("", "pub mod ab{", "}"),
        ("", "//! # aa\n//! bb\n", ""),
        ("", "#[a]", ""),
        ("", 'r#"', ""),
        ("", "pub fn ab();", ""),
    ],
    "go": [*_ANY, ("type A ", "struct{A ", "}"), ("", "const A=1\n", "")],
    "java": [*_ANY, ("", "public class A{", "}")],
    "tsx": [
        *_ANY,
        ("", "<a>", ""),
        ("", "exports.a=", ""),
        ("export type A=", "{/**aa*/a:", "}"),
        ("/**", "@typedef {", ""),
        ("a\n", "//\n", ""),
    ],
    "header": [
        *_ANY,
        *(
            ("", unit, "")
            for unit in (
                "#if A\n",
                'R"(',
                "AB(",
                "AB\n\n",
                "int f();",
                "AB " * 700 + "{}",
                "AB(" * 300 + ")" * 300 + ";",
                "a " * 1100 + "?{}",
                "{},",
            )
        ),
        ("", "namespace a{", "}"),
        ("", "/*aa*/\n#define A\n", ""),
        ("", "(" + "a " * 1100 + ");", ""),
    ],
}


def hostile(shape: tuple[str, str, str], size_bytes: int) -> str:
    prefix, unit, closing = shape
    count = size_bytes // len(unit + closing)
    return prefix + unit * count + closing * count + {'"""': '"""', "/**": "*/"}.get(prefix, "")
