package mutants

// alarmServerMutants returns the mutants with which the state machine or the leader loses an alarm.
func alarmServerMutants() []Mutant {
	const machine, earliest = "fsm/alarms.go", "next.Due = min(old.Due, c.Due)"
	const gap = "any later call of the identity's alarm hides the loss"
	checkers := []string{"alarms"}
	return []Mutant{
		{
			Name: "set-replaces-alarm", About: "setting an alarm postpones it", Checkers: checkers,
			Package: "fsm", Test: "TestAlarm_SetAndEnd", Gap: gap,
			patches: []patch{{machine, earliest, "_ = old"}},
		},
		{
			Name: "later-set-keeps-version", About: "setting a later time leaves the alarm's version unchanged", Checkers: checkers,
			Package: "fsm", Test: "TestAlarm_SetAndEnd", Gap: gap,
			patches: []patch{{machine, earliest, "if old.Due <= c.Due {\nnext = old\n}"}},
		},
		{
			Name: "end-ignores-version", About: "a callback ends an alarm that was set after it", Checkers: checkers,
			Package: "fsm", Test: "TestAlarm_SetAndEnd", Gap: gap,
			patches: []patch{{machine, "old.Version != c.Version", "old.Version == 0"}},
		},
		{
			Name: "alarm-ignores-epoch", About: "a previous activation can change an alarm", Checkers: checkers,
			Package: "fsm", Test: "TestAlarm_OnlyTheOwner", Gap: gap,
			patches: []patch{{machine, " || e.Epoch != o.Epoch", ""}},
		},
		{
			Name: "alarm-deleted-on-send", About: "the leader deletes an alarm when it sends the order", Checkers: checkers,
			Package: "raftnode/internal/api", Test: "TestAlarms_ListAndClear", Gap: gap,
			patches: []patch{{"raftnode/internal/api/memberstream/orders.go", "	case orders.Alarm:\n", `	case orders.Alarm:
		defer func() {
			for _, o := range msg.GetAlarmOrders().Orders {
				m.alarms.handleReports([]*apiv1.AlarmReport{{Type: apiv1.AlarmReport_END, Held: o.Held, Version: o.Version}})
			}
		}()
`}},
		},
	}
}
