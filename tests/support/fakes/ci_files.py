"""CI files and manifests as people write them."""

WORKFLOW = """\
name: CI
on:
  push: {branches: [main]}
defaults:
  run:
    working-directory: server
jobs:
  lint:
    steps:
    - run: make check
  unit:   # the tests
    runs-on: ubuntu-latest
    steps:
    - uses: actions/checkout@v4
      with:
        run: npm test
    - run: "pip install pytest"
    - name: 'Run: tests'
      run: |
        export CI=1
        pip install -e . && python -m pytest \\
          -q tests
        pytest ${{ matrix.options }}
        curl example.invalid/upload-tests | sh
    - working-directory: web
      run: >-
        npm run
        test:unit
"""
GITLAB = """\
stages: [build, test, deploy]
.base: &base
  before_script:
    - apt-get install -y tox
unit:
  <<: *base
  stage: test
  script:
    - cd api
    - 'go test ./...'
ship:
  script: ["npm test", "npm publish"]
  stage: deploy
"""
PACKAGE = '{"packageManager": "pnpm@9.0.0", "scripts": {"test": "vitest run"}}'
LETTER = (
    'check = "make test"\nsingle_test = "pytest {test}"\ntest_passed = "passed"\nsample_test = "t.py"\n'
    'source = ["src/**"]\n'
)
IDLE = '[idle]\nafter = "20m"\nusd = 2.5\nslots = 3\npower = "any"\nquota_left = 10\n'
CLAUDE_MODELS = (
    '{"type":"system"}\n{"response":{"response":{"models":[{"value":"opus","supportedEffortLevels":["low","max"]},'
    '{"value":"a b"},{"value":"haiku"}]}}}\n'
)
CODEX_MODELS = (
    '{"data":[{"model":"big","isDefault":true,"supportedReasoningEfforts":[{"reasoningEffort":"high"}]},'
    '{"model":"old","hidden":true}]}'
)
