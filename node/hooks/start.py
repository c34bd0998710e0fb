"""Script that agents start as their hook, with ``python -I -S``.

Python compiles a script at every start and a module only once, so all the work is in ``node.hooks.program``.
"""

import sys

if __name__ == "__main__":
    sys.path.append(__file__.rsplit("/", 3)[0])
    from node.hooks.program import Hook

    Hook(sys.argv[1:]).run()
