package runner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/workload"
	"github.com/berth/berth/lookupclient/apiv1"
)

// probe reads once from every server. That includes added servers, to which no client is pinned.
func (r *run) probe(ctx context.Context) error {
	for _, s := range r.currentServers() {
		c, err := r.client(s)
		if err != nil {
			return err
		}
		workload.ReadOne(ctx, r.rec, apiv1.NewPlacementsClient(c.Conn()), s.Name, identityKind, r.clients.Keys()[0])
		if err := c.Close(); err != nil {
			return err
		}
	}
	return nil
}

// finalReads reads every identity and the whole state from every server, and records all digests at
// one index.
func (r *run) finalReads(ctx context.Context) error {
	steps := []func(context.Context) error{r.readIdentities}
	for range exportRounds {
		steps = append(steps, r.exportAll)
	}
	for _, step := range append(steps, r.recordFinalDigests) {
		ctx, cancel := context.WithTimeout(ctx, finalTimeout)
		err := step(ctx)
		late := errors.Is(ctx.Err(), context.DeadlineExceeded)
		cancel()
		if err != nil && late {
			return timingError{err}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readIdentities reads every identity from every server.
//
// It reads from the first server again at the end, because an identity that the last server lacks
// is only shown to be lost if a later read returns it. It then waits for the unsettled identities,
// which no client is changing at this point.
func (r *run) readIdentities(ctx context.Context) error {
	servers := r.currentServers()
	var unsettled []string
	for _, s := range append(servers, servers[0]) {
		var err error
		if unsettled, err = r.readAll(ctx, s, r.clients.Keys()); err != nil {
			return err
		}
	}
	return r.awaitSettled(ctx, servers[0], unsettled)
}

// readAll reads identities from a server and returns the keys of those that are being activated or
// released.
func (r *run) readAll(ctx context.Context, s *server, keys []string) (unsettled []string, err error) {
	c, err := r.client(s)
	if err != nil {
		return nil, err
	}
	unsettled, err = workload.ReadAll(ctx, r.rec, apiv1.NewPlacementsClient(c.Conn()), s.Name, identityKind, keys)
	if err = errors.Join(err, c.Close()); err != nil {
		return nil, fmt.Errorf("read all identities from %s: %w", s.Name, err)
	}
	return unsettled, nil
}

// awaitSettled polls a server until the given identities are settled or absent.
func (r *run) awaitSettled(ctx context.Context, s *server, unsettled []string) error {
	if len(unsettled) == 0 {
		return nil
	}
	waiting, cancel := context.WithTimeout(ctx, healTimeout)
	defer cancel()
	if !r.await(waiting, func() bool {
		left, err := r.readAll(waiting, s, unsettled)
		if err == nil {
			unsettled = left
		}
		return err == nil && len(left) == 0
	}) {
		return fmt.Errorf("%v after the last request, these identities are still being activated or released: %s",
			healTimeout, strings.Join(unsettled, ", "))
	}
	return nil
}

// exportRounds is how many times the final phase exports the state of all servers. Each export
// requests a fresh index, so it takes several rounds for two exports to share one.
const exportRounds = 5

// exportAll exports the state of all servers concurrently.
func (r *run) exportAll(ctx context.Context) error {
	servers := r.currentServers()
	errs := make([]error, len(servers))
	var group sync.WaitGroup
	for i, s := range servers {
		group.Go(func() {
			c, err := r.client(s)
			if err == nil {
				_, _, err = workload.Export(ctx, r.rec, s.Name, c.Conn())
				err = errors.Join(err, c.Close())
			}
			errs[i] = err
		})
	}
	group.Wait()
	return errors.Join(errs...)
}

// recordFinalDigests waits until all servers report the same index, and records their digests.
func (r *run) recordFinalDigests(ctx context.Context) error {
	var apis []apiv1.ClusterClient // opened once: handshakes take longer than an index lasts
	for _, s := range r.currentServers() {
		c, err := r.client(s)
		if err != nil {
			return err
		}
		defer func() { _ = c.Close() }()
		apis = append(apis, apiv1.NewClusterClient(c.Conn()))
	}
	var last []*apiv1.ServerStatusResponse
	same := r.await(ctx, func() bool {
		last = nil
		for _, api := range apis {
			status, err := api.ServerStatus(ctx, &apiv1.ServerStatusRequest{})
			if err != nil || status.Digest == "" {
				return false
			}
			last = append(last, status)
		}
		return !slices.ContainsFunc(last, func(x *apiv1.ServerStatusResponse) bool { return x.Index != last[0].Index })
	})
	if !same {
		return fmt.Errorf("the servers did not reach the same index within %v", finalTimeout)
	}
	for _, x := range last {
		r.rec.Record(history.Event{Digest: &history.Digest{Server: x.Name, Index: x.Index, Digest: x.Digest, Final: true}})
	}
	return nil
}
