# make setup   .venv with the locked packages and the project; costs nothing when it is there already
# make up      a local cluster of five real processes with a live table; NODES=3 for another number
# make test    everything: format, lint, types, import directions, tests; those with real processes come last, each
#              file of them on one worker, for a file's tests share a cluster; they wait more than they work
# make clients what the Consul dialect is tested with, each in a separate folder under .clients: four Python clients,
#              npm's, py-consul's own tests, VictoriaMetrics; axe-core, which looks for barriers in the page; and the
#              servers of the examples. What is not there is skipped by the tests, with the reason
# make docs    the pages as a site in site/, where index.html opens from the disk
# make pictures
#              the pictures of the pages, from a running cluster and from the tables of the code
# make release what a release needs: tests, a campaign, the limits of the benchmarks, and the packages in dist/; it
#              takes about an hour
# make go-api  HashiCorp's tests of its Go client for Consul, against agents of ours; without Go or Debian's
#              golang-github-hashicorp-consul-dev they are left out, with what is missing
# make peers   what `python -m benchmarks compare` holds Shoal against, under .peers: Debian's serf, PyPI's kinship;
#              what is not there is left out of the comparison, with the reason
# make deb     dist/shoal_VERSION_ARCH.deb for servers, with Debian's Python: see deploy/README.md
# make test-packages
#              that package and the container image, built and run; takes minutes, and root
#
# Each works as the first command on a machine that has only Python 3.11 (or later) with venv, and make.
# PYTHON=/path/to/python chooses the interpreter.

NODES ?= 5
WORKERS ?= 2
PROCESS_WORKERS ?= 6
VENV := .venv
INSTALL_LOG := $(VENV)/install.log
TYPES_LOG := $(VENV)/mypy.log
BIN := $(VENV)/bin
CODE := shoal node protocol api simulations benchmarks tests
CLIENTS := .clients
PY_CLIENTS := py-consul==1.8.0 python-consul==1.1.0 python-consul2==0.1.5 consulate==0.6.0
NPM_CLIENT := consul@2.0.1
AXE := axe-core@4.14.1
WEB := fastapi uvicorn gunicorn
PEERS := .peers
PY_PEER := kinship==0.4.0

.PHONY: setup up test style lint format docs pictures release clients go-api peers deb test-packages clean

setup: $(VENV)/.installed

$(VENV)/.locked: requirements.lock
	@for python in $(if $(PYTHON),"$(PYTHON)",python3 python3.13 python3.12 python3.11); do \
	    "$$python" -c 'import sys, venv; sys.exit(sys.version_info < (3, 11))' 2>/dev/null || continue; \
	    echo "Installing the locked packages into $(VENV) (once, about a minute)"; \
	    "$$python" -m venv $(VENV) || exit 1; \
	    $(BIN)/python -u -m pip install --disable-pip-version-check --progress-bar off --require-hashes --no-deps \
	        --no-compile -r requirements.lock >$(INSTALL_LOG) 2>&1 & pip=$$!; \
	    while kill -0 $$pip 2>/dev/null; do \
	        sleep 1; [ -t 1 ] || continue; \
	        if grep -q '^Installing' $(INSTALL_LOG); then printf '\r  unpacking them                '; continue; fi; \
	        printf '\r  %s of %s packages' "$$(grep -c '^Collecting' $(INSTALL_LOG))" "$$(grep -c == requirements.lock)"; \
	    done; \
	    wait $$pip || { cat $(INSTALL_LOG) >&2; exit 1; }; \
	    [ -t 1 ] && echo; touch $@; exit 0; \
	done; \
	echo "Shoal needs Python 3.11 or later with venv, and $(if $(PYTHON),$(PYTHON) is not one,found none): \
	install it, or name it with PYTHON=/path/to/python" >&2; exit 1

$(VENV)/.installed: $(VENV)/.locked pyproject.toml
	@$(BIN)/python -m pip install --disable-pip-version-check -qq --no-deps --no-build-isolation --editable .
	@# bytecode of what a node imports: pip takes a minute to compile all packages
	@PYTHONDONTWRITEBYTECODE= $(BIN)/python -c "import shoal.node.agent.http, shoal.node.cli.members, shoal.node.up.table"
	@touch $@

up: setup
	@exec $(BIN)/shoal up --nodes $(NODES)

style: setup
	$(BIN)/ruff check $(CODE)
	$(BIN)/ruff format --check $(CODE)
	$(BIN)/lint-imports

lint: style
	$(BIN)/mypy --strict

