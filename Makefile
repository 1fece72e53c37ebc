# holdfast: every command that a developer or CI needs. `make help` lists them.

GO          ?= go
BIN         := bin/holdfast
# Tests that make test leaves out. Lint covers them.
TAGS        := chaos,interop,gvisor,bench,vm
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
GOVULNCHECK := golang.org/x/vuln/cmd/govulncheck@v1.11.0
PREFIX      ?= /usr/local
PLATFORMS   := linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64
VERSION     := $(shell .ci/version)
STAMP       := -X main.releaseVersion=$(VERSION) -X holdfast/node.releaseVersion=$(VERSION)
TESTFLAGS   ?=
# FULL=1 adds what only a release must pass; see CONTRIBUTING.md.
export FULL ?=
# Packages side by side. Cluster tests mostly wait, so four fit on two cores.
PARALLEL    ?= 4
# For the same reason, a package runs one more of them than there are cores.
WAITING     := -parallel $$(($$(getconf _NPROCESSORS_ONLN) + 1))
# Left alone, every program with the race detector sleeps for a second before it
# ends: each test binary, each node and each command that the tests run.
# It also remaps the shadow memory of each large buffer, which costs more in page
# faults than clearing it does.
GORACE      ?= atexit_sleep_ms=0 clear_shadow_mmap_threshold=67108864
TOOLEXEC    ?= "$(CURDIR)/.ci/toolexec"
# An emulated processor takes ten times as long: by default, what cgroups are for.
V2FLAGS     ?= -test.v $$($(PLAN) v2 | sed -n 's/^-/-test./p')
# Debian 12's Linux 6.1 cannot reset a peak of memory, and its 6.12 counts refused forks in another cgroup.
V2KERNELS   ?= linux-image-amd64 linux-image-6.12-amd64

.DEFAULT_GOAL := help

.PHONY: help
help: ## Show this list
	@awk 'BEGIN {FS = ":.*## "} /^[a-z0-9-]+:.*## / {printf "  %-15s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: build
build: ## Build bin/holdfast, and on Linux bin/holdfast-client
	@mkdir -p bin
	GO='$(GO)' .ci/build $(BIN) '$(STAMP)' -toolexec='$(TOOLEXEC)'

# sudo usually drops Go from the PATH; install then takes what make build left.
.PHONY: install
install: $(if $(shell command -v $(GO) 2>/dev/null),build) ## Install the binary, unit, completions, man pages and docs under PREFIX
	@DESTDIR='$(DESTDIR)' PREFIX='$(PREFIX)' .ci/install $(BIN)
	@echo 'Installed $(DESTDIR)$(PREFIX)/bin/holdfast. To start a node, see docs/start/install.md.'

.PHONY: dist
dist: build ## Build .deb packages, archives, the Python wheel and checksums in dist/
	@.ci/deps dist $(PLATFORMS)
	@VERSION='$(VERSION)' STAMP='$(STAMP)' .ci/dist $(PLATFORMS)

.PHONY: demo
demo: build ## Run the main job on a three-node cluster and kill its leader
	@.ci/asroot ./$(BIN) demo

# A part of a suite: make test PACKAGES=./fsm RUN='TestModel|TestChaos'
PACKAGES ?=
RUN      ?=
# Which tests a suite has is declared in Go; see chaos/suite.
PLAN = CGO_ENABLED=0 $(GO) run -trimpath ./.ci/testplan
# In every suite, node processes and the commands of CLI scripts are the shipped binary.
# make chaos repeats those tests with a race build.
SUITE = GO='$(GO)' GORACE='$(GORACE)' TESTED_HOLDFAST=$(CURDIR)/$(BIN) TESTED_HOLDFAST_RACE=$(CURDIR)/$(BIN) \
	.ci/suite $@ -toolexec='$(TOOLEXEC)' -p $(PARALLEL)
# $(call run_suite,NAME,CGO_ENABLED,FLAGS)
run_suite = plan=$$($(PLAN) -run '$(RUN)' $(1) $(PACKAGES)) && CGO_ENABLED=$(2) $(SUITE) $(3) $$plan $(TESTFLAGS)

