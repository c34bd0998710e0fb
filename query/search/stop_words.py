"""Words of a question that carry no content: they are not searched, because no text has to contain them to be an
answer.
"""

from __future__ import annotations

from collections.abc import Iterable

_ENGLISH_TEXT = """
a about above after again all also am an and any are as at be because been before being below between both but by can
cannot could d did do does doing don down during each etc few for from further get gets getting give given go goes
going had has have having he her here hers him his how however i if in into is it its itself just know let ll m make
makes many may me might more most much must my myself need needs no nor not of off on once one only onto or other our
out over own please re s same shall she should so some such t than that the their them then there these they thing
things this those through to too under until up us use used using ve very want wants was way we well were what when
where whether which while who whom why will with within without would you your yours
another anything aren didn doesn else every everything inside instead isn like really shouldn someone something still won
"""  # noqa: E501
_ENGLISH = frozenset(_ENGLISH_TEXT.split())
_GRAMMAR_TEXT = "a an and can do does how i in is it my of s t the to what"
MINOR_WORDS = _ENGLISH.difference(_GRAMMAR_TEXT.split())
"""Stop words that still help to order the spans that other words found."""
_OTHERS = [
    frozenset(text.split())
    for text in (
        # German
        """wie was wer wen wem wo wohin woher wann warum wieso weshalb welche welchen welcher welches ich wir mir mich uns der die das den
        dem des ein eine einen einem einer ist sind kann können muss müssen soll sollte wird werden haben und oder mit für von zu zum zur im
        in auf bei es sich gibt macht""",  # noqa: E501
        # French
        """comment que quoi qui où quand pourquoi quel quelle quels quelles est-ce est ce je j on nous vous il se le la les l un une des du de d au
        aux et ou avec pour dans en sur par sont peut peux puis dois doit faut fait faire y a t""",  # noqa: E501
        # Spanish
        """cómo como qué que quién dónde donde cuándo cuando por para porqué cuál cual cuáles es son está están se puede puedo pueden debo debe hay
        yo mi el la los las lo un una de del al y o con en hace hacer""",  # noqa: E501
        # Portuguese
        """como que quem onde quando por para porquê qual quais é são está se pode posso podem devo deve há eu meu minha o a os as um uma de do da
        dos das no na em e ou com faz faço fazer""",  # noqa: E501
        # Italian
        """come che cosa chi dove quando perché quale quali è sono si può posso devo deve c'è io mio mia il lo la i gli le un uno una di del della
        dei al alla e o con per in nel nella fa faccio fare""",  # noqa: E501
        # Russian
        """как что кто где куда когда почему зачем какой какая какие какое я мы мне мой можно могу нужно надо это есть ли в во на с со и или для по
        к у из не""",  # noqa: E501
        # Turkish
        """nasıl ne nedir kim nerede nereye zaman neden niçin hangi hangisi ben benim bir bu ve veya ile için mi mı mu mü yapılır yapabilirim
        olur var""",  # noqa: E501
    )
]
OTHERS_MIN = 2
"""Words of another language that a question must contain for that language to count. One alone may be an English word
with content, such as ``comment`` or ``die``."""


def stop_words(words: Iterable[str]) -> frozenset[str]:
    """Return the words without content in the language of a question.

    Args:
        words: The words of the question, in lower case.
    """
    foreign = set(words) - _ENGLISH
    languages = [language for language in _OTHERS if len(language & foreign) >= OTHERS_MIN]
    return _ENGLISH.union(*languages) if languages else _ENGLISH
