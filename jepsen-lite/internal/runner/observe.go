package runner

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// callServer calls do with a client of s that dials from the server's own host, so network faults
// do not affect it.
func (k *cluster) callServer(s *server, do func(apiv1.ClusterClient) error) error {
	c, err := k.client(s)
	if err != nil {
		return err
	}
	return errors.Join(do(apiv1.NewClusterClient(c.Conn())), c.Close())
}

// client returns a client that is pinned to s and dials from its host.
func (k *cluster) client(s *server) (*lookupclient.Client, error) {
	dial := k.dial(s.Name)
	return lookupclient.Open(lookupclient.Config{
		Servers: []string{s.grpc}, ServersOnly: true, GiveUpAfter: 200 * time.Millisecond, TLS: k.certs.own,
		Dial: func(ctx context.Context, address string) (net.Conn, error) { return dial(ctx, "tcp", address) },
	})
}

const (
	// statusTimeout limits a status request, because a paused server does not respond.
	statusTimeout = 300 * time.Millisecond
	// observeInterval is how often each server's status is polled.
	observeInterval = 100 * time.Millisecond
)

// status returns the status that s reports.
func (k *cluster) status(ctx context.Context, s *server) (status *apiv1.ServerStatusResponse, err error) {
	err = k.callServer(s, func(api apiv1.ClusterClient) error {
		ctx, cancel := context.WithTimeout(ctx, statusTimeout)
		defer cancel()
		status, err = api.ServerStatus(ctx, &apiv1.ServerStatusRequest{})
		return err
	})
	return status, err
}

// observe polls and records the status of s until ctx is done.
func (k *cluster) observe(ctx context.Context, s *server) {
	c, err := k.client(s)
	if err != nil {
		k.config.Note("cannot observe %s: %v", s.Name, err)
		return
	}
	defer func() { _ = c.Close() }()
	api := apiv1.NewClusterClient(c.Conn())
	t := time.NewTicker(observeInterval)
	defer t.Stop()
	var seen lastStatus
	for {
		callCtx, cancel := context.WithTimeout(ctx, statusTimeout)
		status, err := api.ServerStatus(callCtx, &apiv1.ServerStatusRequest{})
		cancel()
		if err == nil {
			k.recordStatus(s, status, &seen)
			s.observed.Store(status)
		}
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
	}
}

// lastStatus is the status that was last recorded for a server, or zero if there is none.
type lastStatus struct {
	at     int64
	server history.Server
}

const (
	// repeatInterval is how often an unchanged status is recorded again. It is shorter than the gap
	// that the report shows as an unresponsive server.
	repeatInterval = 300 * time.Millisecond
	// leaseTolerance is how far the computed expiry of one read lease may vary between two
	// responses.
	leaseTolerance = 100 * time.Millisecond
)

// next converts a status received at time now, and reports whether it should be recorded. The lease
// expiry assumes an accurate clock. That is good enough, because it is only displayed.
func (l *lastStatus) next(now int64, status *apiv1.ServerStatusResponse) (history.Server, bool) {
	s := history.Server{
		Name: status.Name, Role: strings.ToLower(status.Role.String()),
		Term: status.Term, Leader: status.Leader, Applied: status.Index, Barrier: status.Barrier,
	}
	if left := status.ReadLease.AsDuration(); left > 0 {
		s.LeaseUntil = now + int64(left)
	}
	moved := s.LeaseUntil - l.server.LeaseUntil
	old := l.server
	isNew := s.Role != old.Role || s.Term != old.Term || s.Leader != old.Leader || s.Applied != old.Applied ||
		max(moved, -moved) > int64(leaseTolerance) || now-l.at >= int64(repeatInterval)
	if isNew {
		*l = lastStatus{now, s}
	}
	return s, isNew
}

// recordStatus records the status of s if it has changed, and tracks the leader.
func (k *cluster) recordStatus(s *server, status *apiv1.ServerStatusResponse, last *lastStatus) {
	if now, isNew := last.next(history.Clock(k.start)(), status); isNew {
		now.Name = s.Name
		k.rec.Record(history.Event{Server: &now})
		if status.Digest != "" && status.Index > 0 {
			k.rec.Record(history.Event{Digest: &history.Digest{Server: s.Name, Index: status.Index, Digest: status.Digest}})
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case status.Role == apiv1.Role_LEADER:
		k.mu.leader = s.Name
	case k.mu.leader == s.Name:
		k.mu.leader = ""
	}
}

// observeAll observes all servers, including those added later, until ctx is done.
func (k *cluster) observeAll(ctx context.Context) {
	seen := map[*server]bool{}
	done := make(chan struct{})
	running := 0
	t := time.NewTicker(observeInterval)
	defer t.Stop()
	for {
		for _, s := range k.currentServers() {
			if !seen[s] {
				seen[s] = true
				running++
				go func() {
					k.observe(ctx, s)
					done <- struct{}{}
				}()
			}
		}
		select {
		case <-t.C:
		case <-ctx.Done():
			for range running {
				<-done
			}
			return
		}
	}
}

// ready waits until every server is a voter and the leader counts all members as live, and reports
// whether that happened before ctx was done. It restarts a server that exited because of a disk
// fault, which can happen even after the fault has ended. It returns false immediately if a server
// has crashed.
func (k *cluster) ready(ctx context.Context) bool {
	crashed := false
	return k.await(ctx, func() bool {
		for _, s := range k.currentServers() {
			if s.ExitStatus() != "" && !s.exitAllowed() {
				crashed = true
				return true
			}
			if err := k.ensureRunning(s.Name); err != nil || !k.isVoter(ctx, s) {
				return false
			}
		}
		s := k.server(k.Leader())
		if s == nil {
			return false
		}
		live := 0
		err := k.callServer(s, func(api apiv1.ClusterClient) error {
			ctx, cancel := context.WithTimeout(ctx, operateTimeout)
			defer cancel()
			status, err := api.Status(ctx, &apiv1.StatusRequest{})
			live = int(status.GetMembersLive())
			return err
		})
		return err == nil && live >= len(k.members)+len(k.config.Scenario.agents)
	}) && !crashed
}
