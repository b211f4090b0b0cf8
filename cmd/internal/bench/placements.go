package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

const (
	// IdentitiesMax bounds the identities of a run. Each costs memory on all servers until Cleanup.
	IdentitiesMax = 1_000_000
	// MembersMax bounds the members that a run hosts.
	MembersMax = 100

	// memberAddress is reserved by RFC 2606. The members of a run serve no requests.
	memberAddress = "berth-bench.invalid:1"
)

var (
	// ErrKindInUse is the error of Setup if the run is to host members but others already host
	// [Kind]. The two groups would receive each other's identities.
	ErrKindInUse = errors.New("another member hosts the kind " + Kind)
	// ErrNoMembers is the error of Setup if neither the run nor any live member hosts [Kind].
	ErrNoMembers = errors.New("no member hosts the kind " + Kind)
)

// Place returns a workload in which each operation places a new identity. It hosts the given number
// of members; with zero it relies on existing ones. If batched is set, it calls PlaceAll.
func Place(env Env, members int, batched bool) Workload {
	return &placeWorkload{identitySet{Env: env, memberCount: members}, batched}
}

type placeWorkload struct {
	identitySet
	batched bool
}

func (w *placeWorkload) Call(ctx context.Context, first int64, n int) []error {
	if w.batched {
		return w.placeAll(ctx, first, n)
	}
	_, _, err := w.Client.Place(ctx, w.identity(first))
	return failures(err)
}

// Lookup returns a workload that places the given number of identities during Setup and then looks
// them up in turn. It hosts members as [Place] does.
func Lookup(env Env, members, identities int) Workload {
	return &lookupWorkload{identitySet{Env: env, memberCount: members}, identities}
}

type lookupWorkload struct {
	identitySet
	size int
}

func (w *lookupWorkload) Setup(ctx context.Context) error {
	if err := w.identitySet.Setup(ctx); err != nil {
		return err
	}
	for first := 0; first < w.size && ctx.Err() == nil; first += lookupclient.BatchMax {
		call, cancel := detach(ctx, w.Timeout)
		errs := w.placeAll(call, int64(first), min(lookupclient.BatchMax, w.size-first))
		cancel()
		if len(errs) > 0 {
			return errs[0]
		}
	}
	return ctx.Err()
}

func (w *lookupWorkload) Call(ctx context.Context, op int64, _ int) []error {
	_, err := w.Client.Lookup(ctx, w.identity(op%int64(w.size)))
	return failures(err)
}

// identitySet is the identities of a run and the members that it hosts for them.
type identitySet struct {
	Env
	memberCount int
	members     []*lookupclient.Member
	dirty       bool // The run may have changed the cluster.
}

func (s *identitySet) identity(n int64) placement.Identity {
	return placement.Identity{Kind: Kind, Key: s.prefix() + strconv.FormatInt(n, 10)}
}

// Setup joins the members.
func (s *identitySet) Setup(ctx context.Context) error {
	if err := s.checkHosts(ctx); err != nil {
		return err
	}
	s.dirty = true
	for i := 0; i < s.memberCount && ctx.Err() == nil; i++ {
		call, cancel := detach(ctx, s.Timeout)
		m, err := s.Client.Join(call, lookupclient.MemberConfig{
			Name: placement.MemberID(s.prefix() + strconv.Itoa(i+1)), Address: memberAddress,
			Kinds: map[string]lookupclient.Kind{Kind: {}}, Now: s.Now,
		})
		cancel()
		if err != nil {
			return err
		}
		s.members = append(s.members, m)
	}
	return ctx.Err()
}

// checkHosts checks that other members host the kind if and only if the run hosts none.
func (s *identitySet) checkHosts(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	members, err := s.listMembers(ctx)
	if err != nil {
		return err
	}
	host := slices.IndexFunc(members, func(m *apiv1.Member) bool {
		return m.State == apiv1.Member_LIVE && slices.Contains(m.Kinds, Kind)
	})
	switch {
	case s.memberCount > 0 && host >= 0:
		return fmt.Errorf("%w: %s", ErrKindInUse, members[host].Name)
	case s.memberCount == 0 && host < 0:
		return ErrNoMembers
	}
	return nil
}

func (s *identitySet) listMembers(ctx context.Context) ([]*apiv1.Member, error) {
	resp, err := apiv1.NewMembersClient(s.Client.Conn()).ListMembers(ctx, &apiv1.ListMembersRequest{})
	return resp.GetMembers(), err
}

// placeAll places n identities and returns one error for each that failed.
func (s *identitySet) placeAll(ctx context.Context, first int64, n int) []error {
	ids := make([]placement.Identity, n)
	for i := range ids {
		ids[i] = s.identity(first + int64(i))
	}
	results, err := s.Client.PlaceAll(ctx, ids)
	var errs []error
	for i := range ids {
		if i >= len(results) {
			errs = append(errs, err)
		} else if results[i].Err != nil {
			errs = append(errs, results[i].Err)
		}
	}
	return errs
}
