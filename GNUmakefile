# Steppe. `make` prints what can be made. Everything here works on a Debian or
# Ubuntu machine with git, make and Go; `make setup` installs the rest.
SHELL := /bin/bash
.DEFAULT_GOAL := help
.PHONY: help setup build demo cluster package console docs check test test-full test-cluster test-ahead test-rest test-race test-upgrade accept accept-hosts test-cgroup2 race bench fuzz generate clean soak year sim matrix mutants crash conformance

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
LAST_RELEASE := 19ad942f
RELEASES := 3de4281 1671f1d2 62c0bb53 $(LAST_RELEASE)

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

package: build ## make Debian packages and tarballs, and the command line for macOS and Windows, in dist/ (TARGETS=linux/amd64: only this)
	@GO=$(GO) ./packaging/build.sh $(TARGETS)

console: ## build the web console into website/console/dist, which is committed
	@./website/console/build.sh

docs: setup ## build the manual as a static site in dist/docs
	@$(GO) generate ./internal/tools/manual
	@./website/site/build.sh

check: build ## format, vet, staticcheck, tidy, import rules, apidiff, budgets, generated files, the console's linter and types
	@RELEASES="$(RELEASES)" ./internal/tools/check/check.sh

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

accept: accept-hosts test-upgrade year conformance ## what takes long: virtual machines, a thousand simulated clusters, many purges, containers and upgrades, the API client's suite
	RAPID_SEED=0 RAPID_CHECKS=3000 ./internal/tools/check/test.sh 2h properties
	$(GO) test ./internal/test/chaos -run '^Test(Linearizable|Soak)$$' -count=1 -v -timeout 30m -seed 0
	GOGC=400 $(GO) test ./sim -run '^TestSeeds$$' -count=1 -timeout 30m -sim.seeds=1000
	$(GO) test ./internal/test/faults -run '^TestLargeJobs$$' -count=1 -timeout 30m -v -large-jobs 2000
	$(GO) test ./internal/test/e2e -run '^TestScriptsWithOwnAgents$$/^unit$$' -count=1 -timeout 30m -containers 50
	$(GO) test ./internal/test/e2e -run '^TestScriptsAlone$$/^cni$$' -count=1 -timeout 30m -cni-rounds 50
	$(GO) test ./internal/test/faults -run '^TestDeletedAppsLeaveNothing$$' -count=1 -v -timeout 2h -cycles 500
	$(GO) test ./internal/test/faults -run '^TestServices$$' -count=1 -v -timeout 30m -service-load 30s -service-kills 20
	$(GO) test ./internal/test/faults -run '^TestLayersComeFromPeers$$' -count=1 -v -timeout 30m -image-mb 100
	$(GO) test ./internal/test/faults -run '^TestRotationUnderLoad$$' -count=1 -v -timeout 30m -rotation-load
	$(GO) test ./internal/test/faults -run '^TestRoutes$$' -count=1 -v -timeout 30m -route-upgrades 10
	$(GO) test ./internal/test/faults -run '^TestUpgradeUnderFaults$$' -count=1 -v -timeout 40m -upgrade-faults
	internal/tools/setup/setup.sh bind9
	$(GO) test ./internal/test/faults -run '^TestFrontDoor' -count=1 -v -timeout 30m -front-door
	$(GO) test ./internal/test/faults -run '^TestStandbyTakesOver$$' -count=1 -v -timeout 30m -front-door -standby-mb 1024
	./internal/test/containerd/accept.sh
	internal/tools/setup/setup.sh wrk
	$(GO) test ./internal/test/faults -run '^TestReleases$$' -count=1 -v -timeout 30m -wrk
	STEPPE_PREVIOUS=$(LAST_RELEASE) $(GO) test ./internal/test/chaos -run '^TestUpgrade$$' -count=1 -timeout 30m
	STEPPE_PREVIOUS=62c0bb53 $(GO) test ./internal/test/chaos -run '^TestUpgrade$$' -count=1 -timeout 30m
	STEPPE_PREVIOUS=1671f1d2 $(GO) test ./internal/test/chaos -run '^TestUpgrade$$' -count=1 -timeout 30m
	STEPPE_PREVIOUS=1671f1d2 $(GO) test ./internal/test/faults -run '^TestNetworkAfterUpgrade$$' -count=1 -v -timeout 30m -network-upgrade
	$(GO) test ./internal/test/faults -run '^TestKubernetesPolicies$$' -count=1 -v -timeout 30m -kubernetes-policies
	STEPPE_PREVIOUS=1671f1d2 $(GO) test ./internal/test/faults -run '^TestManifestsAfterUpgrade$$' -count=1 -timeout 30m -objects-upgrade
	STEPPE_PREVIOUS=62c0bb53 $(GO) test ./internal/test/faults -run '^TestWayBackFromAnUpgrade$$' -count=1 -timeout 30m
	STEPPE_BIN=$(CURDIR)/bin/steppe $(GO) test ./internal/test/faults -run '^TestBadNeighbour$$' -count=1 -v -timeout 30m -bad-neighbour 2s
	./internal/test/e2e/toolchains.sh $(HOME)/.cache/steppe/toolchains
	STEPPE_TOOLCHAINS=$(HOME)/.cache/steppe/toolchains $(GO) test ./internal/test/e2e -run '^TestBuildScripts$$' -count=1 -timeout 30m
	./internal/test/csiplugin/sanity.sh
	./internal/tools/setup/setup.sh postgresql
	$(GO) test ./internal/test/e2e -run '^TestScriptsWithOwnAgents$$/^databases$$' -count=1
	$(GO) test ./internal/test/faults -run '^TestVolume(Follows|Kills)$$' -count=1 -v -timeout 30m -postgres -volume-rounds 50 -volume-seed 0
	$(GO) test ./internal/test/faults -run '^TestBackupsOfPostgresOnTwoVolumes$$' -count=1 -v -timeout 30m -postgres-backups 20
	for engine in postgres mariadb valkey; do \
		$(GO) test ./internal/test/faults -run '^TestInterruptedOperations$$' -count=1 -v -timeout 1h -all-interruptions -interrupt-engine $$engine || exit; \
	done
	./internal/tools/setup/setup.sh rsyslog
	$(GO) test ./internal/test/faults -run '^TestRsyslog$$' -count=1 -v -timeout 30m -rsyslog-lines 1000000
	./website/console/build.sh browser
	$(GO) test ./internal/test/faults -run '^TestConsole$$' -count=1 -v -timeout 30m -console-shots $(CURDIR)/dist/screenshots
	./compat/suite.sh
	$(GO) test ./internal/test/faults -run '^TestPackageUpgrade$$' -count=1 -v -timeout 30m -upgrades 20 -upgrade-pause 10s

