# Steppe. `make` prints what can be made. Everything here works on a Debian or
# Ubuntu machine with git, make and Go; `make setup` installs the rest.
SHELL := /bin/bash
.DEFAULT_GOAL := help
.PHONY: help setup build demo cluster package check test accept test-cgroup2 race bench fuzz generate clean soak sim matrix mutants crash

GO        ?= go
TAGS      := seccomp,netgo,osusergo,runc_nocriu
export GOFLAGS := -buildvcs=false -tags=$(TAGS)
export CGO_ENABLED := 1
PKG       := github.com/steppe-project/steppe
COMMIT    := $(shell git rev-parse --short HEAD 2>/dev/null || echo unknown)
DATE      := $(shell git log -1 --format=%cI 2>/dev/null || echo unknown)
LDFLAGS   := -s -w -X $(PKG)/internal/version.Commit=$(COMMIT) -X $(PKG)/internal/version.Date=$(DATE) \
             -linkmode external -extldflags "-static"
# The small program that starts containers is built first, and embedded.
LAUNCHER  := drivers/entry/image/launcher.bin
TEST_TIMEOUT ?= 15m
FUZZTIME  ?= 20s
SEEDS     ?= 1000
FROM      ?= 1

help: ## print this list
	@awk 'BEGIN {FS = ":.*## "} /^[a-z0-9-]+:.*## / {printf "  %-12s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

setup: ## install what is missing from the distribution's packages
	@./internal/setup/setup.sh

build: setup ## build bin/steppe, one static binary
	@mkdir -p bin
	$(GO) build -trimpath -ldflags '$(LDFLAGS)' -o $(LAUNCHER) ./drivers/entry/launcher
	$(GO) build -trimpath -tags=$(TAGS),steppe_launcher -ldflags '$(LDFLAGS)' -o bin/steppe .

demo: build ## start a dev agent, run examples/hello.hcl, stay until Ctrl-C (ONCE=1: end by itself)
	@ONCE=$(ONCE) ./internal/demo/demo.sh

cluster: build ## start three servers and three clients on this machine (ONCE=1: check and end)
	@ONCE=$(ONCE) ./internal/demo/cluster.sh

package: build ## make a Debian package with a systemd unit, and a tarball, in dist/
	@./packaging/build.sh

check: setup ## format, vet, staticcheck, tidy, import rules, generated files
	@./internal/check/check.sh

test: setup ## run all tests
	@./internal/check/test.sh "$(TEST_TIMEOUT)"

accept: setup ## what takes long: a thousand simulated clusters, many purges, containers and upgrades, the API client's suite
	GOGC=400 $(GO) test ./sim -run '^TestSeeds$$' -count=1 -timeout 30m -sim.seeds=1000
	$(GO) test ./internal/faults -run '^TestLargeJobs$$' -count=1 -timeout 30m -v -large-jobs 2000
	$(GO) test ./internal/e2e -run '^TestScriptsWithOwnAgents$$/^unit$$' -count=1 -timeout 30m -containers 50
	$(GO) test ./internal/faults -run '^TestServices$$' -count=1 -v -timeout 30m -service-load 30s -service-kills 20
	./compat/suite.sh
	$(GO) test ./internal/faults -run '^TestPackageUpgrade$$' -count=1 -v -timeout 30m -upgrades 20 -upgrade-pause 10s

test-cgroup2: setup ## run the drivers' tests on cgroup v2, in User-Mode-Linux
	@./internal/cgroup2/run.sh

race: setup ## run all tests with the race detector
	$(GO) test -race -timeout 40m ./...

bench: build ## measure, and write the table of bench/README.md (PARTS="agent raft": only these)
	@./bench/run.sh $(PARTS)

sim: setup ## simulate SEEDS clusters (default 1000), the first of them FROM; a failing seed is printed with its replay
	GOGC=400 $(GO) test ./sim -count=1 -timeout 24h -v -run 'TestSeeds$$|TestControlPlane$$' -sim.seeds=$(SEEDS) -sim.from=$(FROM)

matrix: setup ## simulate SEEDS clusters (default 1000) and write sim/matrix.md: which features were seen under which faults
	GOGC=400 $(GO) test ./sim -count=1 -timeout 24h -run 'TestSeeds$$' -sim.seeds=$(SEEDS) -sim.from=$(FROM) -sim.matrix=matrix.md

mutants: setup ## plant every known mutation and see that a test or the simulator finds it
	@$(GO) run ./internal/mutants

crash: setup ## crash a server, a client and a task's shim at every change of their files; writes internal/crash/matrix
	$(GO) test ./internal/crash -run '^TestMatrix$$' -count=1 -timeout 2h -crash.full

soak: setup ## have a cluster suffer faults at random for MINUTES (default 5); needs root
	$(GO) test ./internal/chaos -run '^TestSoak$$' -count=1 -v -timeout 24h -soak $(or $(MINUTES),5)m $(if $(SEED),-seed $(SEED))

fuzz: setup ## run every fuzzer for FUZZTIME each (default 20s)
	@./internal/check/fuzz.sh $(FUZZTIME)

generate: ## regenerate all generated files
	$(GO) generate ./...

clean: ## remove what was built
	rm -rf bin dist $(LAUNCHER)
