# The runs with the race detector.

.PHONY: race race-full race-build

# The race run skips test/architecture and the pure core, which starts no goroutines (that suite checks that).
ALONE := $(addprefix github.com/berth/berth/,test/architecture fsm placement raftnode/lease snapshot)
RACED  = $(filter-out $(ALONE),$(ALL))

# The short run also skips each package in which neither the code nor a test starts a goroutine, a timer's
# function or a server. Tests in other packages still run its code under the detector.
STARTS     := ^\s*go [a-zA-Z]|\.Go\(|AfterFunc\(|NewServer\(|(node|lookup)test\.
CONCURRENT  = $(call packages-with,$(STARTS),*.go)

# With PARTS=n, it runs one in n of the packages, because compiling their tests costs more than running them.
# The tests of the client, the server and the agent are always among them, and cover most of the others' code.
# Another digit of the seed chooses the packages. With IN_PART, a package would always run the same few tests.
CENTRAL := $(addprefix github.com/berth/berth/,lookupclient/internal/integration raftnode cmd/internal/agent)
OTHERS   = $(filter $(CONCURRENT),$(filter-out $(ALONE) $(CENTRAL),$(ALL)))
race race-build: RACED = $(CENTRAL) $(shell printf '%s\n' $(OTHERS) | awk '(NR + int($(TEST_SEED) / $(PARTS))) % $(PARTS) == 0')

# The tests that start whole clusters take most of the race run, and most races show in many of them.
CLUSTER_TESTS = $(addsuffix /*_test.go,cmd/berth lookupclient/internal/integration lookupclient/lookuptest lookupclient/contract \
	lookupclient/internal/integration/service lookupclient/internal/integration/httproute cmd/internal/agent test/stored test/fleet \
	raftnode raftnode/raftnodetest raftnode/internal/api raftnode/internal/httpapi \
	raftnode/internal/consensus/rafttransport raftnode/internal/consensus/raftgroup jepsen-lite/internal/runner jepsen-lite/internal/sim)

SHARED_INDEX := TestView_ReadWhileItIsEdited

race: RACE := -short -timeout 20m
race: SLOW_PART = $(if $(SLOW),$(shell $(SCRIPTS)/slow-tests $(SLOW) $(TEST_SEED) $(RACED)))
race-full: RACE := -timeout 2h
race-full: export TEST_LONG := 1
race: ## Daily: run the short tests with the race detector; PARTS=n runs one in n of the packages, and of the tests that start clusters; SLOW=n adds one in n of the slow ones
race-full: ## Tests: run all tests of `make test-long` with the race detector
race race-full:
	@echo "go test -race $(RACE)"
	@$(SCRIPTS)/race $(ATONCE) $(RACE) -skip '$(call tests,$(CLUSTER_TESTS),!($(IN_PART)))' $(RACED)
	$(if $(SLOW_PART),$(SCRIPTS)/race $(ATONCE) -timeout 1h $(SLOW_PART))
	@# The one test of the pure core in which readers and the writer share the index.
	@grep -q '^func $(SHARED_INDEX)(' snapshot/*_test.go || { echo "$(SHARED_INDEX) is missing from ./snapshot"; exit 1; }
	@$(GO) test -count=1 -race -vet=off -run '^$(SHARED_INDEX)$$' ./snapshot

race-build: # compile what race needs, and run nothing
	@$(GO) list -race -test -export $(RACED) >/dev/null
