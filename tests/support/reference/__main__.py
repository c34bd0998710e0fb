"""Write the generated blocks of docs/reference: ``python -m tests.support.reference``."""

from tests.support.reference.pages import BLOCKS, REFERENCE, generated

if __name__ == "__main__":
    for name in BLOCKS:
        (REFERENCE / name).write_text(generated(name), "utf-8")
