package rebalance

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

const (
	keepaliveEvery = ttl / 4
	// rolloutStep is the time in which a rollout replaces one member.
	rolloutStep = 20 * time.Second
	// healthyShares is how many shares a healthy member can serve to callers that wait.
	healthyShares = 8
)

// replay runs a [workload] in a [world]. Equal arguments give equal results.
type replay struct {
	*world
	workload workload
	// Only a replay with the rebalancer draws noise, so the shifts need their own source to be the
	// same without it.
	shifts, noise *rand.Rand
	rebalanced    bool
	elapsed       time.Duration

	machines []*machine
	joined   int
	keys     []replayKey
	ranking  []*replayKey   // busiest first
	located  *snapshot.View // the view from which the keys have their machines

	requests, failed float64
	busiestShares    []float64 // one for each keepalive
}

// machine runs one member at a time.
type machine struct {
	member *placement.Member // nil if it runs none
	weight float64
	// demand and served are requests per second, as of the latest keepalive.
	demand, served float64
	report         RequestReport
}

type replayKey struct {
	id   placement.Identity
	rate float64  // without the job
	on   *machine // nil unless it runs
	// counts has the requests that its owner has seen in the previous and the current period.
	counts [2]uint64
}

func newReplay(t *testing.T, l workload, rebalanced bool) *replay {
	r := &replay{
		world: newWorld(t), workload: l, rebalanced: rebalanced,
		shifts: rand.New(rand.NewPCG(l.seed, 2)), noise: rand.New(rand.NewPCG(l.seed, 3)),
	}
	if rebalanced {
		r.do(&fsm.SetKind{Kind: "cart", Settings: placement.KindSettings{Rebalance: true, RebalanceBy: placement.RebalanceByRequests}})
	}
	for _, weight := range l.weights {
		r.machines = append(r.machines, &machine{weight: float64(weight)})
	}
	for _, m := range r.machines[:l.members] {
		r.startMember(m)
	}
	r.keys = make([]replayKey, l.keys)
	var places []fsm.Body
	for i, rate := range l.ratesByRank() {
		r.keys[i] = replayKey{id: placement.Identity{Kind: "cart", Key: fmt.Sprint(r.shifts.Uint64())}, rate: rate}
		r.ranking = append(r.ranking, &r.keys[i])
		places = append(places, &fsm.Place{Identity: r.keys[i].id})
	}
	r.do(places...)
	r.obey()
	r.keepalive, r.idleWait = r.advance, time.Hour // report wakes the balancer
	return r
}

// startMember starts a member on a machine, and then stops the previous one.
func (r *replay) startMember(m *machine) {
	r.joined++
	name := placement.MemberID(fmt.Sprint("m", r.joined))
	r.join(uint32(100*m.weight), name)
	r.stopMember(m)
	m.member = r.view.Roster.Find(name)
}

func (r *replay) stopMember(m *machine) {
	if m.member != nil {
		r.do(&fsm.Leave{Incarnation: m.member.Incarnation})
	}
	m.member = nil
}

// advance runs the time between two keepalives.
func (r *replay) advance() {
	r.elapsed += keepaliveEvery
	for _, e := range r.workload.events {
		r.runEvent(e)
	}
	r.shift()
	r.locateKeys()
	r.serve()
	if r.rebalanced {
		r.report()
	}
}

func (r *replay) runEvent(e event) {
	switch since := r.elapsed - e.at; {
	case e.what == rollout && since >= 0 && since%rolloutStep == 0:
		if i := int(since / rolloutStep); i < len(r.machines) && r.machines[i].member != nil {
			r.startMember(r.machines[i])
		}
	case since != 0:
	case e.what == drain:
		r.stopMember(r.machines[1])
	case e.what == scaleOut:
		for _, m := range r.machines[r.workload.members:] {
			r.startMember(m)
		}
	case e.what == leaderChange:
		r.balancer = New(ttl)
	}
}

func (r *replay) shift() {
	if every := r.workload.shiftEvery; every == 0 || r.elapsed%every != 0 {
		return
	}
	for rank := range r.workload.shifting {
		other := r.shifts.IntN(len(r.ranking))
		a, b := r.ranking[rank], r.ranking[other]
		a.rate, b.rate = b.rate, a.rate
		r.ranking[rank], r.ranking[other] = b, a
	}
}

// jobRate returns the requests per second that the job now sends to each key.
func (r *replay) jobRate() float64 {
	l := &r.workload
	if l.jobEvery == 0 || r.elapsed%l.jobEvery >= l.jobTakes {
		return 0
	}
	return 1 / l.jobTakes.Seconds()
}

// locateKeys places the keys that are requested and have no owner, and finds each key's machine.
func (r *replay) locateKeys() {
	var places []fsm.Body
	r.followView()
	job := r.jobRate()
	for i := range r.keys {
		if k := &r.keys[i]; k.on == nil && k.rate+job > 0 {
			places = append(places, &fsm.Place{Identity: k.id})
		}
	}
	r.do(places...)
	r.followView()
}