.PHONY: test
test: deps build ## Install what the tests need, and run all but the cluster tests (a part: PACKAGES=./fsm RUN=TestModel)
	@$(call run_suite,quick,0)

.PHONY: test-cluster
test-cluster: deps build ## Run the tests that start clusters (also the slowest: FULL=1)
	@$(call run_suite,cluster,0,$(WAITING))

# With the race detector, the clusters of four packages would starve each other on two cores.
ifneq ($(FULL),)
test-race: PARALLEL = 2
endif
.PHONY: test-race
test-race: deps build ## Run the packages that have concurrency with the race detector, shuffled
	@$(call run_suite,race,1,-race -shuffle=on)
	@$(if $(FULL)$(RUN)$(PACKAGES),,$(call run_suite,race-nodes,1,-race))

.PHONY: test-upgrade
test-upgrade: deps build ## Run the last release's manual, upgrade its clusters, and open stored data (of all releases: FULL=1)
	@$(call run_suite,upgrade,0,$(WAITING))

.PHONY: check
check: lint test ## Lint, and make test

# The time limit of make flakes, a pattern that selects its packages, and its flags for go test.
FLAKES_SECONDS  ?= 5400
FLAKES_PACKAGES ?= .
FLAKES_FLAGS    ?= -race
packages_of      = $(shell FULL=1 $(PLAN) $(1) | grep -v '^-')
CLUSTER_PACKAGES = $(call packages_of,cluster)
flaky_candidates = $$(printf '%s\n' $(1) | grep -E '$(FLAKES_PACKAGES)')

.PHONY: flakes
flakes: deps build ## Repeat the tests beside a busy core, for FLAKES_SECONDS at most
	@GORACE='$(GORACE)' TESTED_HOLDFAST=$(CURDIR)/$(BIN) TESTED_HOLDFAST_RACE=$(CURDIR)/$(BIN) GO='$(GO)' \
		.ci/flakes $(FLAKES_SECONDS) "$(call flaky_candidates,$(filter-out $(CLUSTER_PACKAGES),$(call packages_of,quick)))" \
		"$(call flaky_candidates,$(CLUSTER_PACKAGES))" -run . $(FLAKES_FLAGS) $(TESTFLAGS)

.PHONY: docs
docs: ## Write the generated pages of docs/reference from the code
	$(GO) test ./node/internal/tests/featuretest ./cmd/holdfast/internal/nodecmd -count=1 -run '^TestReferences$$' -update

.PHONY: manual
manual: build ## Build the manual as a site with search, in bin/manual
	@.ci/deps manual
	@python3 .ci/manual/build.py $(BIN) bin/manual

.PHONY: gvisor
gvisor: ## Build gVisor into bin/gvisor, for --runtime gvisor
	@.ci/gvisor/build bin/gvisor

# gVisor lies beside a copy of the binary: a node that finds it starts more slowly, which other
# suites need not. With FULL, the node has the race detector, and its agent is the shipped binary.
WITH_GVISOR  := $(CURDIR)/bin/with-gvisor
GVISOR_SUITE  = TESTED_GVISOR=$(WITH_GVISOR)/gvisor TEST_RUNNER='.ci/suite $@' .ci/tagged gvisor $(TESTFLAGS)

.PHONY: test-gvisor
test-gvisor: deps build ## Test the gVisor runtime, and that both runtimes behave alike
	@.ci/gvisor/build $(WITH_GVISOR)/gvisor
ifeq ($(FULL),)
	@install $(BIN) $(WITH_GVISOR)
	@CGO_ENABLED=0 TESTED_HOLDFAST=$(WITH_GVISOR)/holdfast $(GVISOR_SUITE)
else
	CGO_ENABLED=1 $(GO) build -race -trimpath -toolexec='$(TOOLEXEC)' -ldflags '-s -w $(STAMP)' -o $(WITH_GVISOR)/holdfast ./cmd/holdfast
	@CGO_ENABLED=1 GORACE='$(GORACE)' TESTED_HOLDFAST_RACE=$(WITH_GVISOR)/holdfast $(GVISOR_SUITE) -race -timeout 60m
