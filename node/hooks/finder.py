"""Finds HiveMesh's own modules for the hook, which spends most of its time on imports.

Python's usual search asks three finders, and lists the folder of each package. Here a module's name gives its path.
"""

import os

TYPE_CHECKING = False
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec, SourceFileLoader
else:
    # These are the classes with which Python has loaded this module. Importing them would add up to 5 % to a hook.
    ModuleSpec = type(__spec__)
    SourceFileLoader = type(__spec__.loader)

_PACKAGES = __file__.rsplit("/", 3)[0]


def find_spec(name: str, path: object = None, target: object = None) -> ModuleSpec | None:
    """Return the import spec of one of our modules; None leaves the search to Python."""
    if not name.startswith(("node.", "hive.", "mesh.")):
        return None
    stem = f"{_PACKAGES}/{name.replace('.', '/')}"
    is_package = not os.access(file := f"{stem}.py", os.F_OK)
    if is_package and not os.access(file := f"{stem}/__init__.py", os.F_OK):
        return None
    spec = ModuleSpec(name, SourceFileLoader(name, file), origin=file)
    spec.has_location = True
    spec.cached = ""  # Only for `__cached__`. The loader computes that path by itself.
    if is_package:
        spec.submodule_search_locations = [stem]
    return spec
