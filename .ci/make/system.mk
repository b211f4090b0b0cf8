# The tests that need root, a database, a browser or another program.

# The suites of test-system. Those that mostly wait run two at a time, the longest first. The others
# load the machine, or have members that keep their leases only if they get CPU time.
WAITING_SUITES := test-database test-state test-fencing test-faultapp test-protoactor test-etcd test-examples test-node test-differential test-tools
BUSY_SUITES    := test-load test-console test-agent test-samples test-root test-runner test-balancers test-agent-race

.PHONY: test-system $(WAITING_SUITES) $(BUSY_SUITES) testdrivers drivertools agenttools statetools ci-tools databases database-faults

DRIVERS := test/database
CART    := examples/cart
WALLET  := examples/wallet
ETCD    := lookupclient/contract/etcdstore
ACTOR   := lookupclient/protoactor
BALANCE := test/balancers
RUNNER  := jepsen-lite/internal/runner

# $(call strict,MODULE) is go test in a module, but fails if a test is skipped.
strict = $(CACHE)/noskips $(GO) -C $(1) test -json -count=1 -vet=off

# System tests are the tests in files named *_system_test.go, which have the build tag "system".
SYSTEM_FILES = $(sort $(shell find . -name '.?*' -prune -o -name node_modules -prune -o -path ./$(CART) -prune -o -path ./$(WALLET) -prune -o -path ./$(ETCD) -prune -o -path ./$(BALANCE) -prune -o -path ./deploy/tools -prune -o -name '*_system_test.go' -print))

test-system: ## Tests: run the tests that need root on Linux, PostgreSQL or Redis; installs what they need on Debian
	@$(NEED_ROOT)
	@$(INSTALL) system helm balancers
	@$(MAKE) --no-print-directory -j 1 drivertools agenttools statetools build # now, so that no two suites install the same thing
	@$(call both,$(call suites,2,$(WAITING_SUITES)),$(call suites,1,$(BUSY_SUITES)))

# $(call suites,N,TARGETS) runs N targets at a time, and prints the output and the time of each.
# It leaves out those in SKIP, which .ci/run sets.
suites = $(AGAIN) --no-print-directory --keep-going --output-sync=target -j $(1) $(addprefix timed-,$(filter-out $(SKIP),$(2)))

timed-%:
	@MAKEFLAGS=--no-print-directory $(SCRIPTS)/step $(AGAIN) $*

# The fault runner's test process forwards every frame of its cluster. Beside other packages' tests, it
# can get too little CPU time for an election.
test-runner: FILES = $(filter ./$(RUNNER)/%,$(SYSTEM_FILES))
test-agent: FILES = $(filter ./test/agent/%,$(SYSTEM_FILES))
test-samples: statetools
test-samples: FILES = $(filter ./test/samples/%,$(SYSTEM_FILES))
test-root: FILES = $(filter-out ./$(RUNNER)/% ./test/agent/% ./test/samples/%,$(SYSTEM_FILES))
test-agent test-samples test-root test-runner: # the parts of test-system that run the root module's system tests
	$(call strict,.) -timeout 1h $(ATONCE) -tags system -run '$(call tests,$(FILES),1)' $(sort $(dir $(FILES)))

test-balancers: # the part of test-system that runs clusters behind HAProxy and nginx
	$(call strict,.) -tags system ./$(BALANCE)

test-agent-race: # the part of test-system that runs the agent with the race detector
	$(call strict,.) -race -tags system -run '^TestAgent_(Routing|GracefulStop|Restart|TLS)$$' ./test/agent

test-tools: # the part of test-system that tests the tools of CI and of releases
	$(call strict,.ci/tools) ./noskips ./typecheck
	$(call strict,deploy/tools) -short ./...

