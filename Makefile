# `make help` lists the targets. `make demo` shows the product at work, and `make test` tests it.

GO      ?= go
VERSION ?= $(shell git describe --always --dirty 2>/dev/null || echo dev)
LDFLAGS := -s -w -X main.version=$(VERSION)
PKGS    := ./...
# With -trimpath, checkouts in different folders share the build cache. The product and its tests
# are linked without debug information, so the compiler need not produce it.
FLAGS := -trimpath -gcflags=all=-dwarf=false
export GOFLAGS := $(FLAGS) $(filter-out $(FLAGS),$(shell $(GO) env GOFLAGS))

.PHONY: build demo test check bench fuzz soak generate setup clean

# The daemon embeds the small binary that its tasks run under (executor/process/helper). That binary
# is not in the source tree, so an overlay passes it to go build.
HELPER = CGO_ENABLED=0 $(GO) build -tags 'taskhelper $(1)' -ldflags '-s -w' -o $(2)/helper ./executor/process/helper \
	&& printf '{"Replace":{"%s":"%s"}}' $(CURDIR)/executor/process/payload/helper $(abspath $(2))/helper >$(2)/overlay.json

build: ## static binaries into bin/
	@mkdir -p bin/.helper
	$(call HELPER,,bin/.helper)
	CGO_ENABLED=0 $(GO) build -overlay bin/.helper/overlay.json -ldflags '$(LDFLAGS)' -o bin/ ./cmd/...
	@! grep -l $(TEST_CLOCK) bin/warden bin/wardenctl bin/.helper/helper || { echo 'build: the release has the clock that only tests may skew'; exit 1; }

# PREFIX is the installation prefix, and DESTDIR is a staging root. The programs are taken from BIN,
# which `make build` fills. For a cross build, NATIVE_BIN has programs that run on this machine.
# They write the manual pages and the shell completion.
PREFIX ?= /usr/local
BIN    ?= bin
NATIVE_BIN ?= $(BIN)
ZSHDIR ?= $(PREFIX)/share/zsh/site-functions
# `make install` needs no Go if the programs are already built. `make build install` installs the
# new build.
install: $(if $(filter build,$(MAKECMDGOALS)),build,$(BIN)/warden) $(filter kms,$(MAKECMDGOALS)) ## programs, systemd units, manual pages, shell completion, examples and the files for monitoring, below PREFIX
	@PREFIX='$(PREFIX)' DESTDIR='$(DESTDIR)' ZSHDIR='$(ZSHDIR)' NATIVE_BIN='$(NATIVE_BIN)' dist/install.sh '$(BIN)'
.PHONY: install

bin/warden:
	$(MAKE) build

kms: ## bin/warden-kms, which a manager needs for a key in an HSM. It needs a C compiler
	cd kms && CGO_ENABLED=1 $(GO) build -ldflags '$(LDFLAGS)' -o $(abspath $(BIN))/warden-kms .
.PHONY: kms

# The systems for which only wardenctl is built.
CLIENTS := darwin/arm64 windows/amd64
clients: ## wardenctl for macOS and Windows, into bin/SYSTEM-ARCHITECTURE/
	@set -ex; for c in $(CLIENTS); do CGO_ENABLED=0 GOOS=$${c%/*} GOARCH=$${c#*/} $(GO) build -ldflags '$(LDFLAGS)' -o bin/$${c%/*}-$${c#*/}/ ./cmd/wardenctl; done
check-clients: bin/tools/typecheck
	bin/tools/typecheck ./cmd/wardenctl $(CLIENTS)
.PHONY: clients check-clients

FORMAT ?= deb
package: build $(filter kms,$(MAKECMDGOALS)) ## one package for this machine's processor, into bin/; FORMAT is deb, rpm or tar.gz
	@dist/package.sh $(FORMAT) bin bin
release: ## all packages and clients of this commit, with checksums and an SBOM, into bin/release/
	@dist/release.sh bin/release
.PHONY: package release

