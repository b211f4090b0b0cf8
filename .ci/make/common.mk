# The settings that several targets share.

CACHE    := .ci/cache
NODE     := examples/node
ROOMS    := examples/rooms
SHOP     := examples/shop
SERVICES := test/agent/services
STATE    := test/database/state
GRAPHILE := test/peers/graphile
RELEASED := test/compat/testdata/libraries
# A fault test that fails leaves its run directory here.
FAILED   := .ci/failed
# Shell programs run in the repository's root.
SCRIPTS  := .ci/scripts
INSTALL  := $(SCRIPTS)/install

export GO
export PATH := $(PATH):$(CURDIR)/$(CACHE)/conda/bin
# By default the race detector sleeps for a second at exit, and the tests start a thousand processes.
export GORACE := atexit_sleep_ms=10

# Compiling and linking are most of a first run, and are faster with fewer garbage collections.
TOOLS := -toolexec 'env GOGC=400'

# Many tests wait for real time to pass, so run more of them concurrently than there are processors, the longest first.
# make lint runs go vet.
JOBS    := $(shell expr $$(getconf _NPROCESSORS_ONLN) + 2)
ATONCE  := -p $(JOBS) -parallel $(JOBS) -vet=off $(TOOLS)
LONGEST := $(addprefix github.com/berth/berth/,cmd/berth lookupclient/internal/integration raftnode cmd/internal/agent \
	jepsen-lite/internal/sim raftnode/internal/api jepsen-lite/internal/runner raftnode/internal/consensus/storage fsm snapshot raftnode/lease \
	lookupclient/internal/integration/service lookupclient/lookuptest)
ALL = $(LONGEST) $(filter-out $(LONGEST),$(shell $(GO) list ./...))

# Randomized tests take their seed from the commit, so one commit always runs the same cases. See internal/testing/testseed.
# A new seed would make `make test` rerun every such test after each commit, so without SLOW it keeps one.
STEADY_SEED := $(or $(TEST_SEED),1)
ifndef TEST_SEED
TEST_SEED := $(shell printf %d 0x$$(git rev-parse HEAD 2>/dev/null | cut -c1-12 | grep . || echo 1))
endif
export TEST_SEED

# $(call tests,FILES,CONDITION) is a pattern for the tests in FILES that meet a condition of awk.
tests = ^($(shell sed -n 's/^func \(Test[A-Za-z0-9_]*\).*testing\.T.*/\1/p' $(1) | awk '$(2)' | paste -s -d '|' -))$$

# PARTS=n makes a target run only one in n of its tests, and the commit chooses which. IN_PART is that choice
# as a condition of awk, for a list with one item in each line.
PARTS  ?= 1
IN_PART = (NR + $(TEST_SEED)) % $(PARTS) == 0

# $(call packages-with,REGEXP,FILES) lists the packages in which one of the files matches.
packages-with = $(patsubst %/,github.com/berth/berth/%,$(dir $(shell git grep --untracked -lE '$(1)' -- '$(2)')))

NEED_ROOT = test "$$(uname -s) $$(id -u)" = "Linux 0" || { echo "make $@ must run as root on Linux: it creates namespaces and mounts"; exit 1; }
