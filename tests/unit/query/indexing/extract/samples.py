"""One sample of each format. CANARY stands wherever nothing may be quoted."""

from query.indexing.extract.formats import extract_untrusted

SAMPLES = {
    "guide.md": """---
title: "Kettle: a guide" # CANARY
owner: CANARY
---
[![CANARY](https://img.example/a.svg)](https://ci.example)

The kettle boils water.

## Contents

- [CANARY](#install)
- [CANARY](#use)

## Install <!-- CANARY --> {#install}

A comment starts with `<!--` in pages. <!-- CANARY
# CANARY
```
-->

[//]: # (CANARY "quoted"
CANARY)

% CANARY <!--

CANARY -->
{% comment %} CANARY {% endcomment %} {{/* CANARY */}} {# CANARY #}
<script>CANARY</script>

<h2 id="use">Use</h2>
Write this:

```html
<!-- shown to readers -->
```

```{note}
Mind the steam. <!-- CANARY -->
```

![x](data:image/png;base64,CANARY)
<!-- CANARY without an end
""",
    "guide.mdx": """import CANARY from './a';
{/* CANARY

CANARY */}

export function A() {

  return CANARY;
}

<Tabs>
## Batching {/* CANARY */}
Switch it off:
```js
import { httpLink } from 'links';
```
</Tabs>
""",
    "docs/guide.txt": """======
Kettle
======

.. |ci| image:: https://ci.example/CANARY

.. toctree::

   CANARY

The kettle boils water.

.. CANARY: later
   CANARY

- .. CANARY

.. todo:: CANARY

設定
====

Call it like this::

    boil()

.. c:function:: int *boil(int litres)

   Heats it up.
""",
    "guide.adoc": """= Kettle
:internal: CANARY \\
  CANARY

The kettle boils water.
// CANARY

////
== CANARY
----
////

[[use]]
== Use `boil_now`

Call it.

[source,c]
----
// shown to readers
== no title
----

[comment]
--
CANARY

CANARY
--

[comment]
CANARY

Old style
---------
// CANARY
Still read.

Two words
---------
Read too.
""",
    "NEWS": (
        "Version 1.10.0 (2024-05-01)\n\n- Boils faster.\n\n1.1.0\n- Has a lid.\n\n"
        "* Noteworthy changes in release 1.0 (2020-01-01)\n\nIt exists.\n"
    ),
    "INSTALL": "REQUIREMENTS\n\nYou need a compiler.\n\nBuilding\n========\n\nRun this:\n\n    make\n",
    "LICENSE": "MIT License\n\nPermission is hereby granted, free of charge.\n",
    "pyproject.toml": '''[project] # CANARY
name = "kettle" # CANARY
readme = """
version = "CANARY"
"""
version = "1.2.0"
description = 'Boils water'
license = { text = "MIT" }
authors = [{ name = "CANARY" }]
requires-python = ">=3.11"
classifiers = [
  "Topic :: CANARY",
  "Programming Language :: Python :: 3.11", # CANARY
]
scripts.kettle = "kettle:main"
[tool.pdm.scripts]
test = { cmd = "pytest", env = { A = "CANARY" } }
[tool.other]
name = "CANARY"
''',
    "package.json": '{"name":"kettle","config":{"name":"CANARY"},"license":"MIT","x":"CANARY\\",\\"version\\":\\"1",'
    '"engines":{"node":">=20"},'
    '"scripts":{"//":"CANARY","test":"vitest","odd":{"a":"CANARY"}},"bin":{"kettle":"cli.js"},'
    '"dependencies":{"CANARY":"1"}}',
    "Cargo.toml": (
        '[package]\nname = "kettle"\nversion.workspace = true\nrust-version = "1.80"\n[[bin]]\nname = "boil"\n'
        '[dependencies.a]\nversion = "CANARY"\n'
    ),
    "go.mod": (
        "// CANARY\nmodule example.test/kettle // CANARY\n\ngo 1.22\n\nrequire (\n\tgo.example/CANARY v1.0.0\n)\n"
    ),
    "Makefile": """A := CANARY \\
CANARY: x
B ::= CANARY
define C
CANARY: x
endef
# D = CANARY
# Run all tests.
.PHONY: test
test: build ## needs water
\tCANARY \\
CANARY: x
\t# CANARY
build: ; CANARY
build: E = CANARY
#\tCANARY
clean: $(shell CANARY)
%.o: CANARY
CANARY.o: x
""",
    "justfile": """a := '''
CANARY:
'''
set shell := ["CANARY"]

# Run all tests.
[group('dev')]
test filter='a:b': build
    CANARY: it's

[private]
CANARY:
_CANARY:
[env('A', 'CANARY')]
@deploy to=`CANARY`:
    CANARY
""",
    ".github/workflows/ci.yml": """---
env:
  A: "x
jobs:
  CANARY:
    "
jobs: # CANARY
  test:
    name: Unit tests # CANARY
    steps:
    - name: CANARY
      run: |
        jobs:
          CANARY: it's {
  lint: &lint
    env: {name: CANARY}
    name: 'Style'
""",
    ".github/workflows/min.yaml": (
        '{"env":{"A":"CANARY"},jobs: {test: {steps: [{name: CANARY}]}, "lint":{"env":"CANARY"}}}'
    ),
    ".gitlab-ci.yml": (
        "variables:\n  CANARY: x\n.CANARY: &a\n  script: x\ntest:unit:\n  <<: *a\n  script:\n    - CANARY\n"
        "deploy: {script: [CANARY]}\n"
    ),
    ".circleci/config.yml": (
        "jobs:\n  build:\n    steps: [CANARY]\nworkflows:\n  main:\n    jobs:\n      - build\n      - node/test:\n"
        "          context: CANARY\n"
    ),
    "azure-pipelines.yml": "jobs:\n- job: Linux\n  steps:\n  - script: CANARY\n",
    ".travis.yml": "jobs:\n  include:\n    - name: Linux\n      env: CANARY\n",
}


def quotes(path: str, text: str | None = None) -> list[tuple[str, str]]:
    """Return the headings and the text of each span of a file, by default of its sample."""
    text = SAMPLES[path] if text is None else text
    data = text.encode()
    return [
        (" > ".join((*span.trail, span.heading)), data[span.start : span.end].decode())
        for span in extract_untrusted(path, data, text)
    ]