# Several tests may ask for the packager at the same time, so the recipe holds a lock.
bin/tools/nfpm bin/tools/sbom: FORCE
	@mkdir -p bin/tools
	cd tools/release && CGO_ENABLED=0 flock . $(GO) build -buildvcs=false -o ../../bin/tools/ tool ./sbom

IMAGE ?= warden
image: build ## an image of the two programs, for this machine's Docker Engine
	@dist/image.sh bin $(IMAGE)
.PHONY: image

# The test build differs in two things: certificates may live for seconds (limits_wardentest.go),
# and tests can skew its clock (test/bed/clock).
TEST_BIN   ?= bin/test
TEST_VERSION ?= test
TEST_CLOCK := WARDEN_TEST_CLOCK
bin/test/warden: FORCE
	@mkdir -p $(TEST_BIN)/.helper
	$(call HELPER,wardentest,$(TEST_BIN)/.helper)
	CGO_ENABLED=0 $(GO) run ./test/bed/clock $(TEST_BIN)/.helper/overlay.json
	CGO_ENABLED=0 $(GO) build -overlay $(TEST_BIN)/.helper/overlay.json -tags wardentest -ldflags '-s -w -X main.version=$(TEST_VERSION)' -o $(TEST_BIN)/ ./cmd/...
	@grep -q $(TEST_CLOCK) $(TEST_BIN)/warden && grep -q $(TEST_CLOCK) $(TEST_BIN)/wardenctl || { echo 'bin/test/warden: its clock cannot be skewed'; exit 1; }
.PHONY: FORCE
FORCE:

# This target builds the programs for TestCore, with the limits and timers of a release. Only the
# daemon is built with the race detector.
RACE_BIN ?= bin/race
bin/race/warden: FORCE
	@mkdir -p $(RACE_BIN)/.helper
	$(call HELPER,,$(RACE_BIN)/.helper)
	CGO_ENABLED=1 $(GO) build -race -overlay $(RACE_BIN)/.helper/overlay.json -ldflags '-s -w -X main.version=race' -o $(RACE_BIN)/ ./cmd/warden
	CGO_ENABLED=0 $(GO) build -ldflags '-s -w -X main.version=race' -o $(RACE_BIN)/ ./cmd/wardenctl

# The test build of a released commit, and its package, for the tests of upgrades.
bin/released/%/warden:
	@+test/upgrade/build.sh $* warden
bin/released/%/warden.deb: bin/released/%/warden
	@+test/upgrade/build.sh $* warden.deb
.PRECIOUS: bin/released/%/warden

# test/needs.txt lists the programs of each tier and of the demo.
needs-%: FORCE
	@test/install.sh $*

needs-test: needs-base ;

setup: firewalls needrestart ## installs the programs of all tiers
	@test/install.sh engine programs stories kernels

# This target installs only what `make test-turn` needs. In the list of tests, the third word of a
# line is the package, and the fifth is the turn.
setup-turn: bin/tools/testreport firewalls needrestart
	@bin/tools/testreport -n -tiers $(ALL_TIERS) -turn $(TURN) >bin/turn.txt
	@WARDEN_TURNS=$$(cut -d' ' -f5 bin/turn.txt | sort -u) test/install.sh engine programs stories kernels
	@$(MAKE) --no-print-directory setup-engine $$(grep -q ' test/vm ' bin/turn.txt && echo setup-vm)
.PHONY: setup-turn

firewalls: needs-base
	@test/e2e/firewalls.sh bin/firewalls
.PHONY: firewalls

needrestart: needs-base
	@test/guest/needrestart.sh bin/needrestart
.PHONY: needrestart

setup-engine: needs-docker ## starts the installed Docker Engine, and unpacks a current one into bin/engine
	@test/testengine/get.sh forky bin/engine
	@docker version >/dev/null 2>&1 || { service docker start && timeout 60 sh -c 'until docker version >/dev/null 2>&1; do sleep 1; done'; } \
		|| echo 'setup: no Docker Engine runs. Tests that need one cannot run'
.PHONY: setup-engine

