package faultapp

import (
	"testing"

	"github.com/berth/berth/internal/faulttable"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

func TestCountRaces_DecidesOnlyWhenTheVerdictIsKnown(t *testing.T) {
	// round has the statuses of a late write and of its witness.
	type round struct {
		status, witness      int
		witnessEarly, gaveUp bool
	}
	rejected := round{status: 500, witness: 200}
	for name, x := range map[string]struct {
		command string
		rounds  []round
		decided bool
	}{
		"an acknowledgement":          {"./service", []round{{status: 200}}, true},
		"errors that may be cancels":  {"./service", []round{{status: 500}, {status: 500}, {status: 500}}, false},
		"two witnessed errors":        {"./service", []round{rejected, {status: 500}, rejected}, false},
		"three witnessed errors":      {"./service", []round{rejected, rejected, rejected}, true},
		"a witness that did not wait": {"./service", []round{rejected, rejected, {status: 500, witness: 200, witnessEarly: true}}, false},
		"an agent's own error":        {"--upstream=:1", []round{{status: 502}}, false},
		"an error behind an agent":    {"--upstream=:1", []round{{status: 500}}, true},
		"a timeout behind an agent":   {"--upstream=:1", []round{{status: 500, gaveUp: true}}, false},
	} {
		r := &runner{attempt: &attempt{run: &run{writeTrace: parseTrace("k")}}, isolation: &isolation{races: &races{}}}
		owner := &instance{process: process{args: []string{x.command}}}
		c := cell{Row: faulttable.Of("freeze")[0], statement: r.statementsOf(faulttable.Write)[0], gate: noGate}
		respond := func(status int) *response { return &response{Request: history.Request{Write: 2, Status: status}} }
		for _, o := range x.rounds {
			r.countRaces([]*trial{
				{cell: c, owner: owner, response: respond(o.status), played: played{racing: true, senderWaited: !o.gaveUp}},
				{cell: cell{Row: witnessRow}, response: respond(o.witness), played: played{respondedEarly: o.witnessEarly}},
			})
		}
		if got := len(r.isolation.races.open()) == 0; got != x.decided {
			t.Errorf("%s: decided = %t, want %t", name, got, x.decided)
		}
	}
}
