import apsw

from query.search.terms import SCHEMA, SpanText, add_span, finish, remove_span


def test_a_removed_span_leaves_no_row():
    connection = apsw.Connection("")
    connection.execute(SCHEMA)
    span = SpanText("README.md", "section", "Installation", ("HotPot",), 0, "pip install pot")
    tables = ("weight", "role", "spelling", "words WHERE words MATCH 'hot'")
    for row in (1, 2):
        add_span(connection, row, span)
    finish(connection, is_new=True)
    for row, is_left in ((1, True), (2, False)):
        remove_span(connection, row, span)
        assert [bool(connection.execute(f"SELECT count(*) FROM {table}").get) for table in tables] == [is_left] * 4
