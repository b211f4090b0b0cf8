package mutants

// onceMutants returns the mutants that patch sqlstate.Once.
func onceMutants() []Mutant {
	const (
		once = "lookupclient/sqlstate/once.go"
		move = "lookupclient/sqlstate/once_move.go"
		gap  = "the workloads have no SQL database"
	)
	return []Mutant{
		{
			Name: "receipt-after-write", About: "a receipt is stored after the write of its change, so a retry applies the change again",
			Checkers: []string{"requests"}, Package: "test/database", Test: "TestOnce_FailedWrites", Gap: gap,
			patches: []patch{
				{once, "*o.field(v) = append(recent, own)", "*o.field(v), call.blank = recent, own"},
				{
					once, "	if err != nil && !errors.Is(err, errRepeated) {\n",
					"	if err == nil {\n		err = o.table.insert(ctx, Receipts{call.blank})\n	}\n	if err != nil && !errors.Is(err, errRepeated) {\n",
				},
			},
		},
		{
			Name: "unstored-receipts-move", About: "receipts move before their batch is written, so a retry succeeds without its change",
			Checkers: []string{"durable"}, Package: "test/database", Test: "TestOnce_FailedWrites", Gap: gap,
			patches: []patch{{move, "recent.prefixIn(stored)", "recent"}},
		},
		{
			Name: "moved-receipt-missed", About: "a repetition misses a receipt that has moved since its batch queried the table",
			Checkers: []string{"requests"}, Package: "test/database", Test: "TestOnce_MoveAfterLookup", Gap: gap,
			patches: []patch{{move, "			c.updateLookups(moved)\n", ""}},
		},
	}
}