accept-hosts: build ## run the package on a stock Debian server, also with NFS, backups, WireGuard and user namespaces, and the arm64 binary on Linux for arm64, all under qemu; needs root
	@./internal/test/vm/server.sh
	@./internal/test/vm/upgrade.sh
	@./internal/test/vm/nfs.sh
	@./internal/test/vm/build.sh
	@./internal/test/vm/backup.sh
	@./internal/test/vm/network.sh
	@./internal/test/vm/userns.sh
	@./internal/test/vm/arm64.sh

conformance: TESTS = ^pass
conformance: build ## run an operator, and Kubernetes' conformance tests that are known to pass (TESTS=.: all); needs root
	./compat/kubernetes/build.sh bin/kubernetes
	STEPPE_BIN=$(CURDIR)/bin/steppe $(GO) test ./internal/test/faults -run '^Test(Operator|Conformance)$$' -count=1 -v -timeout 3h \
		-kubernetes $(CURDIR)/bin/kubernetes -conformance '$(TESTS)'

test-cgroup2: setup ## run the drivers' tests on cgroup v2, in User-Mode-Linux
	@./internal/test/cgroup2/run.sh

race: setup ## run all tests with the race detector
	$(GO) test -race -timeout 40m ./...

bench: build ## measure, and write the table of bench/README.md (PARTS="agent raft": only these)
	@./bench/run.sh $(PARTS)

sim: setup ## simulate SEEDS clusters (default 1000), the first of them FROM; a failing seed is printed with its replay
	GOGC=400 $(GO) test ./sim -count=1 -timeout 24h -v -run 'TestSeeds$$|TestControlPlane$$' -sim.seeds=$(SEEDS) -sim.from=$(FROM)

matrix: setup ## simulate SEEDS clusters (default 1000) and write sim/matrix.md: which features were seen under which faults
	GOGC=400 $(GO) test ./sim -count=1 -timeout 24h -run 'TestSeeds$$' -sim.seeds=$(SEEDS) -sim.from=$(FROM) -sim.matrix=matrix.md

mutants: setup ## plant every known mutation and see that a test or the simulator finds it
	@$(GO) run ./internal/test/mutants

crash: setup ## crash a server, a client and a task's shim at every change of their files; writes internal/test/crash/matrix
	$(GO) test ./internal/test/crash -run '^TestMatrix$$' -count=1 -timeout 2h -crash.full

year: SEEDS = 10
year: setup ## keep three applications alive through SEEDS years of events (default 10), beginning under 0.2.0; needs root
	STEPPE_PREVIOUS=62c0bb53 $(GO) test ./internal/test/faults -run '^TestYear$$' -count=1 -v -parallel 3 -timeout 24h -year-seeds $(SEEDS) -year-from $(FROM)

soak: setup ## have a cluster suffer faults at random for MINUTES (default 5); needs root
	$(GO) test ./internal/test/chaos -run '^TestSoak$$' -count=1 -v -timeout 24h -soak $(or $(MINUTES),5)m -seed $(or $(SEED),0)

fuzz: setup ## run every fuzzer for FUZZTIME each (default 20s)
	@./internal/tools/check/fuzz.sh $(FUZZTIME)

generate: ## regenerate all generated files
	$(GO) generate ./...

clean: ## remove what was built
	rm -rf bin dist
