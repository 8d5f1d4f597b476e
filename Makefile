# Each target installs everything that it needs. A fresh clone needs only Python 3.11 or newer.
# docs/development.md has the same steps as plain commands.

# If this is empty, deploy/venv.sh finds one. Only a value on the command line replaces a good environment, because
# other tools read a variable of this name too.
PYTHON ?=
VENV := .venv

.PHONY: demo up compiled tuned drills test test-all test-release soak crashes fuzz bench wheel image lint format docs picture screenshots clean help always
# Several targets install into the same environment.
.NOTPARALLEL:

help:
	@echo "make demo      start a cluster, kill a primary, watch the failover"
	@echo "make up        compile Trivet and start a cluster; OPTIONS=... go to \`trivet up\`"
	@echo "make compiled  only compile Trivet, and install it into .venv-compiled"
	@echo "make tuned     the same with a profile from a training: faster, and takes about ten minutes"
	@echo "make drills    break Trivet and Redis in all ways, and write the results to docs/drill-results.md"
	@echo "make test      run the quick tests, in about four minutes; AREA=proxy runs those of an area"
	@echo "make test-all  also run lint and the long, compiled and container tests; RESUME=1 continues a run"
	@echo "make test-release  also run the variants: Kubernetes, the last release, installers"
	@echo "make wheel     compile Trivet into build/wheels, in about three minutes"
	@echo "make soak      put a compiled node under mixed load for ten minutes, then check it"
	@echo "make crashes   kill a compiled node 200 times while clients write, and look for lost writes"
	@echo "make fuzz      feed invented bytes to parsers and a node for ten minutes"
	@echo "make bench     compare the speed of a compiled node with Redis and Valkey"
	@echo "make image     build the container image trivet:latest, for docker-compose.yml"
	@echo "make docs      write the generated pages, and build the site of the manual into build/site"
	@echo "make picture   run the demo, and draw its output as docs/demo.svg"
	@echo "make screenshots  take the pictures of the live page and of the last drills, with chromium"
	@echo "make lint      run ruff, mypy --strict and the layer contracts"

demo: $(VENV)/installed
	$(VENV)/bin/trivet demo

up: compiled
	.venv-compiled/bin/trivet up --detach $(OPTIONS)
	@echo 'To use the command trivet, for example "trivet down", run: . .venv-compiled/bin/activate'

compiled: .venv-compiled/pyvenv.cfg
	@deploy/compiled.sh .venv-compiled/bin/python

tuned: .venv-compiled/pyvenv.cfg
	@TRIVET_TUNED=1 deploy/compiled.sh .venv-compiled/bin/python

SCENARIOS ?= all

# A drill with lost writes ends with status 1, and the table shows it.
drills: $(VENV)/test-installed
	rm -rf build/drills
	for target in processes redis redis-cluster; do \
		$(VENV)/bin/trivet drill $(SCENARIOS) --no-sync --target $$target --seed 1 --report build/drills/$$target; \
	done; true
	-$(VENV)/bin/trivet drill $(SCENARIOS) --sync --seed 1 --report build/drills/sync
	$(VENV)/bin/python docs/tools/drills_page.py
	-$(VENV)/bin/python docs/tools/screenshots.py drill-report

screenshots: $(VENV)/installed
	$(VENV)/bin/python docs/tools/screenshots.py live-page drill-report

RUN = $(VENV)/bin/python tests/run.py $(if $(AREA),--area '$(AREA)') $(if $(filter-out 0,$(RESUME)),--resume)

test: $(VENV)/$(if $(AREA),test,quick)-installed
	$(RUN) $(if $(AREA),area,quick)

# With an area, `make test` runs the long tests too, so it would repeat them.
test-all: $(if $(AREA),,test) $(VENV)/test-installed
	$(RUN) $(if $(AREA),quick) long

test-release: test-all
	$(RUN) release

lint soak crashes fuzz bench: $(VENV)/test-installed
	$(VENV)/bin/python tests/run.py $@

wheel: $(VENV)/installed
	deploy/wheels.sh $(VENV)/bin/python

image: wheel
	deploy/image/build.sh

format: $(VENV)/test-installed
	$(VENV)/bin/ruff format .
	$(VENV)/bin/ruff check --fix .

docs: $(VENV)/docs-installed
	$(VENV)/bin/python -m docs.tools.generate
	$(VENV)/bin/python -m docs.tools.site

picture: $(VENV)/installed
	$(VENV)/bin/python docs/tools/demo_picture.py docs/demo.svg

clean:
	rm -rf build $(VENV) .venv-*

# This file is new only if the script has made a new environment.
$(VENV)/pyvenv.cfg .venv-compiled/pyvenv.cfg: always
	@deploy/venv.sh $(@D) "$(if $(or $(filter command,$(origin PYTHON)),$(if $(wildcard $(@D)),,new)),$(PYTHON))"

# The installation is editable, so a changed source needs no new one.
$(VENV)/installed: pyproject.toml setup.py $(VENV)/pyvenv.cfg
	$(VENV)/bin/pip install --quiet --editable .
	touch $@

$(VENV)/quick-installed: pyproject.toml setup.py $(VENV)/pyvenv.cfg
	$(VENV)/bin/pip install --quiet --no-compile --editable '.[quick]'
	touch $@ $(VENV)/installed

$(VENV)/test-installed: pyproject.toml setup.py $(VENV)/pyvenv.cfg
	$(VENV)/bin/pip install --quiet --no-compile --editable '.[test]'
	touch $@ $(VENV)/quick-installed $(VENV)/installed

$(VENV)/docs-installed: pyproject.toml setup.py $(VENV)/pyvenv.cfg
	$(VENV)/bin/pip install --quiet --editable '.[docs]'
	touch $@ $(VENV)/installed
