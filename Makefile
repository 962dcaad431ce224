# Two commands: `make demo` shows the main job, `make test` proves everything. Both set up what they need.

GO      ?= go
VERSION ?= $(shell git describe --always --dirty 2>/dev/null || echo dev)
LDFLAGS := -s -w -X main.version=$(VERSION)
PKGS    := ./...
# Without the path of the source, what was compiled in one folder serves the next one, too.
export GOFLAGS := $(filter-out -trimpath,$(shell $(GO) env GOFLAGS)) -trimpath

.PHONY: build demo test check bench fuzz soak generate setup clean

# The daemon carries the small binary that its tasks run under (executor/process/helper); no source tree holds it: an overlay shows it to go build.
HELPER = CGO_ENABLED=0 $(GO) build $(1) -ldflags '-s -w' -o $(2)/helper ./executor/process/helper \
	&& printf '{"Replace":{"%s":"%s"}}' $(CURDIR)/executor/process/payload/helper $(abspath $(2))/helper >$(2)/overlay.json

build: ## static binaries into bin/
	@mkdir -p bin/.helper
	$(call HELPER,,bin/.helper)
	CGO_ENABLED=0 $(GO) build -overlay bin/.helper/overlay.json -ldflags '$(LDFLAGS)' -o bin/ ./cmd/...
	@! grep -l $(TEST_CLOCK) bin/warden bin/wardenctl bin/.helper/helper || { echo 'build: the release has the clock that only tests may skew'; exit 1; }

# PREFIX is where the files belong, DESTDIR a folder that stands for the root. Programs come from BIN, which `make build` fills.
PREFIX ?= /usr/local
BIN    ?= bin
ZSHDIR ?= $(PREFIX)/share/zsh/site-functions
TO      = $(DESTDIR)$(PREFIX)
# It needs no Go where they are there; in one call with build it waits for the new ones.
install: $(if $(filter build,$(MAKECMDGOALS)),build,$(BIN)/warden) $(filter kms,$(MAKECMDGOALS)) ## programs, systemd unit, manual pages and shell completion, below PREFIX
	@set -e; umask 022; mkdir -p $(TO)/bin $(TO)/lib/systemd/system $(TO)/share/man/man1 $(TO)/share/bash-completion/completions $(TO)/share/fish/vendor_completions.d $(DESTDIR)$(ZSHDIR); \
		install -m 755 $(BIN)/warden $(BIN)/wardenctl $(TO)/bin/; \
		if [ -e $(BIN)/warden-kms ]; then install -m 755 $(BIN)/warden-kms $(TO)/bin/; fi; \
		sed 's|/usr/bin/|$(PREFIX)/bin/|' dist/warden.service >$(TO)/lib/systemd/system/warden.service; \
		for p in warden wardenctl; do \
			$(BIN)/$$p man --dir $(TO)/share/man/man1; \
			$(BIN)/$$p completion bash >$(TO)/share/bash-completion/completions/$$p; \
			$(BIN)/$$p completion fish >$(TO)/share/fish/vendor_completions.d/$$p.fish; \
			$(BIN)/$$p completion zsh >$(DESTDIR)$(ZSHDIR)/_$$p; \
		done
.PHONY: install

bin/warden:
	$(MAKE) build

kms: ## bin/warden-kms, which a manager needs for a key in an HSM. It needs a C compiler
	cd kms && CGO_ENABLED=1 $(GO) build -ldflags '$(LDFLAGS)' -o $(abspath $(BIN))/warden-kms .
.PHONY: kms

package: build ## a Debian package, bin/warden_VERSION_ARCHITECTURE.deb
	@dist/debian/package.sh bin bin
.PHONY: package

IMAGE ?= warden
image: build ## an image of the two programs, for this machine's Docker Engine
	@dist/image.sh bin $(IMAGE)
.PHONY: image

# The test build differs in two things: certificates may live for seconds (limits_wardentest.go), and tests can skew its clock (test/bed/clock).
TEST_BIN   ?= bin/test
TEST_VERSION ?= test
TEST_CLOCK := WARDEN_TEST_CLOCK
bin/test/warden: FORCE
	@mkdir -p $(TEST_BIN)/.helper
	$(call HELPER,-tags wardentest,$(TEST_BIN)/.helper)
	$(GO) run ./test/bed/clock $(TEST_BIN)/.helper/overlay.json
	CGO_ENABLED=0 $(GO) build -overlay $(TEST_BIN)/.helper/overlay.json -tags wardentest -ldflags '-s -w -X main.version=$(TEST_VERSION)' -o $(TEST_BIN)/ ./cmd/...
	@grep -q $(TEST_CLOCK) $(TEST_BIN)/warden && grep -q $(TEST_CLOCK) $(TEST_BIN)/wardenctl || { echo 'bin/test/warden: its clock cannot be skewed'; exit 1; }
.PHONY: FORCE
FORCE:

