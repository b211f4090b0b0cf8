package main

import (
	"context"
	"os/exec"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/lookupclient/apiv1"
)

// fakeLockServer is a server that grants a lock after a delay, and can report it as lost on
// renewal.
type fakeLockServer struct {
	apiv1.UnimplementedLocksServer
	takes time.Duration
	lost  bool

	renewed []*apiv1.RenewLockRequest
}

func (l *fakeLockServer) AcquireLock(_ context.Context, req *apiv1.AcquireLockRequest) (*apiv1.AcquireLockResponse, error) {
	time.Sleep(l.takes)
	return &apiv1.AcquireLockResponse{Name: req.Name, Token: 5, Session: 7, Held: true, Ttl: req.Ttl}, nil
}

func (l *fakeLockServer) RenewLock(_ context.Context, req *apiv1.RenewLockRequest) (*apiv1.RenewLockResponse, error) {
	l.renewed = append(l.renewed, req)
	if l.lost {
		return nil, apiv1.Status(apiv1.ReasonLockLost, "it was broken", nil, 0).Err()
	}
	return &apiv1.RenewLockResponse{Token: req.Token, Ttl: durationpb.New(time.Second)}, nil
}

// After a wait, the lock is renewed before it is printed, so that its TTL does not count from the
// start of the wait.
func TestLockAcquire_RenewsAfterWait(t *testing.T) {
	for name, tt := range map[string]struct {
		fakeLockServer fakeLockServer
		renewed        bool
		printed        string
	}{
		"free":                 {fakeLockServer{}, false, "nightly"},
		"after a wait":         {fakeLockServer{takes: 1100 * time.Millisecond}, true, "nightly"},
		"lost during the wait": {fakeLockServer{takes: 1100 * time.Millisecond, lost: true}, true, ""},
	} {
		t.Run(name, func(t *testing.T) {
			register := func(g *grpc.Server) { apiv1.RegisterLocksServer(g, &tt.fakeLockServer) }
			status, out, stderr := runAgainst(t, register, "lock", "acquire", "nightly", "--ttl", "10s", "--wait", "10s")
			if (status != 0) != tt.fakeLockServer.lost || tt.fakeLockServer.lost && !strings.Contains(stderr, "LOCK_LOST") {
				t.Errorf("got status %d and %q, want LOCK_LOST only if the lock was lost", status, stderr)
			}
			if !strings.Contains(out, tt.printed) || tt.printed == "" && out != "" {
				t.Errorf("output:\n%s\nwant %q", out, tt.printed)
			}
			renewed := tt.fakeLockServer.renewed
			if (len(renewed) == 1) != tt.renewed || tt.renewed && (renewed[0].Name != "nightly" || renewed[0].Session != 7 || renewed[0].Token != 5) {
				t.Errorf("renewals = %v, want one of the granted lock only after a wait", renewed)
			}
		})
	}
}

// hangingLockServer is a fakeLockServer that opens a session and then stops responding.
type hangingLockServer struct {
	fakeLockServer
	apiv1.UnimplementedSessionsServer
}

func (*hangingLockServer) OpenSession(_ context.Context, req *apiv1.OpenSessionRequest) (*apiv1.OpenSessionResponse, error) {
	return &apiv1.OpenSessionResponse{Session: &apiv1.Session{Id: 7, Ttl: req.Ttl}}, nil
}

func (*hangingLockServer) KeepSession(ctx context.Context, _ *apiv1.KeepSessionRequest) (*apiv1.KeepSessionResponse, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func (*hangingLockServer) CloseSession(ctx context.Context, _ *apiv1.CloseSessionRequest) (*apiv1.CloseSessionResponse, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// serveHangingLocks runs a hangingLockServer until the test ends, and returns its address.
func serveHangingLocks(t *testing.T) string { return serveLocks(t, &hangingLockServer{}) }

func serveLocks(t *testing.T, server interface {
	apiv1.LocksServer
	apiv1.SessionsServer
}) string {
	t.Helper()
	return serveLoopback(t, func(s *grpc.Server) {
		apiv1.RegisterLocksServer(s, server)
		apiv1.RegisterSessionsServer(s, server)
	})
}

// After losing the lock, berth exits when the command has stopped. It does not wait --timeout for
// an unreachable cluster.
func TestLockRun_ExitsWithoutCluster(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), scriptTimeout) // shorter than --timeout
	defer cancel()
	c := exec.CommandContext(ctx, executable, "lock", "run", "nightly", "--server", serveHangingLocks(t), "--timeout", "1m", "--ttl", "1s", "--", "sleep", "1000")
	if out, err := c.CombinedOutput(); c.ProcessState.ExitCode() != cli.ExitLost {
		t.Errorf("berth exited with %v, want the status of a lost lock; output:\n%s", err, out)
	}
}
