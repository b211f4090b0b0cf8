package mutants

// offerMutants returns the mutants that break the rules of offers.
func offerMutants() []Mutant {
	const tracker, offers = "raftnode/internal/leader/offer/tracker.go", "raftnode/internal/leader/offer"
	const tenureLog, groups = "raftnode/internal/consensus/raftgroup/tenurelog.go", "raftnode/internal/consensus/raftgroup"
	const propose = "raftnode/internal/leader/offer/propose.go"
	const overtaken = "another placement has to start and end between an offer and its commit"
	return []Mutant{
		{
			Name: "place-overtakes-offer", About: "a Place does not wait for the offer of its identity (O1)", Checkers: wrongResult,
			Package: offers, Test: "TestPlace_WaitsForOffer", Gap: overtaken,
			patches: []patch{{
				tracker,
				"			o.waiters = append(o.waiters, it)\n			it.wait()\n",
				"			ready = append(ready, i)\n",
			}},
		},
		{
			Name: "offer-overtakes-place", About: "an offer starts while a Place is in flight (O1)", Checkers: wrongResult,
			Package: offers, Test: "TestPlace_InFlight", Gap: overtaken,
			patches: []patch{{tracker, "mayOffer && tr.commands[id] == 0 && ", "mayOffer && "}},
		},
		{
			Name: "offer-after-unknown", About: "an offer starts after a Place whose outcome is unknown (O1)", Checkers: wrongResult,
			Package: offers, Test: "TestPlace_UnknownOutcome", Gap: overtaken,
			patches: []patch{{
				tracker,
				"	if unknown := asUnknown(err); unknown != nil {\n",
				"	if unknown := asUnknown(nil); unknown != nil {\n",
			}},
		},
		{
			Name: "offer-outlives-tenure", About: "an offer can be committed in the server's next tenure (O2)", Checkers: wrongResult,
			Package: groups, Test: "TestTenure_Ended", Gap: "a call has to stall until the same server leads again",
			patches: []patch{{tenureLog, "proposeAll(ctx, t, commands)", "proposeAll(ctx, nil, commands)"}},
		},
		{
			Name: "offer-from-later-entry", About: "a deposed leader takes epochs from its successor's entries (O2)", Checkers: twoOwners,
			Package: groups, Test: "TestTenure_Ended", Gap: "a call has to stall until the server follows the next leader",
			patches: []patch{{tenureLog, "	if v.Term != t.Term || t.ctx.Err() != nil {\n", "	if false {\n"}},
		},
		{
			Name: "offer-reuses-epoch", About: "an offer takes an epoch that a command has used (O2)", Checkers: twoOwners,
			Package: groups, Test: "TestTenure_UnusedEpochs", Gap: "the identity has to be placed and removed within one entry",
			patches: []patch{{tenureLog, "base + placement.Epoch(newest.commands), ", "base, "}},
		},
		{
			Name:     "start-overtakes-offer",
			About:    "a Place of the leader's own does not wait for the offer of its identity (O1)",
			Checkers: wrongResult,
			Package:  offers, Test: "TestPropose_Place", Gap: "the leader places only kept and moving identities, which get no offers",
			patches: []patch{{propose, "	case *fsm.Place:\n		return c.Identity, true\n", ""}},
		},
		{
			Name:     "offer-survives-eviction",
			About:    "a remove, block or move leaves the offer of its identity open (O4)",
			Checkers: []string{"evictions"},
			patches:  []patch{{"raftnode/internal/api/serving/leader.go", "offer.Subject(c.Body); ok { // O4", "offer.Subject(nil); ok {"}, unbatchedRemovals},
		},
		{
			Name:     "offer-not-checked",
			About:    "an offer is accepted although its owner is no longer eligible (O3)",
			Checkers: []string{"draining", "blocks"},
			Package:  "fsm", Test: "TestOffer_Outdated", Gap: "the member has to drain or be blocked between an offer and its commit",
			patches: []patch{{"fsm/offer.go", " || !m.isEligible(owner, c.Identity) { // O3\n", " {\n"}},
		},
	}
}
