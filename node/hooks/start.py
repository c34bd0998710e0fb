"""Script that agents start as their hook, with ``python -I -S``.

Python compiles a script at every start and a module only once, so all the work is in ``node.hooks.program``.
"""

import gc
import os
import sys

if __name__ == "__main__":
    gc.set_threshold(100_000)  # Most hooks end before that, and their imports leave no garbage.
    packages = __file__.rsplit("/", 3)[0]
    sys.path.append(packages)
    folder = os.stat(packages).st_ino
    try:
        from node.hooks import finder

        sys.meta_path.insert(0, finder)
        from node.hooks.program import Hook
    finally:
        # An update has exchanged the folder, and modules of two versions may not fit.
        if os.stat(packages).st_ino != folder:
            os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])
    Hook(sys.argv[1:]).run()
