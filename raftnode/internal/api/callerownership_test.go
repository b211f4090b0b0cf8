package api_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
	"github.com/berth/berth/snapshot"
)

// ownerCluster is a cluster of three servers with TLS.
type ownerCluster struct {
	*raftnodetest.Cluster
	t       *testing.T
	ctx     context.Context
	ca      *mtls.Authority
	clients []*lookupclient.Client
}

// withOwners runs f on a cluster. levels overrides the feature levels of its servers, by name.
func withOwners(t *testing.T, levels map[string]uint32, f func(t *testing.T, c *ownerCluster)) {
	c, dir := &ownerCluster{t: t}, t.TempDir()
	nodetest.WithCluster(t, 3, func(config *raftnode.Config) {
		if c.ca == nil {
			var err error
			c.ca, _, err = mtls.OpenAuthority(dir)
			c.check(err)
		}
		config.TLS = c.issue(config.Name, mtls.Profile{Hosts: []string{config.Name}, Role: role.Server})
		config.Insecure, config.Seams.FeatureLevel = false, levels[config.Name]
	}, func(t *testing.T, cluster *raftnodetest.Cluster) {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
		defer cancel()
		c.Cluster, c.t, c.ctx = cluster, t, ctx
		defer func() {
			for _, client := range c.clients {
				_ = client.Close()
			}
		}()
		c.Leader(nil)
		time.Sleep(5 * time.Second) // all servers register
		f(t, c)
	})
}

// ownerRoles holds the roles of the callers.
var ownerRoles = map[string]role.Role{"ann": role.Member, "bob": role.Member, "ops": role.Operator, "admin": role.Admin}

func (c *ownerCluster) issue(name string, p mtls.Profile) mtls.Files {
	files, err := c.ca.IssueProfile(name, time.Hour, p)
	c.check(err)
	return files
}

// as returns a client of the servers with a new certificate for name.
func (c *ownerCluster) as(name string, servers ...*raftnodetest.Server) *lookupclient.Client {
	c.t.Helper()
	config := lookupclient.Config{ServersOnly: true, TLS: c.issue(name, mtls.Profile{Role: ownerRoles[name]}), Dial: c.Network.Host(name).Dial}
	for _, s := range servers {
		config.Servers = append(config.Servers, s.Host+":7420")
	}
	client, err := lookupclient.Open(config)
	c.check(err)
	c.clients = append(c.clients, client)
	return client
}