# The test build of a released commit, for test/upgrade. A release never changes, so it is built once.
bin/released/%/warden:
	@rm -rf bin/released/$* bin/.released-$* && mkdir -p bin/released bin/.released-$* && git archive $* | tar -x -C bin/.released-$*
	@$(MAKE) -C bin/.released-$* TEST_BIN=$(CURDIR)/bin/.released-$*/out TEST_VERSION=$* bin/test/warden \
		&& mv bin/.released-$*/out bin/released/$* && rm -rf bin/.released-$*

# $(1): a program, $(2): the packages that have it
INSTALL = command -v $(1) >/dev/null || { [ "$$(id -u)" = 0 ] && command -v apt-get >/dev/null \
		&& (apt-get update -qq; RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $(2) >/dev/null); } \
		|| echo "setup: $(1) is missing, and installing it needs root and apt-get. Tests that need it are skipped"

setup: ## what the demo and the tests run as services
	@$(call INSTALL,redis-server,redis-server redis-tools)
	@$(call INSTALL,ip,iproute2)
	@$(call INSTALL,nft,nftables)
	@$(call INSTALL,openssl,openssl)
	@$(call INSTALL,certtool,gnutls-bin)
	@$(call INSTALL,curl,curl)
	@$(call INSTALL,/usr/bin/python3,python3)
	@$(call INSTALL,softhsm2-util,softhsm2)
	@$(call INSTALL,gcc,gcc libc6-dev)
	@$(call INSTALL,haproxy,haproxy)
	@$(call INSTALL,nginx,nginx-light)
	@$(call INSTALL,pg_ctlcluster,postgresql)
	@$(call INSTALL,mariadbd,mariadb-server)
	@$(call INSTALL,rabbitmq-server,rabbitmq-server)
	@$(call INSTALL,linux.uml,user-mode-linux)
	@test/e2e/firewalls.sh bin/firewalls

setup-engine: ## the Docker Engine that tests start engines of their own with
	@$(call INSTALL,dockerd,docker.io containerd)
.PHONY: setup-engine

setup-vm: setup ## qemu and Debian's stock kernel, for test/vm
	@test/vm/kernel.sh linux-image-amd64 bin/kernels/linux-image-amd64
.PHONY: setup-vm

demo: setup build ## the main job, in about a minute
	@./demo/demo.sh

# A kernel with autogroups shares the processors among sessions (setsid). Each daemon and task has its own session. Each test program gets one, too:
# otherwise all of them together get the share of one task. setpriv and timeout pass a Ctrl-C on.
OWN_SESSION := setsid --fork --wait setpriv --pdeathsig INT timeout 0
# $(1): the arguments of go test. Its tests, with all that they leave behind, get a folder for temporary files of their own.
RUNTESTS = cd tools && $(GO) build -o ../bin/tools/ ./testreport && cd .. && WARDEN_TEST_BIN=$(CURDIR)/bin/test bin/tools/testreport $(GO) test -vet=off -race -shuffle=on -json -exec '$(OWN_SESSION)' $(1)

# Its folder is the root of their image.
containers: build ## three managers and two workers as containers on this machine's Docker Engine, until Ctrl-C
	@mkdir -p bin/containers/bin && cp bin/warden bin/wardenctl bin/containers/bin/
	@CGO_ENABLED=0 $(GO) build -o bin/containers/bin/host ./test/bed/containers
	@CGO_ENABLED=0 $(GO) build -o bin/containers/bin/app ./test/bed/testdata/app
	@CGO_ENABLED=0 $(GO) build -o bin/containers/bin/echo ./test/bed/echo
	@test/bed/containers/containers.sh bin/containers
.PHONY: containers

# Property tests draw the same cases in each run. `make laws` draws new ones.
test: export RAPID_SEED ?= 1
test: setup setup-engine setup-vm check bin/test/warden ## everything
	@$(call RUNTESTS,-count=1 -p 4 -parallel 4 -timeout 60m $(PKGS))

# One test until it fails or has passed 20 times: `make flake RUN=TestUnlock PKGS=./daemon`. The machine should have other work meanwhile.
RUN   ?= .
TIMES ?= 20
flake: setup setup-engine setup-vm bin/test/warden ## the same tests TIMES times
	@$(call RUNTESTS,-failfast -count=$(TIMES) -timeout 2h -run '$(RUN)' $(PKGS))