endif

.PHONY: bench-gvisor
bench-gvisor: deps build gvisor ## Measure gVisor beside runsc alone and the native runtime
	@.ci/deps bench-gvisor
	@TESTED_HOLDFAST=$(CURDIR)/$(BIN) .ci/gotest -tags gvisor,bench -trimpath -vet=off -count=1 -parallel 1 -timeout 30m -v -run '^TestBenchGVisor' ./chaos/e2e $(TESTFLAGS)

.PHONY: interop
interop: deps build gvisor ## Install third-party programs and run the tests against them
	@.ci/interop $(TESTFLAGS)

.PHONY: interop-ci
interop-ci: deps build ## Run one short case each with E2B's SDK, Snakemake and OpenSSH
	@CGO_ENABLED=0 TEST_FILE=quick_interop_test.go TEST_RUNNER='.ci/suite $@' .ci/interop -timeout 10m $(TESTFLAGS)

.PHONY: test-v2
test-v2: build gvisor ## Run the sandbox's tests on cgroup v2, in virtual machines with Linux 6.1 and 6.12 (all of them: V2FLAGS=)
	CGO_ENABLED=0 $(GO) test -c -trimpath -tags gvisor,vm -o bin/v2/ ./sandbox ./sandbox/cgroup ./sandbox/guest ./sandbox/internal/...
	for kernel in $(V2KERNELS); do VM_KERNEL=$$kernel .ci/vm .ci/v2 $(V2FLAGS) || exit; done

.PHONY: test-arm64
test-arm64: ## Run the self-test, a task, a Slurm job and a workspace in an emulated arm64 machine
	CGO_ENABLED=0 GOARCH=arm64 $(GO) build -trimpath -ldflags '$(STAMP)' -o bin/arm64/holdfast ./cmd/holdfast
	.ci/arm64/vm .ci/arm64/check bin/arm64/holdfast

.PHONY: test-gpu
test-gpu: build ## Run tasks with GPUs in a virtual machine, on a real driver and Mesa
	.ci/gpu/prepare
	VM_GPUS=1 .ci/vm timeout 20m .ci/gpu/check

# A Python that has PyTorch.
PYTHON ?= python3

.PHONY: test-real-gpu
test-real-gpu: build ## Compare tasks with the host on a physical NVIDIA card (needs PyTorch: PYTHON=/path/to/python)
	.ci/asroot "$$(command -v $(PYTHON))" .ci/gpu/real.py $(BIN) $(CHECKS)

# Runs a command in a virtual machine that boots this host's systemd.
UNDER_SYSTEMD = $(if $(wildcard /lib/systemd/systemd),,$(error install systemd first)) VM_STEADY=1 .ci/vm exec '$(CURDIR)/.ci/debian/boot'

.PHONY: test-deb
test-deb: PLATFORMS := linux/amd64
# Each new node hashes its binary for gVisor. In emulation on a busy host, a step can thus print nothing for a quarter of an hour.
test-deb: deps dist ## Run the packaged demo, then an operator's day and a spot machine in a virtual machine with systemd
	.ci/debian/demo
	cloud_init=$$(.ci/debian/cloud-init) && $(UNDER_SYSTEMD) .ci/debian/check "$$cloud_init" $(STEPS)

.PHONY: test-container
test-container: deps ## Build the container image with buildah, and use it with Docker in a virtual machine
	prepared=$$(.ci/docker/prepare) && .ci/docker/build "$$prepared" && $(UNDER_SYSTEMD) .ci/docker/check "$$prepared" $(STEPS)

# Emulated vector instructions are slower than the code that does without them.
.PHONY: test-kubernetes
test-kubernetes: deps build ## Install, break and upgrade the Helm chart on Kubernetes in a virtual machine
	.ci/kubernetes/prepare
	VM_STEADY=1 VM_CPU_MODEL=qemu64 .ci/vm timeout 40m .ci/kubernetes/check $(STEPS)

.PHONY: test-packages
test-packages: deps dist test-install ## Build every package, and run the demo from this architecture's .deb
	.ci/debian/demo