func (c *ownerCluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// wantDenied checks that err rejects bob at the first attempt, and names ann as the owner.
func (c *ownerCluster) wantDenied(what string, err error) {
	c.t.Helper()
	if e, ok := errors.AsType[*lookupclient.Error](err); !errors.Is(err, lookupclient.ErrPermissionDenied) || !ok || e.Attempts > 1 || !strings.Contains(e.Message, `belongs to "ann", not to "bob"`) {
		c.t.Errorf("%s: got %v, want ErrPermissionDenied that names ann, at the first attempt", what, err)
	}
}

func (c *ownerCluster) openSession(client *lookupclient.Client) *apiv1.Session {
	c.t.Helper()
	resp, err := apiv1.NewSessionsClient(client.Conn()).OpenSession(c.ctx, &apiv1.OpenSessionRequest{Holder: "h", Ttl: durationpb.New(time.Minute)})
	c.check(err)
	return resp.Session
}

func (c *ownerCluster) join(client *lookupclient.Client) (*lookupclient.Member, error) {
	return client.Join(c.ctx, lookupclient.MemberConfig{Name: "m1", Address: "m1:1", Now: nodetest.MemberNow, Kinds: map[string]lookupclient.Kind{
		"file": {Run: func(a *lookupclient.Activation) { <-a.Context().Done() }},
	}})
}

func (c *ownerCluster) save() *snapshot.View {
	c.t.Helper()
	stream, err := apiv1.NewSnapshotsClient(c.as("admin", c.Leader(nil)).Conn()).Save(c.ctx, &apiv1.SaveRequest{})
	c.check(err)
	var file bytes.Buffer
	for {
		part, err := stream.Recv()
		if err == io.EOF {
			v, err := snapshot.Decode(&file)
			c.check(err)
			return v
		}
		c.check(err)
		file.Write(part.Data)
	}
}

func TestOwnership_Session(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	withOwners(t, nil, func(t *testing.T, c *ownerCluster) {
		ann := c.as("ann", c.Others(c.Leader(nil))[0])
		id := c.openSession(ann).Id
		_, err := apiv1.NewLocksClient(ann.Conn()).AcquireLock(c.ctx, &apiv1.AcquireLockRequest{Name: "job", Session: id})
		c.check(err)

		verify := func(when string) {
			for _, s := range c.Others() {
				conn := c.as("bob", s).Conn()
				locks, sessions := apiv1.NewLocksClient(conn), apiv1.NewSessionsClient(conn)
				_, err := sessions.KeepSession(c.ctx, &apiv1.KeepSessionRequest{Session: id})
				c.wantDenied(when+": keep", err)
				_, err = locks.RenewLock(c.ctx, &apiv1.RenewLockRequest{Name: "job", Session: id})
				c.wantDenied(when+": renew", err)
				_, err = locks.ReleaseLock(c.ctx, &apiv1.ReleaseLockRequest{Name: "job", Session: id, Close: true})
				c.wantDenied(when+": release and close", err)
				_, err = sessions.CloseSession(c.ctx, &apiv1.CloseSessionRequest{Session: id})
				c.wantDenied(when+": close", err)
				_, err = locks.AcquireLock(c.ctx, &apiv1.AcquireLockRequest{Name: "other", Session: id})
				c.wantDenied(when+": acquire", err)
			}
			// A renewed certificate has another key, and the same name.
			conn := c.as("ann", c.Others(c.Leader(nil))[0]).Conn()
			_, err := apiv1.NewLocksClient(conn).RenewLock(c.ctx, &apiv1.RenewLockRequest{Name: "job", Session: id})
			c.check(err)
			list, err := apiv1.NewSessionsClient(conn).ListSessions(c.ctx, &apiv1.ListSessionsRequest{})
			c.check(err)
			if list.Sessions[0].Caller != "ann" || list.Sessions[0].Claims != 1 {
				t.Errorf("%s: sessions %v, want ann's, with one claim", when, list.Sessions)
			}
		}
		verify("at first")
		old := c.Leader(nil)
		old.Kill()
		c.Leader(old)
		time.Sleep(time.Second)
		verify("after a failover")

		old.Start()
		c.RestoreKeepingLocks(c.save())
		time.Sleep(30 * time.Second)
		verify("after a restore")

		// Only an operator may end the wait for the old cluster's holders.
		name, wait, _ := fsm.FormerHolders(c.save())
		bob := c.as("bob", c.Leader(nil)).Conn()
		_, closeErr := apiv1.NewSessionsClient(bob).CloseSession(c.ctx, &apiv1.CloseSessionRequest{Session: uint64(wait.Session)})
		_, err = apiv1.NewLocksClient(bob).ReleaseLock(c.ctx, &apiv1.ReleaseLockRequest{Name: name, Session: uint64(wait.Session)})
		if !errors.Is(err, lookupclient.ErrPermissionDenied) || !errors.Is(closeErr, lookupclient.ErrPermissionDenied) {
			t.Errorf("a member ends the wait: release: %v; close: %v, want ErrPermissionDenied for both", err, closeErr)
		}
		_, err = apiv1.NewLocksClient(c.as("ops", c.Leader(nil)).Conn()).ReleaseLock(c.ctx, &apiv1.ReleaseLockRequest{Name: name, Session: uint64(wait.Session)})
		c.check(err)
	})
}

func TestOwnership_PipelineBatch(t *testing.T) {
	withOwners(t, nil, func(t *testing.T, c *ownerCluster) {
		id := c.openSession(c.as("ann", c.Leader(nil))).Id
		retry := func() *apiv1.Retry { return &apiv1.Retry{RequestId: ulid.Make().String(), KnownIndex: 1} }
		acquire := &apiv1.Call{AcquireLock: &apiv1.AcquireLockRequest{Name: "job", Session: id, Retry: retry()}}
		release := &apiv1.Call{ReleaseLock: &apiv1.ReleaseLockRequest{Name: "job", Session: id, Retry: retry()}}
		const denied = string(apiv1.ReasonPermissionDenied)
		for _, step := range []struct {
			caller string
			call   *apiv1.Call
			want   string
		}{
			{"bob", acquire, denied}, {"ann", acquire, ""}, {"bob", acquire, denied}, // a replay
			{"bob", release, denied}, {"ann", release, ""},
		} {
			stream, err := apiv1.NewPipelineClient(c.as(step.caller, c.Leader(nil)).Conn()).Exchange(c.ctx)
			c.check(err)
			step.call.Id, step.call.TimeoutMicros = 1, 5e6
			c.check(stream.Send(&apiv1.CallBatch{Calls: []*apiv1.Call{step.call}}))
			var batch *apiv1.ResultBatch
			for len(batch.GetResults()) == 0 {
				batch, err = stream.Recv()
				c.check(err)
			}
			if r := batch.Results[0]; r.Declined || r.Error.GetReason() != step.want {
				t.Errorf("%s, %v: %v, want reason %q", step.caller, step.call, r, step.want)
			}
		}
	})
}

func TestOwnership_MemberAndEvents(t *testing.T) {
	withOwners(t, nil, func(t *testing.T, c *ownerCluster) {
		leader := c.Leader(nil)
		ann, bob, ops := c.as("ann", c.Servers...), c.as("bob", leader), c.as("ops", c.Others(leader)[0])
		members := apiv1.NewMembersClient(ops.Conn())
		watch, err := apiv1.NewPlacementsClient(ops.Conn()).Watch(c.ctx, &apiv1.WatchRequest{})
		c.check(err)
		var mu sync.Mutex
		callers := map[apiv1.Event_Type]string{} // of the first event of each type
		go func() {
			for resp, err := watch.Recv(); err == nil; resp, err = watch.Recv() {
				mu.Lock()
				for _, e := range resp.Events {
					callers[e.Type] = cmp.Or(callers[e.Type], e.Caller)
				}
				mu.Unlock()
			}
		}()
		time.Sleep(time.Second)

		m, err := c.join(ann)
		c.check(err)
		defer m.Close()
		nodetest.PlaceAll(t, bob, nodetest.Files(0, 1))
		_, err = c.join(bob)
		c.wantDenied("join", err)
		list, err := members.ListMembers(c.ctx, &apiv1.ListMembersRequest{})
		c.check(err)
		if len(list.Members) != 1 || list.Members[0].Caller != "ann" {
			t.Fatalf("members %v, want one, of the caller ann", list.Members)
		}
		stream, err := apiv1.NewMembersClient(bob.Conn()).Session(c.ctx)
		c.check(err)
		c.check(stream.Send(&apiv1.FromMember{Message: &apiv1.FromMember_Resume{Resume: &apiv1.Resume{
			Incarnation: list.Members[0].Incarnation, Cluster: bob.Conn().Cluster(),
		}}}))
		_, err = stream.Recv()
		if reason, data, _ := apiv1.ReasonOf(err); reason != apiv1.ReasonPermissionDenied || data["owner"] != "ann" {
			t.Errorf("resume: got %v, want PERMISSION_DENIED with the owner ann", err)
		}

		block, err := apiv1.NewBlocksClient(ops.Conn()).Block(c.ctx, &apiv1.BlockRequest{Member: "m2", By: "a note"})
		c.check(err)
		if block.Block.Caller != "ops" || block.Block.By != "a note" {
			t.Errorf("block %v, want the caller ops and the note", block.Block)
		}
		m.Close()
		_, err = members.ExpireMember(c.ctx, &apiv1.ExpireMemberRequest{Name: "m1", Wait: durationpb.New(10 * time.Second)})
		c.check(err)
		next, err := c.join(bob)
		c.check(err)
		defer next.Close()

		history, err := apiv1.NewPlacementsClient(ops.Conn()).History(c.ctx, &apiv1.HistoryRequest{Kind: "file", Key: nodetest.Files(0, 1)[0].Key})
		c.check(err)
		if history.Events[0].Caller != "bob" {
			t.Errorf("history %v, want the caller bob", history.Events)
		}
		time.Sleep(time.Second)
		mu.Lock()
		defer mu.Unlock()
		for event, want := range map[apiv1.Event_Type]string{
			apiv1.Event_MEMBER_JOINED: "ann", apiv1.Event_PLACED: "bob", apiv1.Event_BLOCK_ADDED: "ops", apiv1.Event_MEMBER_EXPIRED: "ops",
		} {
			if callers[event] != want {
				t.Errorf("%v has the caller %q, want %q", event, callers[event], want)
			}
		}
	})
}

// While one server is old, no command has a caller: that server would stop.
func TestOwnership_Upgrade(t *testing.T) {
	levels := map[string]uint32{"s3": 1}
	withOwners(t, levels, func(t *testing.T, c *ownerCluster) {
		ann := c.as("ann", c.Servers...)
		before := c.openSession(ann)
		if level := c.save().Cluster.FeatureLevel; before.Caller != "" || level != 1 {
			t.Errorf("with an old server: level %d, session %v, want level 1 and no caller", level, before)
		}
		delete(levels, "s3")
		c.Servers[2].Stop()
		c.Servers[2].Start()
		time.Sleep(10 * time.Second)
		if after := c.openSession(ann); after.Caller != "ann" {
			t.Errorf("after the upgrade: session %v, want the caller ann", after)
		}
		_, err := apiv1.NewSessionsClient(c.as("bob", c.Servers...).Conn()).CloseSession(c.ctx, &apiv1.CloseSessionRequest{Session: before.Id})
		c.check(err)
	})
}
