"""Draws a link as a QR code with half-block characters, two rows of modules per line."""

from __future__ import annotations

COLUMNS_MAX = 80
"""Largest width of a QR code; if a link needs more, a note is printed instead."""
QUIET = 4
"""Width of the light border, in modules, which scanners need."""
_BLOCKS = {(False, False): "\u2588", (False, True): "\u2580", (True, False): "\u2584", (True, True): " "}
"""Character for an upper and a lower module, each dark (True) or light; light modules are drawn."""


def draw_link(link: str, *, coloured: bool, smallest: bool = False) -> list[str] | None:
    """Draw a link with the strongest error correction that fits.

    Args:
        link: At most 1024 characters.
        coloured: Set white on black with escape sequences, whatever the terminal's colours are.
        smallest: Use the weakest error correction instead, which needs the fewest lines.

    Returns:
        The lines, or None if the code would be too wide.
    """
    import segno

    levels = ("l",) if smallest else ("q", "m", "l")
    for level in levels:
        code = segno.make(link, error=level, micro=False, boost_error=False)
        if code.symbol_size(border=QUIET)[0] <= COLUMNS_MAX:
            break
    else:
        return None
    rows = [[bool(module) for module in row] for row in code.matrix_iter(border=QUIET)]
    if len(rows) % 2:
        rows.append([False] * len(rows[0]))
    before, after = ("\x1b[97;40m", "\x1b[0m") if coloured else ("", "")
    pairs = zip(rows[::2], rows[1::2], strict=True)
    return [
        before + "".join(_BLOCKS[pair] for pair in zip(upper, lower, strict=True)) + after for upper, lower in pairs
    ]
