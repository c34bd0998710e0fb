"""The prices of this release, in the format of the user's ``prices.txt``.

Sources:
    The costs that Claude Code 2.1.357 reports for fixed usage: claude-opus-5-6, claude-sonnet-5-6, claude-sonnet-4, the
    fast modes of claude-opus-5-6, -4-8 and -4-6, and a web search.
    All others: ``model_prices_and_context_window_backup.json`` of LiteLLM 1.114.2 and 1.115.1, from their wheels.

Neither has a price for ``codex-auto-review``, Codex's own reviewer.
"""

DATED = "2026-12-28"
LINES = """
# Dollars for a million tokens; - if unknown.
# model             input  output  cache read  write 5m  write 1h  context
claude-fable-5-2    8      40      0.20        10        16
claude-fable-5-1    10     50      0.25        12.50     20
claude-fable-5      10     50      1           12.50     20
claude-opus-5-6     4      20      0.20        5         8         1000000
claude-opus-5-5     4      20      0.20        5         8
claude-opus-5       5      25      0.50        6.25      10
claude-opus-4-8     5      25      0.50        6.25      10
claude-opus-4-7     5      25      0.50        6.25      10
claude-opus-4-6     5      25      0.50        6.25      10        200000
claude-opus-4-5     5      25      0.50        6.25      10        200000
claude-sonnet-5-6   2      10      0.10        2.50      4
claude-sonnet-5-5   2      10      0.10        2.50      4
claude-sonnet-5     2      10      0.20        2.50      4
claude-sonnet-4-6   3      15      0.30        3.75      6         200000
claude-sonnet-4-5   3      15      0.30        3.75      6         200000
claude-sonnet-4     3      15      0.30        3.75      6
claude-haiku-5-5    0.10   0.50    0.01        0.125     0.20
claude-haiku-4-5    1      5       0.10        1.25      2         200000
gpt-6.3-astra       8      40      0.40        10        -
gpt-6.2-astra       8      40      0.40        10        -
gpt-6.2-sol         2      10      0.10        2.50      -
gpt-6.1-sol         2      10      0.10        2.50      -
gpt-6.1-terra       1      5       0.05        1.25      -
gpt-6-astra         10     50      1           12.50     -
gpt-6-sol           2      10      0.20        2.50      -
gpt-6-luna          0.10   0.50    0.01        0.125     -
gpt-5.6             5      30      0.50        6.25      -
gpt-5.6-sol         5      30      0.50        6.25      -
gpt-5.6-terra       2      12      0.20        2.50      -
gpt-5.6-luna        0.20   1.20    0.02        0.25      -
gpt-5.5             5      30      0.50        -         -
gpt-5.4             2.50   15      0.25        -         -
gpt-5.4-mini        0.75   4.50    0.075       -         -
gpt-5.3-codex       1.75   14      0.175       -         -
gpt-5.2             1.75   14      0.175       -         -
gpt-5.2-codex       1.75   14      0.175       -         -
gpt-5.1             1.25   10      0.125       -         -
gpt-5.1-codex       1.25   10      0.125       -         -
gpt-5.1-codex-max   1.25   10      0.125       -         -
gpt-5.1-codex-mini  0.25   2       0.025       -         -
gpt-5               1.25   10      0.125       -         -
gpt-5-codex         1.25   10      0.125       -         -
gpt-5-mini          0.25   2       0.025       -         -
gemini-3.8-flash    0.75   3.75    0.075       -         -
gemini-3.7-flash    0.75   3.75    0.075       -         -
gemini-3.6-flash    0.75   3.75    0.075       -         -
gemini-3.5-flash    1.50   9       0.15        -         -
gemini-3.5-flash-lite    0.30  2.50  0.03      -         -
gemini-3.1-pro-preview   2     12    0.20      -         -
gemini-3.1-pro-preview-customtools  2     12    0.20   -  -
gemini-3.1-flash-lite               0.25  1.50  0.025  -  -
gemini-3.1-flash-lite-preview       0.25  1.50  0.025  -  -
gemini-3-flash-preview   0.50  3     0.05      -         -
gemini-2.5-flash-lite    0.10  0.40  0.01      -         -
gemini-2.5-pro      1.25   10      0.125       -         -
gemini-2.5-flash    0.30   2.50    0.03        -         -
gpt-6-cyber         20     100     2           25        -
gpt-5.6-cyber       12.50  75      1.25        15.625    -
gpt-5.5-cyber       12.50  75      1.25        -         -
gpt-5.5-cyber-preview    12.50  75  1.25       -         -
gpt-daybreak-red-latest  12.50  75  1.25       15.625    -
daybreak-red-latest      12.50  75  1.25       15.625    -
gpt-5.5-pro         30     180     -           -         -
gpt-5.4-pro         30     180     -           -         -
gpt-5.2-pro         21     168     -           -         -
gpt-5-pro           15     120     -           -         -
gpt-4               30     60      -           -         -
gpt-4-0613          30     60      -           -         -
o3-pro              20     80      -           -         -
o1-pro              150    600     -           -         -
o1                  15     60      7.50        -         -
"""
PREMIUM = r"(?:gpt-|o[0-9]).*-(?:pro|cyber)\b.*|.*daybreak-red.*|o1|gpt-4(?:-0613)?"
"""Models that cost several times the others. Their prices stand in only for an unknown model with such a name, since
limits would otherwise be reached far too early."""

_PREMIUM_LONG = (
    *("gpt-6-cyber", "gpt-5.6-cyber", "gpt-daybreak-red-latest", "daybreak-red-latest", "gpt-5.5-pro", "gpt-5.4-pro"),
)
_GPT_LONG = (
    *("gpt-6.3-astra", "gpt-6.2-astra", "gpt-6.2-sol", "gpt-6.1-sol", "gpt-6.1-terra", "gpt-6-astra", "gpt-6-sol"),
    *("gpt-6-luna", "gpt-5.6", "gpt-5.6-sol", "gpt-5.6-terra", "gpt-5.6-luna", "gpt-5.5", "gpt-5.4"),
)
_GEMINI_LONG = ("gemini-3.1-pro-preview", "gemini-3.1-pro-preview-customtools", "gemini-2.5-pro")
FAST_PCT = {
    **dict.fromkeys(
        ("claude-fable-5-2", "claude-opus-5-6", "claude-opus-5-5", "claude-opus-5", "claude-opus-4-8"), 200
    ),
    "claude-opus-4-6": 600,
    **dict.fromkeys((*_GPT_LONG, "gpt-5.4-mini", "gpt-5.3-codex", "gpt-5.2", "gpt-5.1", "gpt-5"), 200),
    "gpt-5.5": 250,
    "gpt-5-mini": 180,
}
"""Price of a model's fast mode, in percent of its standard price."""
LONG = {
    "claude-haiku-5-5": (100_000, 500, 500),
    **dict.fromkeys(_GPT_LONG + _PREMIUM_LONG, (272_000, 200, 150)),
    **dict.fromkeys(_GEMINI_LONG, (200_000, 200, 150)),
}
"""Tokens of a prompt above which the whole request costs more, and the percentages for its input and its output."""
US_PCT = 110
"""Price of Claude's inference in the United States only, in percent."""
WEB_SEARCH_MICRO = 10_000
"""Price of one search by Claude's servers, in millionths of a dollar."""
