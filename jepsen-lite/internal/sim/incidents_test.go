package sim

import (
	"testing"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/incident"
)

// The cluster recovers from each kind of incident in time.
func TestIncidents(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for n, kind := range incident.Kinds() {
		t.Run(string(kind), func(t *testing.T) {
			for _, violation := range Run(t, PlanOf(IncidentSeed(uint64(n)))).Found {
				t.Error(violation)
			}
		})
	}
}

// The identities of a sick process are served in time, although none of them crashes.
func TestIncidents_SickProcess(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for n, symptom := range []incident.Symptom{incident.LoadsFail, incident.LoadsHang, incident.LoadsSucceed} {
		t.Run(string(symptom), func(t *testing.T) {
			p := PlanOf(IncidentSeed(uint64(n)))
			p.Incident = incident.Draw(p.random("sick"), incident.SickProcess, 20*time.Second, ttl, p.Members)
			p.Incident.Symptom, p.Incident.Reminders = symptom, true
			p.Faults = []Fault{{Kind: Incident, At: 2 * time.Second, For: p.Incident.Length}}
			p.Length = endOf(p.Faults)
			for _, violation := range Run(t, p).Found {
				t.Error(violation)
			}
		})
	}
}

// Incidents take turns, are never shortened, and leave the seeds that mutants search unchanged.
func TestPlanOf_Incidents(t *testing.T) {
	kinds, n := incident.Kinds(), uint64(0)
	for seed := range uint64(500) {
		p := PlanOf(seed)
		if want := seed == IncidentSeed(n); p.hasIncident() != want || want && seed <= 300 {
			t.Fatalf("seed %d: incident is %t, want %t and none up to seed 300", seed, p.hasIncident(), want)
		}
		if !p.hasIncident() {
			continue
		}
		if want := kinds[int(n)%len(kinds)]; p.Incident.Kind != want {
			t.Errorf("seed %d: got %s, want %s", seed, p.Incident.Kind, want)
		}
		if short := p.Until(time.Second); short.Length != p.Length || len(short.Faults) != len(p.Faults) {
			t.Errorf("seed %d: Until left %v, want %v", seed, short.Faults, p.Faults)
		}
		n++
	}
}
