package mutants

// takeoverMutants returns the mutants that break the rules in docs/internals/leases.md#takeover.
func takeoverMutants() []Mutant {
	const (
		agent, records = "cmd/internal/agent", "internal/runrecord"
		lock, api      = records + "/lock_linux.go", "raftnode/internal/api/takeover.go"
	)
	list := []Mutant{
		{
			Name: "declared-with-children", About: "an agent frees its keys while children of the service run (T1)",
			Scenario: "agents", // with hooks, Member.Close also waits for the processes
			patches: []patch{{
				agent + "/run.go",
				"	if err := r.service.Wait();",
				"	r.takeover.stopped(false)\n	if err := r.service.Wait();",
			}},
		},
		{
			Name: "written-before-locked", About: "a member writes its record before it locks it (T2)",
			Package: records, Test: "TestHold_NeverLooksDead",
			patches: []patch{{lock, "	err = flock(fd, unix.LOCK_EX", "	_ = write(fd, boot, r)\n	err = flock(fd, unix.LOCK_EX"}},
		},
		{
			Name: "unlocked-before-emptied", About: "a member unlocks a complete record that a reaper has open (T2)",
			Package: records, Test: "TestHold_NeverLooksDead",
			patches: []patch{{lock, "unix.Ftruncate(fd, 0) == nil", "true"}},
		},
		{
			Name: "unlocked-by-close", About: "Close unlocks the record while a handler runs (T2)",
			Package: "lookupclient/internal/integration", Test: "TestRunDir_LiveProcess",
			patches: []patch{
				{lock, "	return withdraw, nil", "	return func() { _ = unix.Close(fd) }, nil"},
				{"lookupclient/takeover.go", "time.AfterFunc(2*ttl, ", "time.AfterFunc(0, "},
			},
		},
		{
			Name: "record-of-any-boot", About: "a record on a cloned volume counts as proof (T3)",
			Package: records, Test: "TestScan_IgnoresWhatIsNoProof",
			patches: []patch{{lock, "c.Boot != boot", "false"}},
		},
		{
			Name: "record-of-any-inode", About: "a copy of a record counts as proof (T3)",
			Package: records, Test: "TestScan_IgnoresWhatIsNoProof",
			patches: []patch{{lock, " || c.Inode != stat.Ino", ""}},
		},
		{
			Name: "record-on-any-file-system", About: "a lock on any file system counts as proof (T3)",
			Package: records, Test: "TestOpen_Rejects",
			patches: []patch{{lock, "switch uint32(fs.Type) {", "switch uint32(unix.TMPFS_MAGIC) {"}},
		},
		{
			Name: "reaper-takes-agents", About: "a reaper declares an agent, whose service may still run (T4)",
			Package: records, Test: "TestReaper",
			patches: []patch{{records + "/reaper.go", " && !r.Agent", ""}},
		},
		{
			Name: "run-dir-for-any-agent", About: "an agent that is not PID 1 accepts --run-dir (T4)",
			Package: agent, Test: "TestTakeover_RunDirNeedsPID1",
			patches: []patch{{agent + "/takeover.go", "os.Getpid() != 1", "os.Getpid() < 1"}},
		},
		{
			Name: "declared-by-name", About: "a declaration also ends the current incarnation of its name (T5)",
			Package: "lookupclient/internal/integration", Test: "TestTakeover_EndsOnlyTheNamedIncarnation",
			patches: []patch{{
				api,
				"	waitsFor := ",
				"	if x := v.Roster.Find(name); x != nil {\n		expireStopped(ctx, t, x.Incarnation)\n	}\n	waitsFor := ",
			}},
		},
		{
			Name: "declared-in-any-cluster", About: "the leader accepts a declaration for another cluster (T5)",
			Package: "lookupclient/internal/integration", Test: "TestTakeover_EndsOnlyTheNamedIncarnation",
			patches: []patch{{api, "s.CheckCluster(req.Cluster)", `s.CheckCluster("")`}},
		},
		{
			Name: "no-brake", About: "a fatal key kills all members before the first has restarted (T6)",
			Package: "lookupclient/internal/integration", Test: "TestTakeover_FatalKey", Checkers: []string{"recovery"},
			patches: []patch{{api, "leader.Observer", "leader.Successor"}},
		},
	}
	for i := range list {
		if list[i].Checkers == nil {
			list[i].Checkers = twoOwners
		}
		if list[i].Scenario == "" {
			list[i].Gap = "only Go members have run directories in the scenarios, and they are only killed, paused and partitioned"
		}
	}
	return list
}
