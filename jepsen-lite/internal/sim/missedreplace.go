package sim

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
)

const (
	// missedReplaceEvery is the interval between seeds that close with a missedReplace fault. It is
	// coprime to the numbers of opening and closing scenes.
	missedReplaceEvery = 11
	// electionLimit is how long a majority may take to elect a leader. It covers many elections of the
	// patient server, because stalls and slow messages can spoil some.
	electionLimit = time.Minute
)

// missesReplacement reports whether the plan's closing scene is missedReplacement.
func (p *Plan) missesReplacement() bool {
	return p.Seed > lastMutantSeed && p.Seed%missedReplaceEvery == 0
}

// missedReplacement is a closing scene, because another fault could rightly prevent its election.
func (p *Plan) missedReplacement(_ *rand.Rand, at time.Duration) []Fault {
	return []Fault{{Kind: missedReplace, At: at, For: 15 * time.Second, Hosts: []string{followerNow}}}
}

// missReplacement kills the fault's server, and replaces another one. The killed server then returns as
// part of a bare majority with the new one, which it does not know.
func (w *world) missReplacement(f Fault) {
	outdated := w.server(f.Hosts[0])
	if w.isLeaving(outdated.Name) || !w.kill(outdated) {
		return
	}
	others := slices.DeleteFunc(w.servers(), func(s string) bool { return s == outdated.Name })
	old := others[w.drawInt(len(others))]
	w.replace(Fault{For: progressTimeout, Hosts: []string{old}}) // connections may still be recovering from earlier faults
	if !w.isRemoved(old) || !w.rosterIsCommitted() {
		w.t.Log("missed replacement: no election is required, because a change of servers is unfinished")
		w.start(outdated)
		return
	}

	// The new server is the last, so it survives.
	voters := w.servers()
	victims := slices.DeleteFunc(slices.Clone(voters[:len(voters)-1]), func(s string) bool { return s == outdated.Name })
	for _, name := range victims[:(len(voters)-1)/2] {
		if s := w.server(name); w.kill(s) {
			defer w.start(s)
		}
	}

	// A leader that has survived must step down first, or it would update the outdated server.
	ctx, cancel := context.WithTimeout(context.Background(), electionLimit)
	defer cancel()
	retry(ctx, func(context.Context) bool { return w.leader() == "" })
	w.start(outdated)
	if !retry(ctx, func(context.Context) bool { return w.leader() != "" }) {
		w.violation("a majority of %v has no leader after %v: %s missed the replacement of %s", voters, electionLimit, outdated.Name, old)
	}
}

// rosterIsCommitted reports whether the cluster's servers are those of the roster, and all of them vote.
func (w *world) rosterIsCommitted() bool {
	client := w.client("operator", w.servers()...)
	defer func() { _ = client.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	isNonvoter := func(s *apiv1.ServerInfo) bool { return s.Role == apiv1.Role_NONVOTER }
	return retry(ctx, func(ctx context.Context) bool {
		resp, err := apiv1.NewClusterClient(client.Conn()).Status(ctx, &apiv1.StatusRequest{})
		return err == nil && len(resp.Servers) == len(w.servers()) && !slices.ContainsFunc(resp.Servers, isNonvoter)
	})
}