setup-vm: needs-base ## qemu and Debian's stock kernels, for test/vm
	@test/vm/kernel.sh linux-image-amd64 bin/kernels/linux-image-amd64
	@test/vm/kernel.sh linux-image-6.12-amd64 bin/kernels/linux-image-6.12-amd64
.PHONY: setup-vm

demo: needs-demo build ## the main job, in about a minute
	@./demo/demo.sh

# `make containers`: three managers and two workers as containers on this machine's Docker Engine,
# until Ctrl-C. The folder bin/containers is the root of their image.
containers: build ## a cluster of five containers, until Ctrl-C
	@mkdir -p bin/containers/bin && cp bin/warden bin/wardenctl bin/containers/bin/
	@CGO_ENABLED=0 $(GO) build -o bin/containers/bin/host ./test/bed/containers
	@CGO_ENABLED=0 $(GO) build -o bin/containers/bin/app ./test/bed/testdata/app
	@CGO_ENABLED=0 $(GO) build -o bin/containers/bin/echo ./test/bed/echo
	@test/bed/containers/containers.sh bin/containers
.PHONY: containers

# Every run of a commit meets the same cases in the same order. `make test SEED=2` meets others,
# and `make laws`, `make soak` and `make life` draw new ones each time.
SEED ?= 1
SEEDS = RAPID_SEED=$${RAPID_SEED:-$(SEED)} WARDEN_BED_SEED=$${WARDEN_BED_SEED:-$(SEED)}

# A kernel with autogroups shares the processors among sessions (setsid). Each daemon and task has
# its own session, so each test program needs one too, or all of them together would get the share
# of one task. setpriv and timeout pass a Ctrl-C on.
OWN_SESSION := setsid --fork --wait setpriv --pdeathsig INT timeout 0
# Each test program uses two threads (-cpu). Each program that a test starts uses one thread
# (GOMAXPROCS). Dozens of those programs run at once, and with more threads the idle ones would
# waste processor time searching for work. Tests build without cgo by default, to reuse `make
# build`. They run without the GOGC and GOMEMLIMIT that .ci/run sets for the compiler.
# WARDEN_OWN_SESSION lets a test program change the share of its session
# (test/testcluster/share.go).
GOTEST = -exec "$(OWN_SESSION) env -u GOGC -u GOMEMLIMIT GOMAXPROCS=1 CGO_ENABLED=0 WARDEN_OWN_SESSION=1" \
	$(GO) test -json -vet=off -count=1 -shuffle=$(SEED) -timeout 60m -cpu 2 -parallel 4
# Without these options, a program that is built with -race sleeps for a second before it exits, and
# maps new memory for each large allocation.
RACE_OPTIONS := atexit_sleep_ms=0,clear_shadow_mmap_threshold=1073741824
REPORT = $(SEEDS) GORACE=$(RACE_OPTIONS) WARDEN_TEST_BIN=$(CURDIR)/bin/test bin/tools/testreport
CHECK  = -check '$(MAKE) --no-print-directory check'

# test/tiers.txt says which tests each tier and each turn has, and how they run.
ALL_TIERS := base,engine,programs,stories,kernels
TURN ?= commit
# CI sets PASSED to a file. `make test` lists the tests that passed there, and `make test-turn` does
# not repeat them.
PASSED :=

# `make test` compiles nothing that `make build` has compiled.
test: build bin/tools/testreport ## the quick tests, in about five minutes; installs nothing, and needs no root
	@$(SEEDS) WARDEN_TEST_BIN= WARDEN_TEST_RELEASE=$(CURDIR)/bin bin/tools/testreport -tiers quick -passed '$(PASSED)' $(GOTEST)
	@echo '`make test-all` runs all tests, the race detector and `make check`.'

TESTING := needs-base bin/tools/testreport bin/test/warden
test-base: $(TESTING) ## all unit tests, the race detector, and a core of the stories
	@$(REPORT) -tiers base $(GOTEST)
