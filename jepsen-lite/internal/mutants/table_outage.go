package mutants

// outageMutants returns the mutants that break the rules in lookupclient/client_lastknown.go.
func outageMutants() []Mutant {
	const lastKnown, leader = "lookupclient/client_lastknown.go", "raftnode/internal/leader/"
	list := []Mutant{
		{
			Name: "outage-bypasses-cache", About: "a client does not try its cache during an outage (U1)",
			Test:    "TestOutage_LastKnownOwner",
			patches: []patch{{lastKnown, "syncedWithin(lastKnownAgeMax)", "fresh()"}},
		},
		{
			Name: "outage-ignores-survivor", About: "a client does not read the state of a server without a leader (U1)",
			Test:    "TestOutage_Serves",
			patches: []patch{{"lookupclient/client_stale.go", "apiv1.Level_STALE", "apiv1.Level_LEASED"}},
		},
		{
			Name: "outage-forgets-owner", About: "one failed attempt during an outage deletes the cache's entry (U2)",
			Test:    "TestOutage_LastKnownOwner",
			patches: []patch{{lastKnown, "x.after = p.Epoch", "r.forget(p.Identity, p.Epoch)"}},
		},
		{
			Name: "owner-serves-old-epoch", About: "a member serves a request for an earlier placement (U3)",
			Test:    "TestOutage_ReusedAddress",
			patches: []patch{{"lookupclient/activation_find.go", "if epoch != 0 && a.Epoch != epoch {", "if false {"}},
		},
		{
			Name: "outage-trusts-any-process", About: "a router accepts an unmarked response while the cluster is unavailable (U3)",
			Test: "TestOutage_ReusedAddress",
			patches: []patch{{
				"lookupclient/client_owners.go",
				"return !slices.Contains(resp.GetConnectedAddresses(), t.Address)",
				"return false",
			}},
		},
		{
			Name: "idle-without-stream", About: "a member stops an idle activation that cannot be placed again (U4)",
			Test:    "TestOutage_NothingIsIdle",
			patches: []patch{{"lookupclient/activation_limits.go", "case connected && ", "case "}},
		},
		{
			Name: "absent-member-chosen", About: "the leader keeps placing identities on a member without a stream (U5)",
			Test:    "TestOutage_SkipsMemberWithoutStream",
			patches: []patch{{leader + "isolation/absences.go", "return placement.Unhealthy", "return is"}},
		},
		{
			Name: "absent-member-expired", About: "the leader ends a member without a stream before its lease expires (U5)",
			Test: "TestOutage_SkipsMemberWithoutStream",
			patches: []patch{{
				leader + "faults.go", "return &c.SetHealth", "return &fsm.Expire{Incarnation: c.Incarnation}",
			}},
		},
		{
			Name: "long-lease-ignored", About: "a new leader waits only for the lease that it grants itself (U6)",
			Test:    "TestOutage_WaitsForLongestLease",
			patches: []patch{{leader + "driver.go", "time.Duration(v.Cluster.MaxMemberTTL)", "c.MemberTTL"}},
		},
		{
			Name: "long-lease-lowered-early", About: "a leader records its shorter lease while longer ones exist (U6)",
			Test:    "TestOutage_WaitsForLongestLease",
			patches: []patch{{leader + "record.go", "time.Duration(longest)", "time.Duration(0 * longest)"}},
		},
		{
			Name: "restore-ignores-long-lease", About: "a restored cluster waits only for the default lease (U6)",
			Test:    "TestOutage_WaitsForLongestLease",
			patches: []patch{{"raftnode/run.go", "max(id.FormerTTL, n.inForce().MemberTTL)", "MemberTTLDefault"}},
		},
	}
	for i := range list {
		list[i].Package = "lookupclient/internal/integration"
		list[i].Checkers = twoOwners
		list[i].Gap = "no seed or scenario has a long lease"
	}
	return list
}
