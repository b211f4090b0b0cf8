# Fault tests, simulations and mutants.

.PHONY: model determinism sim seeds quick-seeds overlap partitions jepsen sites soak faults mutants

HOURS ?= 1
SEED  ?= 0
SITES ?= regions,region,zone,short-lease
SIZES ?= 5,3

model: ## Faults: model-check the lease protocol within the bounds in docs/internals/leases.md: 40 minutes, 6 GB
	TEST_LONG=1 $(GO) test ./raftnode/lease -count=1 -v -timeout 4h -run TestModel_ -model

determinism: ## Faults: check that a simulation seed gives the same trace in different processes: about a minute
	$(GO) test -count=1 -tags determinism -run OneTrace ./jepsen-lite/internal/sim

sim: ## Faults: simulate clusters in virtual time: SEEDS seeds starting at FIRST (default: new seeds); MUTANT=name injects a bug
	@$(GO) build -o $(CACHE)/sim ./jepsen-lite/cmd/sim
	exec $(CACHE)/sim -seeds $(or $(SEEDS),20) -first $(or $(FIRST),0) -drop "$(DROP)" -until $(or $(UNTIL),0) -for $(or $(FOR),0) -mutant "$(MUTANT)"

seeds: ## Faults: run 25 simulation seeds derived from this commit; COUNT=n runs fewer
	@$(MAKE) --no-print-directory sim SEEDS=$(or $(COUNT),25) FIRST=$(TEST_SEED) UNTIL=6s

# make sim first compiles everything again, with a patched runtime that makes a seed decide the scheduling too.
quick-seeds: ## Faults: like seeds, but with Go's own runtime: much quicker to build, though a failure may not repeat
	$(GO) test -count=1 -vet=off -cpu 1 -v -run '^TestSeeds$$' ./jepsen-lite/internal/sim -seeds $(or $(COUNT),25) -first $(TEST_SEED) -until 6s

overlap: ## Faults: stop and kill members 1,000 times, and check that no identity has two owners: about 10 minutes
	TEST_LONG=1 $(GO) test -count=1 ./lookupclient/internal/integration -run TestOverlap_Stopped -v -timeout 60m -overlap.rounds 1000

# $(call both,A,B) runs A and then B, even if A fails, unless it is interrupted. AGAIN hides $(MAKE),
# because `make -n` executes any recipe line that contains it.
AGAIN := $(MAKE)
both = trap 'exit 130' INT; set -x; failed=0; $(1) || failed=1; $(2) || failed=1; exit $$failed

partitions: ## Faults: partition a cluster and check its history: real processes if this machine allows it, else the simulator; MUTANT=name injects a bug
	@$(GO) build $(TOOLS) -o $(CACHE)/partitions ./jepsen-lite/cmd/partitions
	@exec $(CACHE)/partitions -seed $(SEED) -mutant "$(MUTANT)" -store .ci/faults

jepsen: build ## Faults: run all fault scenarios on simulated and real clusters, and check the histories: under 25 minutes, root, Linux
	@$(call both,$(AGAIN) --no-print-directory sim SEEDS=100 UNTIL=6s FOR=15s,./bin/berth fault run --all --at-once 3 --seed $(SEED) --store .ci/faults)

sites: build ## Faults: check that leases and locks last and calls resume, in every site and cluster size: 25 runs, root, Linux; SITES=region SIZES=3 SCENARIO=glitches runs fewer
	./bin/berth fault run $(or $(SCENARIO),failovers glitches planned-steps) --site $(SITES) --cluster-size $(SIZES) --duration 2s --seed $(SEED) --store .ci/faults
	./bin/berth fault run slow-failover --duration 2s --seed $(SEED) --store .ci/faults

soak: build ## Faults: check that nothing grows with history, then repeat the fault scenarios on real clusters for HOURS hours, with a new seed each round
	$(GO) test -count=1 -v -timeout 1h ./test/churn -rounds 30
	./bin/berth fault run --all --at-once 2 --duration 30s --seed $(SEED) --for $(HOURS)h --store .ci/faults

faults: ## Faults: run SEEDS (default 200) new simulation seeds, then process and network faults: a few minutes, root, Linux
	@$(call both,$(AGAIN) --no-print-directory sim SEEDS=$(or $(SEEDS),200) UNTIL=12s,\
		$(GO) test -count=1 -tags system -v -run '^(TestRun_ProcessFaults|TestRun_Partition)$$' ./jepsen-lite/internal/runner)

# Each mutant starts with the simulation seed that detected it last time. A full run updates the file.
MUTANT_SEEDS := jepsen-lite/internal/mutants/seeds.json

mutants: ## Faults: check that the fault tests detect deliberate bugs: about 40 minutes, root, Linux; SAMPLE=n or ONLY=names runs fewer; RUNS=n measures detection rates instead
ifdef RUNS
	$(GO) run ./jepsen-lite/cmd/mutants -store .ci/faults -runs $(RUNS) -at-once $(or $(AT_ONCE),1) -only "$(ONLY)" -scenario "$(SCENARIO)"
else
	$(GO) run ./jepsen-lite/cmd/mutants -store .ci/faults -table $(MUTANT_SEEDS) $(if $(SAMPLE)$(ONLY),-sample $(or $(SAMPLE),0) -only "$(ONLY)",-write $(MUTANT_SEEDS))
endif
