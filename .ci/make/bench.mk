# Benchmarks.

.PHONY: bench bench-agent bench-app bench-burst bench-state bench-jobs bench-wide bench-alarms bench-events bench10m churn peers bench-fleet bench-incidents growth

bench: ## Benchmarks: run all benchmarks
	$(GO) test -run '^$$' -bench . -timeout 60m ./...

bench-agent: ## Benchmarks: compare berth agent with its last release, Go's reverse proxy and nginx, and measure 5,000 idle WebSockets: about four minutes, Linux
	@$(INSTALL) nginx
	$(GO) test -tags system -run '^$$' -bench Agent_Requests -benchtime 9x ./test/agent
	$(GO) test -tags system -run '^$$' -bench 'Agent_(IdleSockets|BusyEventLoop)' -benchtime 1x ./test/agent

bench-app: databases ## Benchmarks: compare an application on berth with stateless services and the last release, also through deployments and overload: about 50 minutes, root, Linux
	$(GO) -C $(DRIVERS) test -run '^$$' -bench 'App|Change' -benchtime 9x -timeout 1h ./bench
	$(GO) -C $(DRIVERS) test -run '^$$' -bench 'Events|Rollout' -benchtime 1x -timeout 1h ./bench

bench-burst: statetools ## Benchmarks: measure how services in Go, Express and FastAPI recover from a burst: about 20 minutes, root, Linux; ARGS passes flags
	@$(INSTALL) uvloop
	$(GO) -C $(DRIVERS) test -p 1 -run '^$$' -bench Burst -benchtime 1x -timeout 1h ./bench ./state/bench $(ARGS)

bench-state: statetools ## Benchmarks: compare Express and FastAPI on berth-state with stateless services and the last release: about 20 minutes, Linux
	@$(INSTALL) balancers uvloop
	$(GO) -C $(DRIVERS) test -run '^$$' -bench 'State|WriteCosts' -benchtime 5x -timeout 1h ./state/bench

bench-jobs: statetools $(GRAPHILE)/node_modules/.package-lock.json ## Benchmarks: measure jobs and messages in three languages, and compare with graphile-worker, River and the last release: about 20 minutes, Linux; RUN=language/service/row selects rows, and ARGS passes flags
	@$(INSTALL) uvloop
	$(GO) -C $(DRIVERS) test -run '^$$' -bench 'Jobs/$(RUN)' -benchtime 1x -timeout 30m ./state/bench -for 5s $(ARGS)
	$(GO) -C $(DRIVERS) test -run '^$$' -bench '(WorkRates|WriteCosts|FanOut)/$(RUN)' -benchtime 5x -timeout 30m ./state/bench -for 3s $(ARGS)
	$(GO) -C $(DRIVERS) test -run '^$$' -bench 'Jobs_Operator/$(RUN)' -benchtime 1x ./state

bench-wide: statetools ## Benchmarks: time each feature through each interface, beside its floor: about twelve minutes, Linux; ROWS=REGEXP selects rows
	@$(INSTALL) nginx
	$(GO) -C $(DRIVERS) test -run '^$$' -bench Wide -benchtime 1x -timeout 1h ./state/wide -rows '$(ROWS)'

bench-alarms: ## Benchmarks: measure how late alarms are, 100,000 that are due together, and a million that wait: about 90 seconds
	$(GO) test -p 1 -run '^$$' -bench Alarms_ ./raftnode ./raftnode/internal/leader/alarms

bench-events: ## Benchmarks: time berth events after a million placements, and compare the rate of placements with the last release (or the commit EARLIER): about two minutes
	$(SCRIPTS)/build-earlier bin/earlier $(EARLIER)
	$(GO) test -run '^$$' -bench Events_List -benchtime 9x ./test/fleet
	EARLIER_BERTH=$(CURDIR)/bin/earlier/berth $(GO) test -run '^$$' -bench Events_PlacementRate -benchtime 31x ./test/fleet

bench10m: ## Benchmarks: compare the index with Go maps at ten million identities: about 15 minutes, 12 GB
	$(GO) test ./snapshot -run '^$$' -bench 'Lookup|Update|Stall' -benchtime 100x -timeout 60m -identities 10000000
	$(GO) test ./snapshot -run '^$$' -bench 'Memory|Build|Encode|Decode' -benchtime 3x -timeout 60m -identities 10000000
	$(GO) test ./fsm -run '^$$' -bench 'Apply' -benchtime 300x -cpu 1 -timeout 60m -identities 10000000

churn: ## Benchmarks: measure memory use over 100 million updates of a million identities: a few minutes
	$(GO) test ./snapshot -run '^$$' -bench Churn -benchtime 1x -timeout 60m -churn 100000000

peers: build ## Benchmarks: benchmark berth, its last release (or the commit EARLIER), etcd, ZooKeeper and Redis: about 50 minutes; root on Debian the first time; ARGS passes flags
	@$(INSTALL) peers
	$(GO) -C test/peers build -o $(CURDIR)/bin/etcd go.etcd.io/etcd/server/v3
	$(GO) build -o bin/peers-member test/peers/member/main.go
	$(SCRIPTS)/build-earlier bin/earlier $(EARLIER)
	$(GO) -C test/peers build -o $(CURDIR)/bin/peers .
	bin/peers -built $(CURDIR)/bin -earlier $(CURDIR)/bin/earlier/berth $(ARGS)

bench-fleet: build ## Benchmarks: measure failovers, restarts and outages with 250 members, TLS and caches: about ten minutes, Linux, two CPUs; ARGS passes flags
	$(GO) build -o bin/peers-fleet test/peers/fleet/main.go
	$(SCRIPTS)/build-earlier bin/earlier $(EARLIER)
	$(GO) -C "$$($(SCRIPTS)/earlier-source $(EARLIER))" build -buildvcs=false -o $(CURDIR)/bin/earlier/peers-fleet $(CURDIR)/test/peers/fleet/main.go
	$(GO) -C test/peers build -o $(CURDIR)/bin/peers .
	bin/peers -built $(CURDIR)/bin -earlier $(CURDIR)/bin/earlier/berth -fleet 250 -tls $(ARGS)

bench-incidents: build ## Benchmarks: measure an application's requests during deployments, crashes and outages: about six minutes, 6 GiB, Linux
	$(GO) -C test/peers build -o $(CURDIR)/bin/etcd go.etcd.io/etcd/server/v3
	$(GO) -C test/peers run . -built $(CURDIR)/bin -incidents
	$(GO) -C test/peers run . -built $(CURDIR)/bin -frozen -rounds 10

growth: build ## Benchmarks: measure berth with up to 10 million identities and 1,000 members, and under overload: about seven minutes, 8 GiB
	$(GO) -C test/peers run . -built $(CURDIR)/bin -growth 10000000
	$(GO) -C test/peers run . -built $(CURDIR)/bin -overload