test-engine: $(TESTING) needs-engine setup-engine ## the Docker executor, and Docker's clients
	@$(REPORT) -tiers engine $(GOTEST)
test-programs: $(TESTING) needs-programs setup-engine ## databases, proxies, discovery, HSM and TPM
	@$(REPORT) -tiers programs $(GOTEST)
test-stories: $(TESTING) needs-stories firewalls ## clusters under faults, attacks and upgrades; the dashboard
	@$(REPORT) -tiers stories $(GOTEST)
test-kernels: $(TESTING) needs-kernels setup-vm needrestart ## guests with other kernels and with systemd
	@$(REPORT) -tiers kernels $(GOTEST)
test-all: $(TESTING) setup setup-engine setup-vm ## check and all tiers with all turns, side by side
	@$(REPORT) -tiers $(ALL_TIERS) $(CHECK) $(GOTEST)
test-turn: $(TESTING) setup-turn ## the same with one turn, as in CI; TURN is 1, 2, 3, all or commit
	@$(REPORT) -tiers $(ALL_TIERS) -turn $(TURN) -passed '$(PASSED)' $(CHECK) $(GOTEST)
test-rest: test-all ## what `make test` leaves out; the same as test-all
.PHONY: test-base test-engine test-programs test-stories test-kernels test-rest test-all test-turn

budgets: bin/durations/quick.cpu.txt bin/durations/$(ALL_TIERS).cpu.txt ## rewrites test/budgets.txt from the last run of CI
	{ grep '^#' test/budgets.txt; grep -hv -e ' all test programs' -e ' the rest of the machine' $^ | LC_ALL=C sort -bk2; } >bin/budgets.txt
	mv bin/budgets.txt test/budgets.txt
.PHONY: budgets

# These packages run real tasks, devices or daemons in most of their tests.
HEAVY := test/% executor/docker executor/process network/tunnel network/plane network/rules
# These tests take long, or need the programs built, or more property cases than -short draws.
NOT_QUICK := ^Test(Script|FullSize|Tour|FirstScreen|DocumentedCommandsExist|CommandsInMessagesExist|LawsAreReached)$$
quick: ## the unit tests, without the race detector; Go skips the packages that have not changed
	@$(SEEDS) $(GO) test -short -vet=off -p 6 -skip '$(NOT_QUICK)' $(filter-out $(HEAVY:%=warden/%),$(shell $(GO) list ./...))
.PHONY: quick

# `make flake RUN=TestUnlock PKGS=./daemon` repeats a test until it fails or has passed 20 times.
# The machine should have other work meanwhile.
RUN   ?= .
TIMES ?= 20
flake: export FLAKE_RUN = $(value RUN)
flake: $(TESTING) setup setup-engine setup-vm ## the tests RUN of the packages PKGS, TIMES times
	@$(REPORT) $(GOTEST) -race -failfast -count=$(TIMES) -timeout 2h -run "$$FLAKE_RUN" $(PKGS)
.PHONY: flake

# Without cgo, these targets reuse the packages that `make build` has compiled.
check compat generate quick: export CGO_ENABLED = 0

check: check-clients compat bin/tools/comments bin/commands.md ## formatting, vet, lint, generated code, and compat
	GO=$(GO) tools/check.sh

format: bin/tools/comments ## gofmt, and comments wrapped at 100 columns
	gofmt -w $$(git ls-files '*.go')
	bin/tools/comments -w
.PHONY: format

# The releases, from the oldest to the newest. docs/contributing/releasing.md says how to add one.
RELEASES := d63bde1 be0a581 28744471 caa155bd fbd58ea8 0cce9e82
LAST_RELEASE := $(lastword $(RELEASES))
compat: bin/tools/compat tools/compat/released/$(LAST_RELEASE).txt ## compares commands, flags, columns and routes with the last release
	bin/tools/compat $(LAST_RELEASE)
.PHONY: compat