func (r *replay) followView() {
	if r.located == r.view {
		return
	}
	r.located = r.view
	for i := range r.keys {
		k := &r.keys[i]
		var on *machine
		if _, owner := r.view.Lookup(k.id); owner != nil {
			runsOwner := func(m *machine) bool { return m.member != nil && m.member.Incarnation == owner.Incarnation }
			on = r.machines[slices.IndexFunc(r.machines, runsOwner)]
		}
		if on != k.on {
			k.on, k.counts = on, [2]uint64{}
		}
	}
}

// serve sets the members' rates, and adds them to the results. It uses expected values, so that two
// replays differ only by the moves.
func (r *replay) serve() {
	var total, weights float64
	for _, m := range r.machines {
		m.demand = 0
		if m.member != nil {
			weights += m.weight
		}
	}
	job := r.jobRate()
	for i := range r.keys {
		k := &r.keys[i]
		total += k.rate + job
		if k.on != nil {
			k.on.demand += k.rate + job
		}
	}
	var served, busiest float64
	for i, m := range r.machines {
		share := total * m.weight / weights
		m.served = r.servedRate(i, m.demand, share)
		served += m.served
		busiest = max(busiest, m.served/share)
	}
	// A request that a waiting caller had no time to send counts as failed too.
	r.requests += total
	r.failed += total - served
	r.busiestShares = append(r.busiestShares, busiest)
}

// servedRate returns how much of its demand a machine serves. Its member counts no more than that.
func (r *replay) servedRate(machine int, demand, share float64) float64 {
	l := &r.workload
	capacity := healthyShares * share
	if machine == l.faulty && r.elapsed >= l.faultAt {
		capacity = l.faultyShares * share
	}
	if l.callersWait && capacity > 0 {
		return demand / (1 + demand/capacity) // the response time grows with the demand
	}
	return min(demand, capacity)
}

// report draws the requests that each member has seen, and reports them as a member does.
func (r *replay) report() {
	job := r.jobRate()
	newPeriod := r.elapsed%(3*ttl) == 0
	for i := range r.keys {
		k := &r.keys[i]
		if newPeriod {
			k.counts = [2]uint64{k.counts[1], 0}
		}
		if m := k.on; m != nil && m.served > 0 && k.rate+job > 0 {
			seconds := keepaliveEvery.Seconds() * m.served / m.demand
			n := poisson(r.noise, k.rate*seconds)
			if job > 0 {
				n += uint64(job*seconds + r.noise.Float64())
			}
			k.counts[1] += n
			m.report.Count += n
		}
	}
	// Listing the keys and planning take most of the test's time, so both happen once for each lease.
	if r.elapsed%ttl == ttl/2 {
		r.listBusiest()
		r.nextStep = r.now
	}
	for _, m := range r.machines {
		if m.member != nil {
			m.report.Kind, m.report.At, m.report.Period = "cart", r.now, keepaliveEvery
			r.balancer.ReportRequests(m.member.Incarnation, m.report)
			m.report = RequestReport{}
		}
	}
}

func (r *replay) listBusiest() {
	for i := range r.keys {
		k := &r.keys[i]
		if n := k.counts[0] + k.counts[1]; n > 0 {
			k.on.report.Busiest = append(k.on.report.Busiest, KeyCount{k.id.Key, n})
			k.on.report.BusiestOf += n
		}
	}
	for _, m := range r.machines {
		slices.SortFunc(m.report.Busiest, func(a, b KeyCount) int { return cmp.Compare(b.Count, a.Count) })
		m.report.Busiest = m.report.Busiest[:min(len(m.report.Busiest), 64)]
	}
}

// failedPart returns the part of all requests that has failed.
func (r *replay) failedPart() float64 { return r.failed / r.requests }

// meanBusiest returns the shares that the busiest member has served, on average over the time.
func (r *replay) meanBusiest() (mean float64) {
	for _, shares := range r.busiestShares {
		mean += shares / float64(len(r.busiestShares))
	}
	return mean
}

// restarts returns how often the rebalancer has restarted an identity, on average.
func (r *replay) restarts() float64 { return float64(len(r.moves)) / float64(len(r.keys)) }

// excess returns by how many shares the busiest member now exceeds one share, or the shares of the
// busiest key on that key's member, whichever is more.
func (r *replay) excess() float64 {
	var total, weights float64
	for _, m := range r.machines[:r.workload.members] {
		total += m.demand
		weights += m.weight
	}
	least := 1.0
	for _, k := range r.keys {
		if k.on != nil {
			least = max(least, k.rate/(total*k.on.weight/weights))
		}
	}
	return r.busiestShares[len(r.busiestShares)-1] - least
}
