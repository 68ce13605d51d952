# Everything sets itself up: a fresh machine needs Python 3.11 or newer, and make.
PYTHON ?= $(shell command -v python3.11 || command -v python3)
BIN := .venv/bin
# Four workers keep two cores busy, each with brokers of its own; WORKERS=0: one by one.
WORKERS ?= 4
# In the order of tests/conftest.py: xdist itself would leave the long tests that are alone in their files for the end.
SIDE_BY_SIDE = -n $(WORKERS) --dist loadfile --no-loadscope-reorder
# REQUIRE_PROGRAMS=1 fails the tests that would be skipped on this machine, as CI does.
ifneq ($(filter-out 0 1,$(REQUIRE_PROGRAMS)),)
$(error REQUIRE_PROGRAMS is "$(REQUIRE_PROGRAMS)"; set it to 0 or 1)
endif
OPTIONS = $(if $(filter 1,$(REQUIRE_PROGRAMS)),--require-programs) $(if $(SHARD),--shard="$(SHARD)")
# EFFORT=10 adds repetitions, random cases, old client libraries and the longest tests, as the nightly workflow does.
ifdef EFFORT
export CLUSTERLINK_TEST_EFFORT = $(EFFORT)
endif
export PYTHONDONTWRITEBYTECODE :=
# Compiled when the engine is installed, if there is a C compiler.
RECORD_CODE = engine/hatch_build.py $(wildcard engine/src/clusterlink_engine/wire/records/_*.[ch])
# The tests run with the compiled engine. MODULES=python runs them with the Python modules, and does not run mypyc.
MODULES ?= compiled
COMPILED = build/compiled
ENGINE_FILES = $(shell find engine/*.py engine/src -name __pycache__ -prune -o -print)
TERRAFORM = terraform=$$($(BIN)/python -m tests.support.get_terraform)
WITH_TERRAFORM = $(TERRAFORM) && PATH="$$PATH:$$terraform"
ifeq ($(MODULES),compiled)
ENGINE = compile
PYTEST = $(WITH_TERRAFORM) PYTHONPATH="$(CURDIR)/$(COMPILED)" $(BIN)/pytest
else ifeq ($(MODULES),python)
PYTEST = $(WITH_TERRAFORM) $(BIN)/pytest
else
$(error MODULES is "$(MODULES)"; set it to compiled or python)
endif

.DEFAULT_GOAL := help
.PHONY: help setup terraform compile check fix test-tools test test-change test-all demo bench docs proto lock release clean

help: ## Shows this list.
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## /  make \1\t/' | expand -t 22

setup: .venv/.ready .venv-proto/.ready ## Creates .venv/ with everything (the other commands call it).

.venv/.ready: requirements/dev.txt proto/pyproject.toml engine/pyproject.toml provider/pyproject.toml $(RECORD_CODE)
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11) and "clusterlink needs Python 3.11 or newer; set PYTHON=")'
	$(PYTHON) -m venv .venv
	$(BIN)/python -m pip install --quiet --require-hashes --no-deps --only-binary :all: -r requirements/dev.txt
	$(BIN)/python -m pip install --quiet --no-build-isolation --no-deps -e proto -e engine -e provider
	@touch $@

.venv-proto/.ready: requirements/proto.txt
	$(PYTHON) -m venv .venv-proto
	.venv-proto/bin/python -m pip install --quiet --require-hashes --no-deps --only-binary :all: -r requirements/proto.txt
	@touch $@

# Before the engine is compiled, so that a failure is reported at the start.
terraform: setup
	@$(TERRAFORM)

compile: $(COMPILED)/.ready ## Compiles the data path with mypyc, if there is a C compiler (tests and benchmarks call it).

$(COMPILED)/.ready: .venv/.ready $(ENGINE_FILES)
	$(BIN)/python engine/compile_checkout.py $(COMPILED)
	@if [ -d $(COMPILED)/clusterlink_engine ]; then touch $@; fi

check: setup ## Format, lint, words, types, layers.
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/codespell
	$(BIN)/python docs/check_words.py
	$(BIN)/python docs/check_conditions.py
	$(BIN)/mypy
	$(BIN)/lint-imports --no-cache

fix: setup ## Formats, and corrects what the linter can correct.
	$(BIN)/ruff check --fix --exit-zero --quiet .
	$(BIN)/ruff format .
	$(BIN)/ruff check .

test-tools: setup ## Installs the programs that tests need, from Debian and conda-forge; needs micromamba.
	$(BIN)/python -m tests.support.install_programs

test: terraform $(ENGINE) ## Runs the fast tests, with real Kafka and real Terraform.
	$(PYTEST) --tier fast $(SIDE_BY_SIDE) $(OPTIONS) $(ARGS)

test-change: terraform $(ENGINE) ## Runs the further tests that CI runs with each change.
	$(PYTEST) --tier change $(SIDE_BY_SIDE) $(OPTIONS) $(ARGS)

test-all: terraform $(ENGINE) ## Runs all tiers, the nightly tests too; SHARD=2/16 runs the second of 16 parts.
	$(PYTEST) $(SIDE_BY_SIDE) $(OPTIONS) $(ARGS)

# Without Terraform, the demo uses the command line.
demo: setup ## Two Kafka clusters, the engine, terraform apply: a verified mirror in about a minute; ARGS=--switchover moves running clients.
	$(TERRAFORM); PATH="$$PATH$${terraform:+:$$terraform}" $(BIN)/clusterlink demo $(ARGS)

bench: setup compile ## Measures the engine beside MirrorMaker 2 and the machine's limits; CASE=w1 for one case (docs/explanation/benchmarks.md).
	$(BIN)/python -m benchmarks $(CASE) $(ARGS)

docs: setup ## Writes the generated pages of docs/ and builds the site; every link is checked.
	$(BIN)/python -m engine.deploy.monitoring.generate
	$(BIN)/python -m engine.deploy.kubernetes.generate
	$(BIN)/python docs/generate.py
	$(BIN)/python docs/generate_registry.py
	$(BIN)/python docs/generate_mocks.py
	$(BIN)/sphinx-build --quiet --fail-on-warning --keep-going -d build/doctrees docs build/site/docs
	@echo "The site is in build/site/index.html."

proto: .venv-proto/.ready ## Generates the message classes.
	.venv-proto/bin/python proto/generate.py

lock: setup ## Resolves the dependencies and writes requirements/*.txt.
	$(BIN)/python requirements/lock.py

release: .venv-release/.ready ## Builds everything that is published, for this platform, into dist/.
	.venv-release/bin/python -m release $(ARGS)

.venv-release/.ready: requirements/release.txt proto/pyproject.toml provider/pyproject.toml
	$(PYTHON) -m venv .venv-release
	.venv-release/bin/python -m pip install --quiet --require-hashes --no-deps --only-binary :all: -r requirements/release.txt
	.venv-release/bin/python -m pip install --quiet --no-build-isolation --no-deps -e proto -e provider
	@touch $@

clean: ## Removes what make created.
	rm -rf .venv .venv-proto .venv-release build .mypy_cache .ruff_cache .pytest_cache .hypothesis engine/src/clusterlink_engine/wire/records/*.so
