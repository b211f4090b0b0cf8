package mutants

// wakeMutants returns the mutants with which a member or an application loses a deadline.
func wakeMutants() []Mutant {
	const tracker = "lookupclient/internal/alarms/tracker.go"
	list := []Mutant{
		{
			Name: "deadline-before-alarm", About: "an application stores a deadline before it sets the alarm",
			Package: "jepsen-lite/internal/workload", Test: "TestTimers_CrashAfterWrite",
			patches: []patch{{
				"jepsen-lite/internal/workload/timers.go", "	if err := a.WakeBy(",
				"	_ = h.state.Set(ctx, a, uint64(deadline.UnixMilli()))\n	if err := a.WakeBy(",
			}},
		},
		{
			Name: "alarm-takes-no-turn", About: "an alarm callback runs between a handler's WakeBy and its write",
			Package: "lookupclient/internal/integration", Test: "TestAlarm_DueDuringWrite",
			patches: []patch{{"lookupclient/activation_alarm.go", "Class: gate.Internal", "Class: gate.Subscriber"}},
		},
		{
			Name: "alarm-ends-own-set", About: "the result of an alarm callback omits a time that was set during the call (W1)",
			Package: "lookupclient/internal/integration", Test: "TestAlarm_CallbackSetsNext",
			patches: []patch{{tracker, "nextMs = earliest(nextMs, c.nextMs)", ""}},
		},
		{
			Name: "set-skipped-after-alarm", About: "a member skips a WakeBy because of an alarm that has been called since (W2)",
			Package: "lookupclient/internal/integration", Test: "TestAlarm_DueDuringWrite",
			patches: []patch{{tracker, "bound.atMs.Store(0)", ""}},
		},
	}
	for i := range list {
		list[i].Checkers = []string{"alarms"}
		list[i].Gap = "only a test makes the needed order of events certain"
	}
	return list
}
