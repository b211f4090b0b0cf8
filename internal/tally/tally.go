package tally

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"

	"github.com/berth/berth/lookupclient/apiv1"
)

// Cell stands for the placements that have the same kind, owner and phase.
type Cell struct {
	Kind string
	// Member and Incarnation are zero if there is no owner.
	Member      string
	Incarnation uint64
	// Phase is needed only for a grouping by phase.
	Phase apiv1.Placement_Phase
}

// Input is what a count is computed from.
type Input struct {
	// Counts has the placements that pass the request's filters. For a grouping by owner, it must ignore
	// the filter by member, because a share depends on what the other members own.
	Counts map[Cell]uint32
	// Members and Kinds are needed only for a grouping by owner. Kinds has those that the caller may see.
	Members []*apiv1.Member
	Kinds   []*apiv1.Kind
}

// ErrTooManyGroups means that a response would exceed the limit.
var ErrTooManyGroups = fmt.Errorf("the count has more than %d groups; name a kind or a member, or use fewer dimensions", groupsMax)

// Count returns the response to req, without its field Read. Its only error is [ErrTooManyGroups].
func (by Grouping) Count(req *apiv1.CountRequest, in *Input) (*apiv1.CountResponse, error) {
	c := &counter{Input: in, by: by, req: req, groups: map[groupKey]*apiv1.CountGroup{}}
	total, err := c.addCounts()
	if err != nil {
		return nil, err
	}
	resp := &apiv1.CountResponse{Count: &total}
	if len(by) == 0 {
		return resp, nil
	}
	if by.ByOwner() {
		if err := c.addEmptyMembers(); err != nil {
			return nil, err
		}
		c.addShares()
	}
	for _, key := range slices.SortedFunc(maps.Keys(c.groups), func(a, b groupKey) int { return slices.Compare(a[:], b[:]) }) {
		resp.Groups = append(resp.Groups, c.groups[key])
	}
	return resp, nil
}

// counter holds the groups of one count.
type counter struct {
	*Input
	by     Grouping
	req    *apiv1.CountRequest
	groups map[groupKey]*apiv1.CountGroup
}

func (c *counter) selects(member string) bool { return c.req.Member == "" || c.req.Member == member }

// add counts n placements in the group of a cell, which it creates if necessary.
func (c *counter) add(cell Cell, labels map[string]string, n uint32) error {
	key := c.by.keyOf(cell, labels)
	if c.groups[key] == nil {
		if len(c.groups) == groupsMax {
			return ErrTooManyGroups
		}
		c.groups[key] = c.by.newGroup(key)
	}
	*c.groups[key].Count += n
	return nil
}

func (c *counter) addCounts() (total uint32, err error) {
	labels := map[uint64]map[string]string{} // by incarnation
	for _, m := range c.Members {
		labels[m.Incarnation] = m.Labels
	}
	for cell, n := range c.Counts {
		if !c.selects(cell.Member) {
			continue
		}
		if err := c.add(cell, labels[cell.Incarnation], n); err != nil {
			return 0, err
		}
		total += n
	}
	return total, nil
}

// hosts yields each current member with each selected kind that it hosts.
func (c *counter) hosts() iter.Seq2[*apiv1.Member, *apiv1.Kind] {
	kinds := map[string]*apiv1.Kind{}
	for _, k := range c.Kinds {
		if c.req.Kind == "" || c.req.Kind == k.Name {
			kinds[k.Name] = k
		}
	}
	return func(yield func(*apiv1.Member, *apiv1.Kind) bool) {
		for _, m := range c.Members {
			current := m.State == apiv1.Member_LIVE || m.State == apiv1.Member_DRAINING || m.State == apiv1.Member_BLOCKED
			for _, name := range m.Kinds {
				if current && kinds[name] != nil && !yield(m, kinds[name]) {
					return
				}
			}
		}
	}
}

// addEmptyMembers gives each member a group. By phase, that is the group of the usual phase.
func (c *counter) addEmptyMembers() error {
	usual := apiv1.Placement_SETTLED
	if c.req.Unsettled {
		usual = apiv1.Placement_PENDING
	}
	for m, kind := range c.hosts() {
		if !c.selects(m.Name) {
			continue
		}
		if err := c.add(Cell{Kind: kind.Name, Member: m.Name, Phase: cmp.Or(c.req.Phase, usual)}, m.Labels, 0); err != nil {
			return err
		}
	}
	return nil
}

// addShares divides what the eligible members own of each kind among them, by weight. If members with
// the weights 100 and 300 own 50 and 30 carts, their shares are 20 and 60, and their multiples 2.5 and 0.5.
func (c *counter) addShares() {
	type host struct{ member, kind string }
	eligible := map[host]bool{}
	weights := map[string]float64{} // by kind
	for m, kind := range c.hosts() {
		if isEligible(m, kind) {
			eligible[host{m.Name, kind.Name}] = true
			weights[kind.Name] += float64(m.Weight)
		}
	}
	owned := map[string][apiv1.Placement_TOMBSTONE + 1]uint32{} // by kind and phase
	for cell, n := range c.Counts {
		if eligible[host{cell.Member, cell.Kind}] {
			phases := owned[cell.Kind]
			phases[cell.Phase] += n
			owned[cell.Kind] = phases
		}
	}
	shares := map[groupKey]float64{}
	for m, kind := range c.hosts() {
		if !c.selects(m.Name) || !isEligible(m, kind) {
			continue
		}
		for phase, n := range owned[kind.Name] {
			if n > 0 {
				cell := Cell{Kind: kind.Name, Member: m.Name, Phase: apiv1.Placement_Phase(phase)}
				shares[c.by.keyOf(cell, m.Labels)] += float64(n) * float64(m.Weight) / weights[kind.Name]
			}
		}
	}
	for key, g := range c.groups {
		if share := shares[key]; share > 0 {
			g.Share, g.Multiple = rounded(share), rounded(float64(g.GetCount())/share)
		}
	}
}

// isEligible reports whether a member that hosts a kind can get new placements of it.
func isEligible(m *apiv1.Member, kind *apiv1.Kind) bool {
	for name, want := range kind.Require {
		if value, ok := m.Labels[name]; !ok || value != want {
			return false
		}
	}
	return m.State == apiv1.Member_LIVE && !m.Cordoned
}

// rounded returns x with three decimals.
func rounded(x float64) *float64 { return new(math.Round(x*1000) / 1000) }
