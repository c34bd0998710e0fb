"""Finds and loads HiveMesh's own modules for the hook, which spends most of its time on imports.

Python's usual search asks three finders, and lists the folder of each package. Here a module's name gives its path, and
that of its byte code.
"""

import marshal
import os
import sys
from _frozen_importlib import ModuleSpec
from _frozen_importlib_external import MAGIC_NUMBER, SourceFileLoader

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import CodeType

_PACKAGES = __file__.rsplit("/", 3)[0]


class _Loader(SourceFileLoader):
    """Reads current byte code in fewer steps than Python does, and leaves every other case to Python."""

    def get_code(self, fullname: str) -> "CodeType | None":
        folder, _, name = self.path.rpartition("/")
        try:
            source = os.stat(self.path)
            with open(f"{folder}/__pycache__/{name[:-3]}.{sys.implementation.cache_tag}.pyc", "rb", 0) as file:
                data = file.read()
        except OSError:
            return super().get_code(fullname)
        # The header of PEP 552: the magic number, flags that are 0 for a check by time, and the source's time and size.
        stamp = (int(source.st_mtime) & 0xFFFFFFFF) | (source.st_size & 0xFFFFFFFF) << 32
        if data[:16] != MAGIC_NUMBER + bytes(4) + stamp.to_bytes(8, "little"):
            return super().get_code(fullname)
        code: CodeType = marshal.loads(memoryview(data)[16:])
        return code


def find_spec(name: str, path: object = None, target: object = None) -> ModuleSpec | None:
    """Return the import spec of one of our modules; None leaves the search to Python."""
    if not name.startswith(("node.", "hive.", "mesh.")):
        return None
    stem = f"{_PACKAGES}/{name.replace('.', '/')}"
    is_package = not os.access(file := f"{stem}.py", os.F_OK)
    if is_package and not os.access(file := f"{stem}/__init__.py", os.F_OK):
        return None
    spec = ModuleSpec(name, _Loader(name, file), origin=file)
    spec.has_location = True
    spec.cached = ""  # Only for `__cached__`. The loader computes that path by itself.
    if is_package:
        spec.submodule_search_locations = [stem]
    return spec
