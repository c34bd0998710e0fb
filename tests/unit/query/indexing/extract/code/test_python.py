import pytest
from hypothesis import given
from hypothesis import strategies as st

from query.indexing.extract.code.languages import extract_untrusted


def pieces(text: str) -> list[tuple[str, str, str]]:
    data = text.encode()
    spans = extract_untrusted("python", data, text)
    assert spans is not None
    return [(span.kind, span.heading, data[span.start : span.end].decode()) for span in spans]


def test_docstrings_come_with_their_signatures():
    found = pieces(
        '"""Module words."""\n\n\ndef run(a: int = 1, *, b: str = ":") -> "x:y":\n    """Run it."""\n'
        "    secret_body()\n"
    )
    assert found == [
        ("docstring", "", '"""Module words."""'),
        ("docstring", "run", 'def run(a: int = 1, *, b: str = ":") -> "x:y":\n    """Run it."""'),
    ]


def test_a_function_on_one_line_gives_its_head_only():
    assert pieces("def f(a, b=(1)): return BODY\n") == [("signature", "f", "def f(a, b=(1)):")]
    assert pieces("class A: x = BODY\n") == [("signature", "A", "class A:")]


def test_comments_in_and_behind_a_head_do_not_confuse_it():
    found = pieces("def f(\n    a,  # note: this\n):  # and: that\n    # SECRET\n    '''Words here.'''\n    body()\n")
    assert found == [("signature", "f", "def f(\n    a,  # note: this\n):"), ("docstring", "f", "'''Words here.'''")]


def test_private_and_nested_definitions_are_left_out():
    found = pieces(
        "def _p():\n    '''no'''\n\ndef f():\n    '''yes yes'''\n    def inner():\n        '''no'''\n\n"
        "class A:\n    def m(self): ...\n    class B(Base, meta=M):\n        '''words'''\n"
    )
    assert [entry[1] for entry in found] == ["f", "A", "A.m", "A.B"]


def test_definitions_in_branches_count():
    found = pieces(
        "try:\n    def a(): ...\nexcept* E:\n    def b(): ...\nif x:\n    pass\nelse:\n    async def c(): ...\n"
    )
    assert [entry[1] for entry in found] == ["a", "b", "c"]


def test_strings_below_names_document_them():
    found = pieces("LIMIT = SECRET\n'''Most of it.'''\n\nclass A:\n    size: int = SECRET\n    '''How big.'''\n")
    assert ("docstring", "LIMIT", "'''Most of it.'''") in found
    assert ("docstring", "A.size", "'''How big.'''") in found
    assert not any("SECRET" in entry[2] for entry in found)


def test_byte_marks_wide_letters_and_old_line_ends_keep_offsets():
    found = pieces("\ufeff'''Größe'''\r\ndef ö(ä='ü'):\r    '''Wörter hier'''\r\n")
    assert found == [("docstring", "", "'''Größe'''"), ("docstring", "ö", "def ö(ä='ü'):\r    '''Wörter hier'''")]


def test_a_coding_line_cannot_change_what_the_bytes_mean():
    assert pieces("# -*- coding: latin-1 -*-\ndef f(a='é'): ...\n") == [("signature", "f", "def f(a='é'):")]


@pytest.mark.parametrize("text", ["def f(:\n", "x = '\0'\n", "(" * 5000], ids=["syntax", "nul", "deep"])
def test_unparsable_python_gives_none(text):
    assert extract_untrusted("python", text.encode(), text) is None


@pytest.mark.parametrize("step", [" ", " \\\n"], ids=["blanks", "continued"])
def test_deep_indentation_does_not_overrun_the_scanner(step):
    text = "".join(f"{step * depth}if a:\n" for depth in range(600)) + step * 600 + '"a"\n'
    assert extract_untrusted("python", text.encode(), text) is None


def test_a_docstring_without_its_end_does_not_take_in_the_body():
    text = 'def a():\n    """Words.\n    BODY()\ndef b():\n    """\n    Words\n    """\n'
    assert extract_untrusted("python", text.encode(), text) is None


def test_a_signature_ends_before_a_lambda():
    assert pieces("def f(a, key=lambda: BODY): 'Words.'") == [
        ("signature", "f", "def f(a, key"),
        ("docstring", "f", "'Words.'"),
    ]


def test_a_syntax_error_in_a_body_costs_no_other_definition():
    assert [entry[1] for entry in pieces("def a():\n    x = y ?? z\n    def inner(): ...\n\ndef b(): ...\n")] == [
        "a",
        "b",
    ]


NAMES = st.sampled_from(["a", "b", "value"])
DEFAULTS = st.sampled_from(["1", "':'", "{1: 2}", "(1)", "x[1:2]", "'''#'''"])
ARGUMENTS = st.lists(st.tuples(NAMES, st.none() | DEFAULTS), max_size=3, unique_by=lambda pair: pair[0])


@given(
    ARGUMENTS,
    st.sampled_from(["", " -> 'r:s'", " -> {1: 2}"]),
    st.sampled_from([" BODY()", "\n    BODY()", " # c: d\n    BODY()"]),
)
def test_every_head_ends_at_its_own_colon(arguments, returns, body):
    shown = ", ".join(
        name if default is None else f"{name}={default}"
        for name, default in sorted(arguments, key=lambda p: p[1] is not None)
    )
    head = f"def f({shown}){returns}:"
    assert pieces(f"{head}{body}\n") == [("signature", "f", head)]
