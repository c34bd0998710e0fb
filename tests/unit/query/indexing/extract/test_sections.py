from query.indexing.extract.sections import Sections, view_of


def test_a_view_keeps_every_position():
    assert view_of("\ufeffa\r\nb\rc\u00a0d".encode()) == b"\n\n\na \nb\nc  d"


def test_neither_caption_nor_trailer_is_joined_across_hidden_text():
    sections = Sections(b"aa XX bb XX cc", [(3, 5), (9, 11)])
    sections.lead(0, 2)
    sections.add(6, 8)
    sections.extend(14)
    assert [(span.start, span.end) for span in sections.finish()] == [(6, 8)]