check: peers-check ## formatting, vet, lint, generated code fresh
	@test -z "$$(gofmt -l $$(git ls-files '*.go'))" || { gofmt -l $$(git ls-files '*.go'); echo 'check: run gofmt'; exit 1; }
	$(GO) vet $(PKGS)
	$(GO) vet -tags wardentest . ./daemon ./manager
	cd tools && $(GO) vet ./... && $(GO) test -vet=off -race ./...
	cd tools && $(GO) build -o ../bin/tools/ honnef.co/go/tools/cmd/staticcheck && cd .. && bin/tools/staticcheck $(PKGS)
	cd kms && $(GO) vet ./... && ../bin/tools/staticcheck ./... && $(GO) test -vet=off -count=1 ./...
	@rm -rf bin/_fresh && mkdir -p bin/_fresh && cp api/*.proto bin/_fresh/ && (cd tools && $(GO) run ./genproto ../bin/_fresh) \
		&& for f in bin/_fresh/*.go; do cmp -s $$f api/$$(basename $$f) || { echo "check: api/$$(basename $$f) is not what its definition generates: run make generate"; exit 1; }; done

generate: ## the Go code of api/*.proto
	cd tools && $(GO) run ./genproto ../api

# One line a benchmark and run, for benchstat: `make bench BENCH=Join COUNT=10 >old.txt`. docs/benchmarks.md says what each one measures.
BENCH     ?= .
COUNT     ?= 1
BENCHTIME ?= 1s
bench: ## every benchmark
	@$(GO) test -run '^$$' -bench '$(BENCH)' -benchtime $(BENCHTIME) -count $(COUNT) -timeout 2h $(PKGS) | grep -v -e 'no test files' -e '^PASS' -e '^ok '

PEERS ?=
peers: ## Warden and SwarmKit at the same work, in turns: a table, also as bin/peers.md, and a chart, bin/peers.svg. `make peers PEERS=-quick`
	@mkdir -p bin && cd test/bench/peers && $(GO) build -o ../../../bin/peers . && ../../../bin/peers -svg ../../../bin/peers.svg -md ../../../bin/peers.md $(PEERS)
.PHONY: peers

peers-check: ## vet, and the tests that run no cluster, of test/bench/peers, which is a module of its own
	cd test/bench/peers && $(GO) vet ./... && $(GO) test -vet=off -short ./...
.PHONY: peers-check

guest: setup bin/test/warden ## the tests RUN of the process executor, else all, on a kernel with cgroup v2, with systemd and without
	@WARDEN_GUEST_RUN='$(RUN)' WARDEN_TEST_BIN=$(CURDIR)/bin/test $(GO) test ./test/guest -run TestAll -count=1 -v -timeout 4h
.PHONY: guest

vm: setup-vm bin/test/warden ## the README's first screen and a long story of three nodes, on Debian's kernels 6.1 and 6.12, with each rp_filter
	@test/vm/kernel.sh linux-image-6.12-amd64 bin/kernels/linux-image-6.12-amd64
	@WARDEN_VM_LONG=1 WARDEN_TEST_BIN=$(CURDIR)/bin/test $(GO) test ./test/vm -run 'TestLong/$(RUN)' -count=1 -v -timeout 4h
.PHONY: vm

# Each target begins with its seeds, with what test/fuzz/testdata has for it, and with what earlier runs found (in Go's build cache).
FUZZTIME ?= 30s
FUZZ     ?= .
fuzz: ## every fuzz target for FUZZTIME
	@set -e; targets=$$($(GO) test ./test/fuzz -list '^Fuzz'); for t in $$(echo "$$targets" | grep '^Fuzz' | grep -e '$(FUZZ)'); do \
		echo "== $$t"; $(GO) test ./test/fuzz -run '^$$' -fuzz "^$$t\$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 20x; done

# A failure prints its seed. `RAPID_SEED=N make laws` repeats it.
CHECKS    ?= 2000
LAW_FILES  = $(shell git grep -l 'rapid\.Check' '*_test.go')
LAWS       = $(shell awk -F '[ ()]' '/^func /{name=$$2} /rapid\.Check/{print name}' $(LAW_FILES) | paste -sd '|')
laws: setup ## every property test with CHECKS new cases
	@RAPID_CHECKS=$(CHECKS) RAPID_NOFAILFILE=true $(GO) test -count=1 -timeout 2h -run '^($(LAWS))$$' $(addprefix ./,$(sort $(dir $(LAW_FILES))))
.PHONY: laws

SOAK ?= 30m
soak: bin/test/warden ## random calls on clusters under faults, one run after the other, for SOAK
	@WARDEN_SOAK=$(SOAK) WARDEN_TEST_BIN=$(CURDIR)/bin/test $(GO) test ./test/history -race -count=1 -run TestSoak -v -timeout 0

powerloss: ## a kill after every call that changes a file, and all losses of power, where `make test` draws some
	@WARDEN_POWERLOSS_ALL=1 $(GO) test ./test/powerloss -race -count=1 -v -timeout 2h
.PHONY: powerloss

# Of what fuzzing has found on this machine so far, KEEP inputs a target, small ones to large ones, become seeds that every test run tries.
KEEP ?= 40
corpus: ## stores inputs that `make fuzz` found in test/fuzz/testdata
	@set -e; for dir in $$($(GO) env GOCACHE)/fuzz/warden/test/fuzz/*/; do to=test/fuzz/testdata/fuzz/$$(basename $$dir); rm -rf $$to; mkdir -p $$to; \
		find $$dir -type f -size -8k -printf '%s %p\n' | sort -n | cut -d' ' -f2 >$$to/.all; n=$$(wc -l <$$to/.all); \
		awk -v n=$$n -v keep=$(KEEP) 'NR == 1 || int(NR*keep/n) > int((NR-1)*keep/n)' $$to/.all | xargs -r cp -t $$to; rm $$to/.all; done; du -sh test/fuzz/testdata
.PHONY: corpus

clean:
	rm -rf bin