# bytecode is kept, whatever the environment says: else each worker and each program that is started compiles anew
test: export PYTHONDONTWRITEBYTECODE =
test: style
	@# mypy has one process and takes a minute: it runs beside the tests, and its report comes behind theirs
	$(BIN)/mypy --strict >$(TYPES_LOG) 2>&1 & mypy=$$!; \
	$(BIN)/python -m pytest -n $(WORKERS) --durations 10 -m "not end_to_end"; tests=$$?; \
	wait $$mypy; types=$$?; cat $(TYPES_LOG); exit $$((tests | types))
	$(BIN)/python -m pytest -n $(PROCESS_WORKERS) --dist loadfile --no-loadscope-reorder --durations 10 -m end_to_end

format: setup
	$(BIN)/ruff check --fix $(CODE)
	$(BIN)/ruff format $(CODE)

docs: export NO_MKDOCS_2_WARNING = 1
docs: setup
	@$(BIN)/python -m mkdocs build --quiet
	@echo "the site is in site/: open site/index.html"

release: test docs
	$(BIN)/python -m simulations campaign --seeds 1..10
	$(BIN)/python -m benchmarks check
	rm -rf dist && mkdir dist
	$(BIN)/python -m pip wheel --disable-pip-version-check --quiet --no-deps --no-build-isolation --wheel-dir dist .
	$(BIN)/python -c "from setuptools.build_meta import build_sdist; build_sdist('dist')"
	tar czf dist/shoal-docs.tar.gz site
	$(MAKE) deb test-packages
	@ls -l dist

pictures: setup
	$(BIN)/python -m tests.pages.diagram
	$(BIN)/python -m tests.pages.terminal

# the first three are one top-level module, `consul`: side by side they would overwrite each other
clients: setup $(PY_CLIENTS:%=$(CLIENTS)/.py-%) $(CLIENTS)/.npm $(CLIENTS)/.axe $(CLIENTS)/.web $(CLIENTS)/.suite $(CLIENTS)/.victoria-metrics

$(CLIENTS)/.py-%:
	$(BIN)/python -m pip install --disable-pip-version-check -qq --upgrade \
	    --target $(CLIENTS)/$(firstword $(subst ==, ,$*)) $*
	@touch $@

$(CLIENTS)/.npm:
	@command -v npm >/dev/null || { echo "no npm here: $(NPM_CLIENT) is left out" >&2; exit 0; }; \
	mkdir -p $(CLIENTS) && npm install --silent --no-audit --no-fund --prefix $(CLIENTS)/npm-consul $(NPM_CLIENT) && touch $@

$(CLIENTS)/.axe:
	@command -v npm >/dev/null || { echo "no npm here: $(AXE) is left out" >&2; exit 0; }; \
	mkdir -p $(CLIENTS) && npm install --silent --no-audit --no-fund --prefix $(CLIENTS)/npm-axe $(AXE) && touch $@

$(CLIENTS)/.web: setup
	$(BIN)/python -m pip install --disable-pip-version-check -qq --upgrade --target $(CLIENTS)/web $(WEB)
	@touch $@

$(CLIENTS)/.suite:
	@mkdir -p $(CLIENTS)/py-consul-tests
	$(BIN)/python -m pip download --disable-pip-version-check -qq --no-deps --no-binary :all: \
	    -d $(CLIENTS)/py-consul-tests $(firstword $(PY_CLIENTS))
	tar xzf $(CLIENTS)/py-consul-tests/*.tar.gz -C $(CLIENTS)/py-consul-tests --strip-components=1
	@touch $@

$(CLIENTS)/.victoria-metrics:
	@command -v dpkg >/dev/null || { echo "no dpkg here: VictoriaMetrics is left out" >&2; exit 0; }; \
	mkdir -p $(CLIENTS)/deb && cd $(CLIENTS)/deb && \
	{ apt-get download -qq victoria-metrics || { echo "no package of VictoriaMetrics here: left out" >&2; exit 0; }; } && \
	dpkg -x victoria-metrics_*.deb ../victoria-metrics && touch ../.victoria-metrics

go-api: setup
	$(BIN)/python -m tests.clients.go_api.run

peers: setup $(PEERS)/.serf $(PEERS)/.$(PY_PEER)

$(PEERS)/.serf:
	@command -v dpkg >/dev/null || { echo "no dpkg here: serf is left out" >&2; exit 0; }; \
	mkdir -p $(PEERS)/deb && cd $(PEERS)/deb && \
	{ apt-get download -qq serf || { echo "no package of serf here: left out" >&2; exit 0; }; } && \
	dpkg -x serf_*.deb ../serf && touch ../.serf

$(PEERS)/.$(PY_PEER):
	@$(BIN)/python -m pip install --disable-pip-version-check -qq --upgrade --target $(PEERS)/kinship $(PY_PEER) || \
	    { echo "no $(PY_PEER) here: left out" >&2; exit 0; }; \
	touch $@

test-packages: export SHOAL_PACKAGES = 1
test-packages: setup
	$(BIN)/python -m pytest tests/deploy

deb:
	sh deploy/debian/build.sh

clean:
	rm -rf $(VENV) $(CLIENTS) $(PEERS) site build dist *.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache .coverage
