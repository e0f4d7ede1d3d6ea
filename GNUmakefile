# Steppe. `make` prints what can be made. Everything here works on a Debian or
# Ubuntu machine with git, make and Go; `make setup` installs the rest.
SHELL := /bin/bash
.DEFAULT_GOAL := help
.PHONY: help setup build demo cluster package release govulncheck console docs check runner test test-ci test-race race
.PHONY: accept suites conformance test-cgroup2 bench sim matrix mutants crash year fixture soak fuzz generate clean

GO        ?= go
TAGS      := seccomp,netgo,osusergo,runc_nocriu
# Binaries are stripped anyway, and without debugging information they compile a fifth faster.
# The flags match those of packaging/compile.sh, so that tests and builds share one cache.
export GOFLAGS := -buildvcs=false -trimpath -tags=$(TAGS) -gcflags=all=-dwarf=false
export CGO_ENABLED := 1
TARGETS   ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64
# Random tests draw the same cases in every run. 0 takes a new seed, as make accept does.
SEED      ?= 1
export RAPID_SEED = $(SEED)
SEEDS     ?= 1000
FROM      ?= 1
# The commit with which make test-race compares the checkout.
BASE      ?= $(shell git merge-base HEAD~1 origin/main 2>/dev/null || git rev-parse -q --verify HEAD~1 || echo HEAD)
# Heavy targets take turns on a machine.
ALONE     := ./internal/tools/check/alone.sh
NAMED     := $(ALONE) bin/runtests go -v -count=1 -timeout=24h
# The tests call make too, and must not inherit the choice of tests.
MAKEOVERRIDES :=
unexport PKG RUN ARGS SUITE

help: ## print this list
	@awk 'BEGIN {FS = ":.*## "} /^[a-z0-9-]+:.*## / {printf "  %-12s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

setup: ## install what is missing from the distribution's packages
	@./internal/tools/setup/setup.sh

build: setup ## build bin/steppe, one static binary
	@GO=$(GO) ./packaging/compile.sh linux $(shell $(GO) env GOHOSTARCH) bin/steppe

demo: build ## start a dev agent, run examples/hello.hcl, stay until Ctrl-C (ONCE=1: end by itself)
	@ONCE=$(ONCE) ./internal/tools/demo/demo.sh

cluster: build ## start three servers and three clients on this machine (ONCE=1: check and end)
	@ONCE=$(ONCE) ./internal/tools/demo/cluster.sh

package: build ## make Debian and RPM packages and tarballs, and the command line for macOS and Windows, in dist/ (TARGETS=linux/amd64: only this)
	@GO=$(GO) ./packaging/build.sh $(TARGETS)

release: ## check this commit, and write all files of a release to dist/VERSION (VERSION=1.2.0, or 1.2.0-rc.1)
	@GO=$(GO) ./packaging/release.sh "$$VERSION" $(TARGETS)

govulncheck: setup ## look for known vulnerabilities in the code that the binary calls; needs the internet
	"$$($(GO) -C packaging/tools tool -n govulncheck)" -tags $(TAGS) .

console: ## build the web console into website/console/dist, which is committed
	@./website/console/build.sh

docs: setup ## build the manual as a static site in dist/docs
	@$(GO) generate ./internal/tools/manual
	@./website/site/build.sh

check: build ## format, vet, staticcheck, tidy, import rules, apidiff, budgets, generated files, the console's linter and types
	@$(ALONE) ./internal/tools/check/check.sh

runner: setup
	@$(GO) build -o bin/runtests ./internal/tools/runtests

test: runner $(if $(PKG),,build) ## the quick tests of all packages (PKG=./fsm: one package, also its tests of CI; with RUN=TestName: one test of any tier)
ifeq ($(PKG),)
	$(if $(value RUN)$(ARGS),$(error RUN and ARGS need a package, as in: make test PKG=./fsm RUN=TestName))
	@$(ALONE) bin/runtests quick