test-console: build jstools ## Tests: run the part of test-system that tests the web console and the rooms example in Chromium; needs Node.js 26 or later
	@$(INSTALL) browser
	node --test --test-concurrency 3 --test-reporter spec test/console/*.test.js test/agent/rooms.test.js

test-node: build jstools ## Tests: run the part of test-system that tests the Node.js member against real servers
	node --test --test-timeout 300000 --test-reporter spec $(NODE)/test/*.test.js

# The tag nomsgpack spares gin its largest dependency.
test-differential: # the part of test-system that compares applications with and without berth
	$(call strict,test/differential) -tags nomsgpack .

# The cases mostly wait, so many run at the same time.
test-etcd: ## Tests: run the part of test-system that tests the etcd store against a real etcd, which it builds
	$(call strict,$(ETCD)) -tags system -parallel 8 -timeout 20m .

testdrivers: test-fencing test-database test-load test-faultapp test-examples # the parts of test-system that use real databases

# These tests check that each database rejects an old owner's writes.
FENCING := ^Test(Fence|Claim|Contract|Lua|SQL|Redis|Table_|Store$$)

test-fencing: drivertools
	$(call strict,$(DRIVERS)) -run '$(FENCING)' .

test-database: drivertools # the other tests of sqlstate
	$(call strict,$(DRIVERS)) -skip '$(FENCING)' . ./once

test-load: drivertools # services under load
	$(call strict,$(DRIVERS)) ./bench

test-faultapp: drivertools # a sample of the bugs that berth fault app must find
	$(call strict,$(DRIVERS)) -timeout 20m -parallel 8 ./faultapp

test-state: statetools ## Tests: run the part of test-system that tests the libraries for Node.js and Python on real databases, and installs them
	cd state/node && npm test
	cd state/python && /usr/bin/python3 -B -m unittest
	$(call strict,$(DRIVERS)) -timeout 30m -parallel 12 ./state
	$(call strict,deploy/tools) -tags system -run '^TestLibraries_' ./dist

test-examples: drivertools statetools # the services in examples/
	$(call strict,$(CART)) -tags system .
	$(call strict,examples/quickstart) .
	$(call strict,$(WALLET)) -tags system .
	$(call strict,$(SHOP)/go) .
	cd $(SHOP)/node && node --test
	cd $(SHOP)/python && PYTHONPATH=$(CURDIR)/state/python $(CURDIR)/$(CACHE)/frameworks/bin/python -B -m pytest -q -p no:cacheprovider

# protoactor-go has data races of its own, which the suppressions list. The tests mostly wait. The adapter must also
# build with a newer version, which has changed some types. That compiles berth again, so it needs TEST_LONG.
NEWER_ACTOR := github.com/asynkron/protoactor-go@v0.0.0-20260118094027-288962e52f3f
test-protoactor: ## Tests: run the part of test-system that tests the protoactor-go adapter, with the race detector; Linux
	GORACE="suppressions=$(CURDIR)/$(ACTOR)/testdata/races.txt $(GORACE)" $(call strict,$(ACTOR)) -race -parallel 8 .
	$(if $(TEST_LONG),$(SCRIPTS)/vet-with $(ACTOR) $(NEWER_ACTOR))

drivertools: databases pytools $(SERVICES)/node_modules/.package-lock.json
	@$(INSTALL) balancers

agenttools: jstools pytools # what the system tests of berth agent run
	@$(INSTALL) system nginx databases browser

statetools: databases $(addsuffix /node_modules/.package-lock.json,$(STATE) $(SHOP)/node)
	@$(INSTALL) state frameworks mysql

# Everything that .ci/run needs besides Go. One call of the package manager is quicker than one for each suite.
ci-tools:
	@$(INSTALL) system helm balancers browser databases python state frameworks mysql shellcheck
	@$(MAKE) --no-print-directory jstools $(GRAPHILE)/node_modules/.package-lock.json

databases:
	@$(INSTALL) databases

test-system $(WAITING_SUITES) $(BUSY_SUITES): $(CACHE)/noskips

$(CACHE)/noskips: .ci/tools/noskips/main.go
	$(GO) -C .ci/tools build -o ../cache/noskips ./noskips

database-faults: databases ## Tests: compare sqlstate with the last release in each fault of a database; RUN=fault/pool selects rows: about five minutes, Linux
	$(GO) -C $(DRIVERS) test -count=1 -timeout 20m -v -run '^TestFaults$$' . -rows '$(RUN)'
