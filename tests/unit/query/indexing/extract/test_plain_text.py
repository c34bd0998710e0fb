import pytest

from tests.unit.query.indexing.extract.samples import quotes


@pytest.mark.parametrize(
    "line",
    [
        "apple",
        "東京",
        "1,Ann Lee,lives in the city",
        "7\tthe cat sat down",
        "2024-01-01 10:00 user has logged in",
        "a==1.0",
        "#!/bin/sh",
        "k = a b c",
    ],
)
def test_data_in_a_text_file_is_not_quoted(line):
    assert quotes("things.txt", f"{line}\n" * 30) == []
