"""JSON without the ``json`` package, whose import takes about as long as the start of Python because it loads ``re``.

The hook runs before every tool call of an agent, so it uses the C scanner and encoder behind that package directly.
"""

from __future__ import annotations

import _json

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


class _Options:
    """Attributes of ``json.JSONDecoder`` that the scanner reads."""

    strict = True
    object_hook = object_pairs_hook = array_hook = None
    parse_float = parse_constant = float
    parse_int = int


def loads(data: bytes | str) -> Any:
    """Parse one JSON value; bytes that are not UTF-8 are replaced.

    Raises:
        ValueError: The text is not one JSON value, or is nested too deeply.
    """
    text = (data if isinstance(data, str) else data.decode(errors="replace")).strip("\ufeff \t\r\n")
    try:
        value, end = _json.make_scanner(_Options)(text, 0)  # type: ignore[arg-type]
    except (StopIteration, RecursionError, SystemError):
        # SystemError: Python 3.11 finds its error class only in a loaded ``json``.
        raise ValueError("the text is not JSON") from None
    if end != len(text):
        raise ValueError("there is text after the JSON value")
    return value


def dumps(value: object, *, is_ascii: bool = True) -> str:
    """Write a value as one line of JSON."""
    encode = _json.make_encoder(
        None,
        str,
        _json.encode_basestring_ascii if is_ascii else _json.encode_basestring,
        None,
        ":",
        ",",
        False,
        False,
        True,
    )
    return "".join(encode(value, 0))
