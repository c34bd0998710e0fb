from query.search.bigrams import split_question, split_runs
from query.search.question import terms_of


def words(question: str) -> list[str]:
    return [piece for pieces in split_question(question) for piece in pieces if piece.strip(" ?？。")]


def test_each_character_of_a_run_starts_one_piece():
    assert split_runs("Vue的设置").split() == ["Vue", "的设", "设置", "置"]
    assert split_runs("plain text") == "plain text"


def test_words_that_only_ask_are_no_content():
    assert words("如何配置路由？") == ["配置", "置路", "路由"]
    assert words("ルートを定義するにはどうすればいいですか？") == ["ルー", "ート", "定義"]
    assert words("시스템에서는 어떻게 하나요?") == ["시스", "스템"]


def test_a_question_of_such_words_alone_keeps_them():
    assert [term.word for term in terms_of("どうして")] == ["どう", "うし", "して"]
    assert [term.word for term in terms_of("什么")] == ["什么"]