else ifeq ($(value RUN),)
	$(if $(ARGS),$(error ARGS needs a test, as in: make test PKG=./fsm RUN=TestName ARGS=-v))
	@$(if $(findstring internal/test,$(PKG)),$(ALONE)) bin/runtests package $(PKG)
else
	@$(if $(findstring internal/test,$(PKG)),$(ALONE)) bin/runtests go -count=1 -timeout=3h -run='$(value RUN)' $(addprefix ./,$(PKG:./%=%)) $(ARGS)
endif

test-ci: runner build ## the tests that take seconds, and those of real agents, most of which need root
	@$(ALONE) bin/runtests ci

test-race: runner ## the race detector, on the packages that have changed (BASE=commit: since then)
	@changed=$$(git diff --name-only $(BASE) -- '*.go' && git ls-files -o --exclude-standard '*.go') && $(ALONE) bin/runtests race $${changed:-.}

race: runner ## the race detector, on all packages with goroutines
	@$(ALONE) bin/runtests race

accept: SEED = 0
accept: runner build ## the long tests that have not passed on these sources, for 150 minutes (RUN='Soak|VM': only these; SUITE=internet: public images and generators instead)
ifeq ($(SUITE),internet)
	@RUN='$(value RUN)' $(ALONE) ./internal/test/internet/run.sh
else
	$(if $(SUITE),$(error the only SUITE is internet: choose other tests with RUN))
	@STEPPE_STRICT=1 $(ALONE) bin/runtests accept '$(value RUN)'
endif

suites: runner ## list the long tests, with their last results and the age of each
	@bin/runtests results || true

conformance: TESTS = ^pass
conformance: runner ## run an operator, and Kubernetes' conformance tests that are known to pass (TESTS=.: all); needs root
	@$(NAMED) ./internal/test/faults -run '^Test(Operator|Conformance)$$' -conformance '$(TESTS)'

test-cgroup2: setup ## run the drivers' tests on cgroup v2, in User-Mode-Linux
	@$(ALONE) ./internal/test/cgroup2/run.sh

bench: build ## measure, and write the tables in bench/ (PARTS="swarm apps": only these)
	@$(ALONE) ./bench/run.sh $(PARTS)

sim: runner ## simulate SEEDS clusters (default 1000), the first of them FROM; a failing seed is printed with its replay
	@$(NAMED) ./sim -run 'TestSeeds$$|TestControlPlane$$' -sim.seeds=$(SEEDS) -sim.from=$(FROM)

matrix: runner ## simulate SEEDS clusters (default 1000) and write sim/matrix.md: which features were seen under which faults
	@$(NAMED) ./sim -run 'TestSeeds$$' -sim.seeds=$(SEEDS) -sim.from=$(FROM) -sim.matrix=matrix.md

mutants: runner ## plant every known fault, and see that a test or the simulator finds it (RUN=lease: those with that word)
	@$(NAMED) ./internal/test/mutants -run '^TestFound/$(value RUN)'

crash: runner ## crash a server, a client and a task's shim at every change of their files; writes internal/test/crash/matrix
	@$(NAMED) ./internal/test/crash -run '^TestMatrixInFull$$'

year: runner ## keep a cluster's applications alive through a year of events, beginning under the last release; needs root
	@$(NAMED) ./internal/test/faults -run '^TestYear$$'

fixture: runner ## have a release store things of every kind, and keep its files for the tests (VERSION=1.2.0); needs root
	$(if $(VERSION),,$(error name a version of packaging/releases.txt, as in: make fixture VERSION=1.2.0))
	@$(NAMED) ./internal/test/fixtures -run '^TestWrite$$' -write '$(VERSION)'

soak: SEED = 0
soak: runner ## have a cluster suffer faults at random for MINUTES (default 5); needs root
	@$(NAMED) ./internal/test/chaos -run '^TestSoak$$' -soak $(or $(MINUTES),5)m

fuzz: runner ## run every fuzzer for FUZZTIME each (default 20s)
	@$(NAMED) ./internal/test/suites -run '^TestFuzzers$$'

generate: ## regenerate all generated files
	$(GO) generate ./...

clean: ## remove what was built
	rm -rf bin dist