# The tiers run daemons of the last release only. `make upgrades` adds the earlier ones.
# Tests run a release only briefly, so these targets compile its own packages without optimisation.
# Benchmarks refuse such a build. Its libraries keep their flags, and come from the build cache.
releases last-release: GOFLAGS += '-gcflags=warden/...=-N -l -dwarf=false'
releases: $(RELEASES:%=bin/released/%/warden) ## the test builds of all releases, so that no test waits for one
last-release: bin/released/$(LAST_RELEASE)/warden
upgrades: $(TESTING) setup setup-engine releases ## the rolling upgrades from all releases
	@WARDEN_UPGRADE_ALL=1 $(REPORT) $(GOTEST) ./test/upgrade -run .
.PHONY: releases last-release upgrades

bin/tools/comments bin/tools/compat bin/tools/testreport bin/tools/typecheck: FORCE
	cd tools && $(GO) build -o ../bin/tools/ ./$(@F)

# The commands and flags of a release. A release never changes, so they are recorded only if the
# file is missing.
tools/compat/released/%.txt: | bin/tools/compat
	bin/tools/compat -record $* >bin/compat-$*.txt && mv bin/compat-$*.txt $@

generate: ## the Go code of api/*.proto, and the references of calls and commands
	cd tools && $(GO) run ./genproto ../api
	$(GO) run ./control/internal/gencalls .
	$(GO) test ./internal/clients/finding -run TestPage -update
	$(MAKE) bin/commands.md && cp bin/commands.md docs/reference/

# The help shows defaults that come from the environment, so the programs run without one.
bin/commands.md: FORCE
	CGO_ENABLED=0 $(GO) build -ldflags '-s -w' -o bin/.commands/ ./cmd/...
	@printf '# Commands\n\n%s\n' 'The help of [wardenctl](#wardenctl) and [warden](#warden). `make generate` writes this page.' >$@
	env -i bin/.commands/wardenctl man --markdown >>$@
	env -i bin/.commands/warden man --markdown >>$@

# The output has one line per benchmark and run, for benchstat:
# `make bench BENCH=Join COUNT=10 >old.txt`.
BENCH     ?= .
COUNT     ?= 1
BENCHTIME ?= 1s
bench: ## every benchmark
	@$(GO) test -run '^$$' -bench '$(BENCH)' -benchtime $(BENCHTIME) -count $(COUNT) -timeout 2h $(PKGS) | grep -v -e 'no test files' -e '^PASS' -e '^ok '

# `make figures` measures the figures of the manual, and saves the results in bin/figures.
# `make figures ONLY='^(join|scale)$'` selects entries by name.
figures: export FIGURES_ONLY = $(value ONLY)
figures: setup setup-engine setup-vm needs-figures bin/test/warden ## measures the figures of the manual
	@GO=$(GO) WARDEN_TEST_BIN=$(CURDIR)/bin/test test/bench/figures.sh test/bench/figures.txt bin/figures "$$FIGURES_ONLY"
.PHONY: figures

PEERS ?=
# `make peers` runs the same workloads on Warden and SwarmKit in turn. It prints a table, saves it
# as bin/peers.md, and draws the chart bin/peers.svg. `make peers PEERS=-quick` is shorter.
peers: bin/peers ## the same workloads on Warden and SwarmKit
	@cd test/bench/peers && ../../../bin/peers -svg ../../../bin/peers.svg -md ../../../bin/peers.md $(PEERS)
.PHONY: peers

# `make scale` takes a cluster of NODES nodes through the steps of test/bench/peers/scale.go, and
# saves the table as bin/scale.md.
NODES ?= 9000
scale: bin/peers ## a cluster of NODES nodes
	@cd test/bench/peers && ../../../bin/peers -scale $(NODES) -runs 1 -timeout 15m -md ../../../bin/scale.md $(PEERS)
.PHONY: scale

bin/peers: FORCE
	@cd test/bench/peers && $(GO) build -o ../../../bin/peers .

