package sim

import (
	"context"
	"slices"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/incident"
)

const (
	// incidentEvery is the interval between seeds that stage an incident. It is coprime to the
	// numbers of opening and closing scenes, so it takes none of them away for good.
	incidentEvery = 7
	// firstIncident is the first such seed. The recorded seeds of the other mutants are lower.
	firstIncident = 49 * incidentEvery
	// incidentMin and incidentMax bound the length of an incident. A long one lets backoffs grow.
	incidentMin, incidentMax = 15 * time.Second, 75 * time.Second
)

// IncidentSeed returns seed number n, counting from 0, of those that stage an incident. They take
// the kinds of incident in turn.
func IncidentSeed(n uint64) uint64 { return firstIncident + n*incidentEvery }

// incidentPlan returns the plan of a seed that stages an incident, and false for any other seed.
// The limit for the recovery presumes healthy servers and accurate clocks, so the only other fault
// is a transfer of leadership, in one plan out of three.
func incidentPlan(seed uint64) (Plan, bool) {
	if seed < firstIncident || seed%incidentEvery != 0 {
		return Plan{}, false
	}
	p := Plan{Seed: seed, Servers: 3, Clients: 1, Lockers: 1, Latency: 2 * time.Millisecond, Tail: 10, Rates: map[string]int64{}}
	r, kinds := p.random("incident"), incident.Kinds()
	p.Members = 2 + r.IntN(3)
	for _, h := range p.allHosts() {
		p.Rates[h] = 100
	}
	kind := kinds[(seed-firstIncident)/incidentEvery%uint64(len(kinds))]
	p.Incident = incident.Draw(r, kind, between(r, incidentMin, incidentMax), ttl, p.Members)
	p.Incident.Reminders = true
	p.Faults = []Fault{{Kind: Incident, At: 2 * time.Second, For: p.Incident.Length, Detail: p.Incident.String()}}
	p.Length = endOf(p.Faults)
	if r.IntN(3) == 0 {
		p.Faults = append(p.Faults, Fault{Kind: Transfer, At: between(r, time.Second, p.Length)})
	}
	return p, true
}

// hasIncident reports whether the plan has an Incident fault.
func (p *Plan) hasIncident() bool {
	return slices.ContainsFunc(p.Faults, func(f Fault) bool { return f.Kind == Incident })
}

// runIncident stages the plan's incident.
func (w *world) runIncident() {
	client := w.client("operator")
	defer func() { _ = client.Close() }()
	if err := w.stage.Run(context.Background(), client, memberProcesses{w}); err != nil {
		w.violation("%v", err)
	}
}

// memberProcesses implements [incident.Processes].
type memberProcesses struct{ w *world }

func (p memberProcesses) Kill(name string) error {
	p.w.crash(name)
	return nil
}

func (p memberProcesses) Start(name string) error {
	p.w.revive(name)
	return nil
}