.PHONY: test-install
test-install: ## Install from a fresh clone and run the demo outside it
	@.ci/fromclone

.PHONY: ui
ui: ## Rebuild the dashboard's embedded files (needs Node)
	@.ci/ui build

.PHONY: screenshot
screenshot: deps build ## Take the README's picture of the dashboard again (needs Node and root)
	@SCREENSHOTS='$(CURDIR)/docs' TEST_FILE=dashboard_interop_test.go RUN=TestInteropDashboardScreenshot .ci/interop

.PHONY: lint-ui
lint-ui: ## Lint and type-check the dashboard, and check that its embedded files are current
	@.ci/ui lint

.PHONY: lint-examples
lint-examples: ## Lint and type-check the Python package, and the examples for MCP and E2B
	@.ci/mcp-examples
	@EXAMPLES=e2b .ci/mcp-examples
	@.ci/lint-python

.PHONY: lint-shell
lint-shell: ## Check the shell scripts of the Slurm tests with ShellCheck
	@.ci/lint-shell

.PHONY: lint-workflows
lint-workflows: ## Check the GitHub workflows with actionlint
	@.ci/lint-workflows

.PHONY: lint-chart
lint-chart: ## Lint and render the Helm chart, and check that it refuses bad values
	@.ci/kubernetes/lint

.PHONY: vuln
vuln: ## Look for known vulnerabilities in the Go code that ships (another database: VULNDB=URL)
	CGO_ENABLED=0 $(GO) run $(GOVULNCHECK) $(if $(VULNDB),-db '$(VULNDB)') ./cmd/holdfast

# The result is discarded, so the compiler need not optimize it.
CROSS_BUILD = CGO_ENABLED=0 $(GO) build -trimpath -toolexec='$(TOOLEXEC)' -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' -o /dev/null ./cmd/holdfast

.PHONY: clients
clients: ## Check that the client builds for Windows (and macOS: FULL=1)
	GOOS=windows GOARCH=amd64 $(CROSS_BUILD)
	$(if $(FULL),GOOS=darwin GOARCH=arm64 $(CROSS_BUILD))

.PHONY: deps
deps: ## Install the Debian packages that the tests use, where apt-get and root are there
	@.ci/deps

# With the flags of make build, so that both share one compilation.
.PHONY: lint
lint: export CGO_ENABLED := 0
lint: export GOGC := 400
lint: export GOMEMLIMIT := 4GiB
lint: export GOFLAGS := $(shell $(GO) env GOFLAGS 2>/dev/null) -trimpath
lint: ## gofmt, go vet, staticcheck, import rules, file sizes
	@out=$$(gofmt -l $$(git ls-files '*.go')); if [ -n "$$out" ]; then echo "gofmt would change:"; echo "$$out"; exit 1; fi
	$(GO) vet -tags $(TAGS) ./... ./.ci/testlog ./.ci/testplan
	$(GO) run $(STATICCHECK) -tags $(TAGS) ./... ./.ci/testlog ./.ci/testplan
	$(GO) test -count=1 -run 'TestImportRules|TestImportProblem|TestFileSizes|TestTopLevelFolders' .

.PHONY: bench
bench: build ## Measure the figures of docs/reference/benchmarks.md
	@./.ci/bench

.PHONY: bench-sandbox
bench-sandbox: build ## Measure the sandbox beside bubblewrap, crun and runc
	@./.ci/bench -run '^(isolation|sandbox)$$'

.PHONY: chaos
chaos: deps build gvisor ## Run mutants, the seed search and every chaos scenario (about an hour)
	@.ci/chaos all

.PHONY: chaos-ci
chaos-ci: deps build ## Run one simulation seed and the short scenarios in .ci/scenarios
	@.ci/chaos ci

.PHONY: fuzz
fuzz: ## Run every fuzz target for 20 seconds
	@.ci/fuzz 20s

.PHONY: clean
clean: ## Remove what was built, and the kept test binaries
	rm -rf bin dist "$${XDG_CACHE_HOME:-$$HOME/.cache}/holdfast/tests"
