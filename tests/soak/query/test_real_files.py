"""Code extraction on thousands of downloaded files, checked by the parsers of their languages.

Needs each language's toolchain. It downloads from npm, PyPI and Debian 12.
"""

import pytest

from tests.integration.query.indexing.extract.code.test_real_files import check
from tests.support.oracles import marks


@pytest.mark.parametrize("language", ["python", "rust", "go", "javascript", "java", "c"])
def test_no_byte_of_a_body_is_quoted_in_thousands_of_real_files(language, tmp_path):
    marked = getattr(marks, language)(tmp_path)
    assert len(marked) > 800
    assert check(language, marked) > 0.85
