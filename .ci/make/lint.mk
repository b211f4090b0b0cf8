# Linters, generators and the tools that they need.

.PHONY: lint lint-go lint-macos lintjs jstools lintpy pytools lintsh shellcheck gen gencheck

COUNTER := examples/counter

# Every build tag that hides tests.
export ALL_TAGS := system,determinism,nomsgpack

lint: lint-go lintjs lintpy lintsh ## Tests: run lint-go, and lint the JavaScript, Python and shell scripts

lint-go: $(CACHE)/staticcheck $(CACHE)/typecheck ## Daily: run gofmt, vet, staticcheck and go mod tidy on all modules, and type-check them for macOS and Windows
	@$(SCRIPTS)/lint-go

lint-macos: ## Tests: run go vet on all modules for macOS
	@$(SCRIPTS)/lint-macos

JS := .ci/js

lintjs: jstools $(GRAPHILE)/node_modules/.package-lock.json # the part of lint that checks JavaScript: eslint, and tsc on its JSDoc types
	$(JS)/node_modules/.bin/eslint --config $(JS)/eslint.config.js --max-warnings 0 $$(git ls-files '*.js' '*.mjs')
	@set -ex; for project in $(JS)/tsconfig*.json; do $(JS)/node_modules/.bin/tsc --project $$project; done

jstools: $(addsuffix /node_modules/.package-lock.json,$(JS) test test/agent/yjs $(SERVICES) $(STATE) $(NODE) $(ROOMS) $(SHOP)/node $(RELEASED))

%/node_modules/.package-lock.json: %/package-lock.json
	@command -v npm >/dev/null || { echo "the JavaScript linters and tests need Node.js 26 or later, with npm"; exit 1; }
	cd $* && npm ci --ignore-scripts --no-audit --no-fund

lintpy: pytools # the part of lint that checks Python: ruff, and mypy in strict mode
	cd $(COUNTER) && ruff check --no-cache . && ruff format --no-cache --check .
	cd $(COUNTER) && /usr/bin/python3 -m mypy --cache-dir $(CURDIR)/$(CACHE)/mypy .
	cd $(SHOP)/python && ruff check --no-cache . && ruff format --no-cache --check .
	cd $(SHOP)/python && /usr/bin/python3 -m mypy --cache-dir $(CURDIR)/$(CACHE)/mypy *.py
	cd $(SERVICES) && ruff check --no-cache . && ruff format --no-cache --check .
	cd $(SERVICES) && /usr/bin/python3 -m mypy --cache-dir $(CURDIR)/$(CACHE)/mypy */*.py
	cd state/python && ruff check --no-cache . && ruff format --no-cache --check .
	cd state/python && /usr/bin/python3 -m mypy --cache-dir $(CURDIR)/$(CACHE)/mypy berth_state tests
	cd $(STATE) && ruff check --no-cache . && ruff format --no-cache --check .
	cd $(STATE) && /usr/bin/python3 -m mypy --cache-dir $(CURDIR)/$(CACHE)/mypy */*.py
	cd $(RELEASED) && ruff check --no-cache . && ruff format --no-cache --check .
	cmp lookupclient/fence/fence.lua $(COUNTER)/fence.lua

pytools:
	@$(INSTALL) python state

lintsh: shellcheck # the part of lint that checks shell scripts
	shellcheck $$(git grep -lE '^#!(/bin/|/usr/bin/env )(ba)?sh' -- .ci deploy)

shellcheck:
	@$(INSTALL) shellcheck

$(CACHE)/staticcheck: .ci/tools/go.mod .ci/tools/go.sum
	$(GO) -C .ci/tools build -o ../cache/staticcheck honnef.co/go/tools/cmd/staticcheck

$(CACHE)/typecheck: .ci/tools/go.mod .ci/tools/typecheck/main.go
	$(GO) -C .ci/tools build -o ../cache/typecheck ./typecheck

gen: ## Daily: regenerate the protobuf code with the pinned tools, and the manual's reference pages
	$(GO) -C .ci/tools run ./protogen
	$(GO) run ./cmd/internal/refgen

gencheck: ## Tests: check that the generated code and pages are up to date
	@$(SCRIPTS)/unchanged $(MAKE) --no-print-directory gen