# `make peers-network` measures the networks of Warden and Docker Swarm under Debian's stock kernel,
# and saves the output as bin/peers-network.txt. The processor model CPU decides which code the
# ciphers use. The default has AVX2. It lacks ERMS, with which copies are slow on the guest's clock.
# The guest has no udev, so the recipe loads the driver for AES-NI.
TURNS ?= 5
CPU   ?= Haswell,-erms
peers-network: setup setup-vm bin/test/warden ## the network beside Swarm's, in qemu
	CGO_ENABLED=0 $(GO) build -o bin/network/ ./test/bed/echo ./test/bench/network/load
	CGO_ENABLED=0 $(GO) test -c -o bin/network/ ./test/bench/network
	@WARDEN_VM_CPU=$(CPU) test/vm/vm.sh bin/kernels/linux-image-amd64 env WARDEN_TEST_BIN=$(CURDIR)/bin/test \
		WARDEN_TEST_ECHO=$(CURDIR)/bin/network/echo WARDEN_TEST_LOAD=$(CURDIR)/bin/network/load \
		sh -ec 'uname -r; dockerd --version; modprobe aesni_intel; echo 1 >/proc/sys/net/ipv4/ip_forward; \
		bin/network/network.test -test.v -test.run "^$$" -test.bench BesideSwarm -test.benchtime $(TURNS)x' | tee bin/peers-network.txt
	@grep -qx PASS bin/peers-network.txt && ! grep -qE -e '--- (SKIP|FAIL)' bin/peers-network.txt
.PHONY: peers-network

peers-check: ## vet and the short tests of test/bench/peers, which is a module of its own
	cd test/bench/peers && $(GO) vet ./... && $(GO) test -vet=off -short ./...
.PHONY: peers-check

# `make traefik` builds Traefik's Swarm provider into a small proxy, and runs it as a task. The
# first build takes minutes. Kubernetes' client is linked in but never runs, so it is not optimised.
traefik: setup setup-engine bin/test/warden ## Traefik's Swarm provider as a task
	cd test/dockerclients/traefik && CGO_ENABLED=0 $(GO) build -gcflags 'k8s.io/...=-N -l' -ldflags '-s -w' -o $(CURDIR)/bin/traefik/ .
	@WARDEN_TEST_TRAEFIK=$(CURDIR)/bin/traefik/traefik WARDEN_TEST_BIN=$(CURDIR)/bin/test $(GO) test ./test/dockerclients -run TestTraefik -count=1 -v
.PHONY: traefik

# `make compose` builds the current Compose, and runs the Compose story with it.
# The other test targets use Debian's Compose.
compose: setup setup-engine bin/test/warden ## the current Compose, beside a real engine
	cd test/dockerclients/compose && CGO_ENABLED=0 $(GO) build -o $(CURDIR)/bin/compose github.com/docker/compose/v5/cmd
	@WARDEN_TEST_COMPOSE=$(CURDIR)/bin/compose WARDEN_TEST_BIN=$(CURDIR)/bin/test $(GO) test ./test/dockerclients -run TestClients/compose -count=1 -v
.PHONY: compose

# `make picture` takes the README's picture of the dashboard from a real cluster.
# `make picture SHOTS=FOLDER` also saves each view there: light, dark and on a phone.
picture: setup bin/test/warden ## the README's picture of the dashboard
	@WARDEN_TEST_PICTURE=$(CURDIR)/docs/operate/dashboard.png WARDEN_TEST_SHOTS=$(abspath $(SHOTS)) WARDEN_TEST_BIN=$(CURDIR)/bin/test $(GO) test ./test/dashboard -run TestPicture -count=1 -v
.PHONY: picture

# `make guest` runs the process executor's tests on a kernel with cgroup v2, with and without
# systemd. RUN selects tests; the default is all.
guest: setup bin/test/warden ## the process executor on cgroup v2, with and without systemd
	@WARDEN_GUEST_RUN='$(RUN)' WARDEN_TEST_BIN=$(CURDIR)/bin/test $(GO) test ./test/guest -run TestAll -count=1 -v -timeout 4h
.PHONY: guest

