package api_test

import (
	"fmt"
	"path"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/snapshot"
)

// A call on the session of a restore needs the role operator, so it is logged however it reaches the leader.
func TestRolesAudit_RestoreSession(t *testing.T) {
	nodetest.WithRoles(t, 3, nil, func(t *testing.T, c *nodetest.RoleCluster) {
		save := func() *snapshot.View {
			backup := c.Caller(c.Leader(nil), c.Issue("hourly", mtls.Profile{Role: role.Backup}))
			resp := nodetest.Must(backup.RawHTTP.Get("https://" + backup.Host + ":7422/v1/snapshot"))
			defer func() { _ = resp.Body.Close() }()
			return nodetest.Must(snapshot.Decode(resp.Body))
		}
		time.Sleep(time.Second)
		holder := c.Caller(c.Leader(nil), c.Issue("ann", mtls.Profile{Role: role.Client}))
		open := &apiv1.OpenSessionRequest{Holder: "h", Ttl: durationpb.New(5 * time.Minute)} // the wait lasts that long
		nodetest.Must(apiv1.NewSessionsClient(holder).OpenSession(t.Context(), open))
		c.RestoreKeepingLocks(save())
		time.Sleep(30 * time.Second)
		_, wait, _ := fsm.FormerHolders(save())
		session, leader := uint64(wait.Session), c.Leader(nil)
		files := c.Issue("olga", mtls.Profile{Role: role.Operator})
		direct, forwarded := c.Caller(leader, files), c.Caller(c.Others(leader)[0], files)
		wantLines := func(method string, want int) {
			t.Helper()
			if got := c.Logged(`audit: action: caller=olga role=operator .*method=` + method); got != want {
				t.Errorf("got %d lines for %q, want %d", got, method, want)
			}
		}

		_ = direct.Call(t.Context(), apiv1.Sessions_KeepSession_FullMethodName, &apiv1.KeepSessionRequest{Session: session + 1})
		wantLines("", 0)

		// Calls that fail are logged too, so their results do not matter.
		acquire := &apiv1.AcquireLockRequest{Name: "job", Session: session}
		release := &apiv1.ReleaseLockRequest{Name: "job", Session: session}
		for method, req := range map[string]proto.Message{
			apiv1.Sessions_KeepSession_FullMethodName: &apiv1.KeepSessionRequest{Session: session},
			apiv1.Locks_RenewLock_FullMethodName:      &apiv1.RenewLockRequest{Name: "job", Session: session},
			apiv1.Locks_AcquireLock_FullMethodName:    acquire,
			apiv1.Locks_ReleaseLock_FullMethodName:    release,
		} {
			_ = direct.Call(t.Context(), method, req)
			_ = forwarded.Call(t.Context(), method, req)
			wantLines(path.Base(method), 2)
		}
		for _, caller := range []*nodetest.Caller{direct, forwarded} {
			_ = caller.CallPipelined(&apiv1.Call{AcquireLock: acquire})
			_ = caller.CallPipelined(&apiv1.Call{ReleaseLock: release})
		}
		wantLines("AcquireLock", 4)
		wantLines("ReleaseLock", 4)
		direct.Fetch("DELETE", fmt.Sprint("/v1/sessions/", session), "")
		wantLines(fmt.Sprint("CloseSession result=OK session=", session), 1)
	})
}
