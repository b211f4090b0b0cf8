# The tests that need root, a database, a browser or another program.

.PHONY: test-system test-console test-node test-differential test-etcd testdrivers test-protoactor agenttools databases database-faults

DRIVERS := test/database
CART    := examples/cart
WALLET  := examples/wallet
ETCD    := lookupclient/contract/etcdstore
ACTOR   := lookupclient/protoactor
BALANCE := test/balancers

# $(call strict,MODULE) is go test in a module, but fails if a test is skipped.
strict = $(CACHE)/noskips $(GO) -C $(1) test -json -count=1 -vet=off

# System tests are the tests in files named *_system_test.go, which have the build tag "system".
SYSTEM_FILES = $(sort $(shell find . -name '.?*' -prune -o -name node_modules -prune -o -path ./$(CART) -prune -o -path ./$(WALLET) -prune -o -path ./$(ETCD) -prune -o -path ./$(BALANCE) -prune -o -name '*_system_test.go' -print))

test-system: ## Tests: run the tests that need root on Linux, PostgreSQL or Redis; installs what they need on Debian
	@$(NEED_ROOT)
	@$(INSTALL) system helm balancers
	@$(MAKE) --no-print-directory testdrivers
	@$(MAKE) --no-print-directory test-console
	@$(MAKE) --no-print-directory -j 1 test-differential test-node test-etcd test-protoactor agenttools
	$(call strict,.ci/tools) ./noskips
	$(call strict,deploy/tools) -short ./...
	@rm -rf $(FAILED)/$@ && mkdir -p $(FAILED)/$@
	$(call strict,.) -timeout 1h $(ATONCE) -tags system -artifacts -outputdir $(CURDIR)/$(FAILED)/$@ -run '$(call tests,$(SYSTEM_FILES),1)' $(sort $(dir $(SYSTEM_FILES)))
	@# Alone, because members keep their leases only if they get CPU time.
	$(call strict,.) -tags system ./$(BALANCE)
	$(call strict,.) -race -tags system -run '^TestAgent_(Routing|GracefulStop|Restart|TLS)$$' ./test/agent
	@rm -rf $(FAILED)/$@

test-console: build jstools ## Tests: run the part of test-system that tests the web console and the rooms example in Chromium; needs Node.js 20 or later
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

testdrivers: databases pytools $(SERVICES)/node_modules/.package-lock.json # the part of test-system that tests fencing and the Go services in real databases
	@$(INSTALL) balancers
	$(call strict,$(DRIVERS)) . ./once
	$(call strict,$(DRIVERS)) ./bench
	$(call strict,$(DRIVERS)) -timeout 20m -parallel 8 ./faultapp
	$(call strict,$(CART)) -tags system .
	$(call strict,examples/quickstart) .
	$(call strict,$(WALLET)) -tags system .

# protoactor-go has data races of its own, which the suppressions list. The tests mostly wait. The adapter must also
# build with a newer version, which has changed some types. That compiles berth again, so it needs TEST_LONG.
NEWER_ACTOR := github.com/asynkron/protoactor-go@v0.0.0-20260118094027-288962e52f3f
test-protoactor: ## Tests: run the part of test-system that tests the protoactor-go adapter, with the race detector; Linux
	GORACE="suppressions=$(CURDIR)/$(ACTOR)/testdata/races.txt $(GORACE)" $(call strict,$(ACTOR)) -race -parallel 8 .
	$(if $(TEST_LONG),$(SCRIPTS)/vet-with $(ACTOR) $(NEWER_ACTOR))

agenttools: jstools pytools # what the system tests of berth agent run
	@$(INSTALL) system nginx databases browser

databases:
	@$(INSTALL) databases

test-system test-differential test-etcd test-protoactor testdrivers: $(CACHE)/noskips

$(CACHE)/noskips: .ci/tools/noskips/main.go
	$(GO) -C .ci/tools build -o ../cache/noskips ./noskips

database-faults: databases ## Tests: compare sqlstate with 0.6.0 and 0.7.0 in each fault of a database; RUN=fault/pool selects rows: about five minutes, Linux
	$(GO) -C $(DRIVERS) test -count=1 -timeout 20m -v -run '^TestFaults$$' . -rows '$(RUN)'