# `make vm`: the README's example and a long story of three nodes, on Debian's kernels 6.1 and
# 6.12, with each rp_filter. `make vm RUN=6.12.*=2` chooses one guest.
vm: needs-kernels setup-vm bin/test/warden ## a long story on Debian's kernels 6.1 and 6.12
	@WARDEN_VM_LONG=1 WARDEN_TEST_BIN=$(CURDIR)/bin/test $(GO) test ./test/vm -run 'TestLong/$(RUN)' -count=1 -v -timeout 4h
.PHONY: vm

# `make hosts` also builds the release a second time, and compares the bytes.
# `make hosts RUN=Hosts/SELinux` runs one guest: SELinux, AppArmor or arm64.
hosts: needs-hosts setup-vm release ## the packages under enforcing SELinux, under AppArmor, and on arm64
	@WARDEN_TEST_PACKAGES=$(CURDIR)/bin/release CGO_ENABLED=0 $(GO) test ./test/hosts -run '$(RUN)' -count=1 -v -timeout 4h
.PHONY: hosts

# `make fuzz FUZZ=Token` selects targets by name.
FUZZTIME ?= 30s
FUZZ     ?= .
fuzz: ## every fuzz target for FUZZTIME
	@GO=$(GO) fuzz/run.sh '$(FUZZ)' $(FUZZTIME)

# Other targets try 100 fixed cases. A failure prints its seed. `RAPID_SEED=N make laws` repeats it.
CHECKS    ?= 2000
LAW_FILES  = $(shell git grep -l 'rapid\.Check' '*_test.go')
LAWS       = $(shell awk -F '[ ()]' '/^func /{name=$$2} /rapid\.Check/{print name}' $(LAW_FILES) | paste -sd '|')
laws: setup ## every property test with CHECKS new cases
	@RAPID_CHECKS=$(CHECKS) RAPID_NOFAILFILE=true $(GO) test -count=1 -shuffle=on -timeout 2h -run '^($(LAWS))$$' $(addprefix ./,$(sort $(dir $(LAW_FILES))))
.PHONY: laws

# `make soak` checks the answers to its calls against a model.
SOAK ?= 30m
soak: bin/test/warden ## random calls on clusters under faults, one run after the other, for SOAK
	@WARDEN_SOAK=$(SOAK) WARDEN_BED_SEED=$${WARDEN_BED_SEED:-random} WARDEN_TEST_BIN=$(CURDIR)/bin/test $(GO) test ./test/history -race -count=1 -run TestSoak -v -timeout 0

# `make life` tells one year of a cluster after the other, each with a new seed, until LIFE is over.
# `make life EVENTS='full disk + wrong clock for 8s, remove a host for 0s'` names the episodes
# instead.
LIFE ?= 1h
life: export WARDEN_LIFE_EVENTS = $(EVENTS)
life: setup bin/test/warden ## a cluster with all features meets drawn events, for LIFE
	@WARDEN_LIFE=$(LIFE) WARDEN_BED_SEED=$${WARDEN_BED_SEED:-random} WARDEN_TEST_BIN=$(CURDIR)/bin/test $(GO) test ./test/life -count=1 -run TestLife -v -timeout 0 \
		-cpu 2 -exec "$(OWN_SESSION) env GOMAXPROCS=1"
.PHONY: life

# `make powerloss` tests a kill after every call that changes a file, and every possible power loss.
# `make test-stories` tries only a sample.
powerloss: ## every possible kill and power loss
	@WARDEN_POWERLOSS_ALL=1 $(GO) test ./test/powerloss -run . -race -count=1 -v -timeout 2h
.PHONY: powerloss

KEEP ?= 40
corpus: ## stores KEEP inputs of each target that `make fuzz` found in fuzz/testdata
	@GO=$(GO) fuzz/corpus.sh $(KEEP)
.PHONY: corpus

clean: ## removes bin/
	rm -rf bin

help: ## this list
	@awk -F ':.* ## ' '/^[a-z-]+:.* ## / { printf "%-14s %s\n", $$1, $$2 }' Makefile
.PHONY: help
