# Steppe. `make` prints what can be made. Everything here works on a Debian or
# Ubuntu machine with git, make and Go; `make setup` installs the rest.
SHELL := /bin/bash
.DEFAULT_GOAL := help
.PHONY: help setup build demo cluster package release govulncheck console docs check test test-full test-cluster test-ahead test-rest test-race test-upgrade accept accept-hosts suites test-cgroup2 race bench fuzz generate clean soak year sim matrix mutants crash conformance

GO        ?= go
TAGS      := seccomp,netgo,osusergo,runc_nocriu
# Binaries are stripped anyway, and without debugging information they compile a fifth faster.
# The flags match those of packaging/compile.sh, so that tests and builds share one cache.
export GOFLAGS := -buildvcs=false -trimpath -tags=$(TAGS) -gcflags=all=-dwarf=false
export CGO_ENABLED := 1
TARGETS   ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64
# Property tests draw the same cases in every run. make accept sets 0, which takes a new seed.
export RAPID_SEED ?= 1
TEST_TIMEOUT ?= 30m
FUZZTIME  ?= 20s
SEEDS     ?= 1000
FROM      ?= 1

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
	@./internal/tools/check/check.sh

test: build ## the quick tests: all packages, a few simulated clusters, and the README's first commands on a real agent
	@./internal/tools/check/test.sh "$(TEST_TIMEOUT)" quick

test-full: setup ## the tests of all packages and the simulator, also the slow ones
	@./internal/tools/check/test.sh "$(TEST_TIMEOUT)" full

test-cluster: setup ## the tests of real agents, most of which need root (AREA=volumes: only these)
	@./internal/tools/check/test.sh "$(TEST_TIMEOUT)" cluster $(AREA)

# Steps of .ci/run.
test-ahead test-rest: setup
	@./internal/tools/check/test.sh "$(TEST_TIMEOUT)" $(@:test-%=%)

test-race: setup ## run the tests of the concurrent packages with the race detector
	@./internal/tools/check/test.sh "$(TEST_TIMEOUT)" race

test-upgrade: setup ## build the first release, and upgrade a cluster from it under load
	$(GO) test ./internal/test/chaos -run '^TestUpgrade$$' -count=1 -timeout $(TEST_TIMEOUT)

accept: build ## the long tests, which take hours (SUITE="soak vm-*": only these; RESUME=1: only what has not passed yet)
	@$(GO) build -o bin/accept-runner ./internal/tools/accept
	@set -f; exec bin/accept-runner $(if $(filter-out 0,$(RESUME)),-resume) $(SUITE)

accept-hosts: SUITE = vm-*
accept-hosts: accept ## the long tests that boot virtual machines

suites: ## list the suites of make accept, with their times, needs and last results
	@$(GO) run ./internal/tools/accept -list

conformance: TESTS = ^pass
conformance: build ## run an operator, and Kubernetes' conformance tests that are known to pass (TESTS=.: all); needs root
	./compat/kubernetes/build.sh bin/kubernetes
	STEPPE_BIN=$(CURDIR)/bin/steppe $(GO) test ./internal/test/faults -run '^Test(Operator|Conformance)$$' -count=1 -v -timeout 3h \
		-kubernetes $(CURDIR)/bin/kubernetes -conformance '$(TESTS)'

test-cgroup2: setup ## run the drivers' tests on cgroup v2, in User-Mode-Linux
	@./internal/test/cgroup2/run.sh

race: setup ## run all tests with the race detector
	$(GO) test -race -timeout 40m ./...

bench: build ## measure, and write the tables in bench/ (PARTS="agent raft": only these)
	@./bench/run.sh $(PARTS)

sim: setup ## simulate SEEDS clusters (default 1000), the first of them FROM; a failing seed is printed with its replay
	GOGC=400 $(GO) test ./sim -count=1 -timeout 24h -v -run 'TestSeeds$$|TestControlPlane$$' -sim.seeds=$(SEEDS) -sim.from=$(FROM)

matrix: setup ## simulate SEEDS clusters (default 1000) and write sim/matrix.md: which features were seen under which faults
	GOGC=400 $(GO) test ./sim -count=1 -timeout 24h -run 'TestSeeds$$' -sim.seeds=$(SEEDS) -sim.from=$(FROM) -sim.matrix=matrix.md

mutants: setup ## plant every known mutation and see that a test or the simulator finds it
	@$(GO) run ./internal/test/mutants

crash: setup ## crash a server, a client and a task's shim at every change of their files; writes internal/test/crash/matrix
	$(GO) test ./internal/test/crash -run '^TestMatrix$$' -count=1 -timeout 2h -crash.full

year: SEEDS = 3
year: setup ## keep a cluster's applications alive through SEEDS years of events (default 3), beginning under 0.3.0; needs root
	CGO_ENABLED=0 $(GO) -C compat/kubernetes build -o $(CURDIR)/bin/kubernetes/ ./operator
	STEPPE_PREVIOUS=19ad942f $(GO) test ./internal/test/faults -run '^TestYear$$' -count=1 -v -parallel 1 -timeout 24h \
		-year-seeds $(SEEDS) -year-from $(FROM) -kubernetes $(CURDIR)/bin/kubernetes

soak: setup ## have a cluster suffer faults at random for MINUTES (default 5); needs root
	$(GO) test ./internal/test/chaos -run '^TestSoak$$' -count=1 -v -timeout 24h -soak $(or $(MINUTES),5)m -seed $(or $(SEED),0)

fuzz: setup ## run every fuzzer for FUZZTIME each (default 20s)
	@./internal/tools/check/fuzz.sh $(FUZZTIME)

generate: ## regenerate all generated files
	$(GO) generate ./...

clean: ## remove what was built
	rm -rf bin dist
