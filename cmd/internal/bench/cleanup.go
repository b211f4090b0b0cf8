package bench

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

const (
	// removalsInFlight bounds the concurrent removals. The API has no batch call for them.
	removalsInFlight = 128
	listPageSize     = 1000
	retryInterval    = 100 * time.Millisecond
)

// Cleanup makes the members leave, which releases what they own. It then removes every identity
// that the cluster still lists with the run's prefix. It relies on that list, not on the results
// of the calls, because a call that failed may have placed its identity.
func (s *identitySet) Cleanup(ctx context.Context) error {
	if !s.dirty {
		return nil
	}
	s.leave(ctx)
	var errs []error
	if err := retry(ctx, s.checkMembersGone); err != nil {
		errs = append(errs, fmt.Errorf("members %s* may remain until their leases expire: %w", s.prefix(), err))
	}
	if err := retry(ctx, s.sweep); err != nil {
		errs = append(errs, fmt.Errorf("identities %s/%s* may remain: %w", Kind, s.prefix(), err))
	}
	return errors.Join(errs...)
}

// leave stops the members, within half of the time that is left. If a member fails to leave, its
// lease expires during the other half, with the same result.
func (s *identitySet) leave(ctx context.Context) {
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	var tasks sync.WaitGroup
	for _, m := range s.members {
		tasks.Go(func() {
			_ = m.Leave(ctx) // checkMembersGone verifies the result.
			m.Close()
		})
	}
	tasks.Wait()
}

// checkMembersGone also finds a member whose Join timed out but took effect.
func (s *identitySet) checkMembersGone(ctx context.Context) error {
	if s.memberCount == 0 {
		return nil
	}
	members, err := s.listMembers(ctx)
	for _, m := range members {
		if strings.HasPrefix(m.Name, s.prefix()) {
			return fmt.Errorf("the cluster still lists %s", m.Name)
		}
	}
	return err
}

// sweep removes the run's identities. It returns nil only if it found none.
func (s *identitySet) sweep(ctx context.Context) error {
	slots := make(chan struct{}, removalsInFlight)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	req := &apiv1.ListRequest{Kind: Kind, Prefix: s.prefix(), PageSize: listPageSize}
	found := 0
	for {
		page, err := apiv1.NewPlacementsClient(s.Client.Conn()).List(ctx, req)
		if err != nil {
			return err
		}
		found += len(page.Placements)
		for _, p := range page.Placements {
			if p.Phase == apiv1.Placement_TOMBSTONE { // Its removal is in progress.
				continue
			}
			slots <- struct{}{}
			tasks.Go(func() {
				// The next sweep verifies the result.
				_ = s.Client.Remove(ctx, placement.Identity{Kind: p.Kind, Key: p.Key}, 0, nil)
				<-slots
			})
		}
		req.PageToken = page.NextPageToken
		if req.PageToken == "" {
			break
		}
	}
	if found > 0 {
		return fmt.Errorf("the cluster last listed %d of them", found)
	}
	return nil
}

// retry calls f until it succeeds or ctx is done. It returns the last error that the end of ctx
// did not cause, if there is one.
func retry(ctx context.Context, f func(context.Context) error) error {
	var last error
	for {
		err := f(ctx)
		if err == nil || errors.Is(err, lookupclient.ErrClusterMismatch) {
			return err
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if !ctxtime.Wait(ctx, retryInterval) {
			return last
		}
	}
}
