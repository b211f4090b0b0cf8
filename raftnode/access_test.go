package raftnode_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// roleCluster is a cluster with TLS, its CA and its log.
type roleCluster struct {
	*raftnodetest.Cluster
	logText
	t         *testing.T
	authority *mtls.Authority
	cleanups  []func()
}

func withRoles(t *testing.T, servers int, change func(*raftnode.Config), f func(*testing.T, *roleCluster)) {
	formingWithRoles(t, servers, change, func(t *testing.T, c *roleCluster) {
		c.Leader(nil)
		f(t, c)
	})
}

// formingWithRoles is like withRoles, but does not wait for the cluster to form.
func formingWithRoles(t *testing.T, servers int, change func(*raftnode.Config), f func(*testing.T, *roleCluster)) {
	r, dir := &roleCluster{t: t}, t.TempDir()
	bubble(t, servers, func(c *raftnode.Config) {
		var err error
		if r.authority, _, err = mtls.OpenAuthority(dir); err != nil {
			panic(err)
		}
		c.TLS, c.RequireRoles = r.issue(c.Name, mtls.Profile{Hosts: []string{c.Name}, Role: role.Server}), true
		c.Logger = hclog.New(&hclog.LoggerOptions{Name: c.Name, Output: r})
		if change != nil {
			change(c)
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		r.Cluster, r.t = c, t
		defer func() {
			for _, cleanup := range slices.Backward(r.cleanups) {
				cleanup()
			}
		}()
		f(t, r)
	})
}

// cleanup registers f to run before the cluster is closed.
func (r *roleCluster) cleanup(f func()) { r.cleanups = append(r.cleanups, f) }

func (r *roleCluster) issue(name string, p mtls.Profile) mtls.Files {
	files, err := r.authority.IssueProfile(name, time.Hour, p)
	if err != nil {
		r.t.Fatal(err)
	}
	return files
}

// roleCaller calls one server with one certificate.
type roleCaller struct {
	*grpc.ClientConn
	t      *testing.T
	web    *http.Client
	server string
	header http.Header
}

func (r *roleCluster) dialer(files mtls.Files, protocols ...string) func(context.Context, string) (net.Conn, error) {
	keys, err := mtls.Open(files)
	if err != nil {
		r.t.Fatal(err)
	}
	return func(ctx context.Context, address string) (net.Conn, error) {
		raw, err := r.Network.Host("client").Dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return keys.Client(ctx, raw, address, protocols...)
	}
}

func (r *roleCluster) caller(s *raftnodetest.Server, files mtls.Files) *roleCaller {
	conn, err := grpc.NewClient("passthrough:///"+s.Host+":7420", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(r.dialer(files, "h2")))
	if err != nil {
		r.t.Fatal(err)
	}
	dial := r.dialer(files)
	web := &http.Client{Transport: &http.Transport{DialTLSContext: func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) }}}
	r.cleanups = append(r.cleanups, web.CloseIdleConnections, func() { _ = conn.Close() })
	return &roleCaller{conn, r.t, web, s.Host, http.Header{}}
}

// httpClient returns a client of the server's HTTP port with the caller's certificate.
func (c *roleCaller) httpClient() *web { return newWeb(c.t, c.web, "https://"+c.server+":7422") }

// call sends one request to any method, and returns the error of the first response.
func (c *roleCaller) call(ctx context.Context, method string, req proto.Message) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	stream, err := c.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return err
	}
	_, _ = stream.SendMsg(req), stream.CloseSend() // RecvMsg returns the status
	for err = stream.RecvMsg(&emptypb.Empty{}); err == nil && method == apiv1.Snapshots_Save_FullMethodName; {
		err = stream.RecvMsg(&emptypb.Empty{})
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// fetch makes an HTTP request, and returns its status code and the reason of an error.
func (c *roleCaller) fetch(verb, path, body string) (code int, reason string) {
	req, err := http.NewRequest(verb, "https://"+c.server+":7422"+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	req.Header = c.header
	resp, err := c.web.Do(req)
	if err != nil {
		c.t.Fatalf("%s %s: %v", verb, path, err)
	}
	_ = resp.Body.Close()
	return resp.StatusCode, resp.Header.Get("Berth-Reason")
}

// pipelined sends one call on a pipeline, and returns its error.
func (c *roleCaller) pipelined(call *apiv1.Call) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	stream, err := apiv1.NewPipelineClient(c).Exchange(ctx)
	if err != nil {
		return err
	}
	call.Id, call.TimeoutMicros = 1, 5e6
	_ = stream.Send(&apiv1.CallBatch{Calls: []*apiv1.Call{call}}) // Recv returns the status
	for {
		batch, err := stream.Recv()
		if err != nil {
			return err
		}
		for _, r := range batch.Results {
			if r.Declined {
				c.t.Fatalf("the server declined %v", call)
			}
			return status.Error(codes.Code(r.Code), r.Error.GetMessage())
		}
	}
}

// wantRoles restates the documented role of each RPC, independently of the server's table.
var wantRoles = map[role.Role]string{
	role.Reader:   "Lookup BatchLookup List ListKept History Watch ListMembers ListBlocks ListKinds ListSessions GetLock ListLocks Status ServerStatus Discover WatchLeader Exchange GetRebalancer",
	role.Client:   "Place BatchPlace Remove OpenSession KeepSession CloseSession AcquireLock RenewLock ReleaseLock",
	role.Member:   "Session",
	role.Operator: "Move DrainMember CordonMember ExpireMember Block Unblock SetKind BreakLock SetRebalancer",
	role.Admin:    "RemoveServer TransferLeadership FinalizeUpgrade Save",
}

func wantRole(t *testing.T, method string) role.Role {
	for r, names := range wantRoles {
		if slices.Contains(strings.Fields(names), method) {
			return r
		}
	}
	t.Fatalf("%s is missing from wantRoles", method)
	return 0
}

// httpRoute returns a request for a method, or an empty verb if it has no HTTP binding.
func httpRoute(m protoreflect.MethodDescriptor) (verb, path string) {
	rule := proto.GetExtension(m.Options(), annotations.E_Http).(*annotations.HttpRule)
	for verb, path := range map[string]string{"GET": rule.GetGet(), "POST": rule.GetPost(), "PATCH": rule.GetPatch(), "DELETE": rule.GetDelete()} {
		if path != "" {
			return verb, regexp.MustCompile(`\{.*?\}`).ReplaceAllString(path, "1")
		}
	}
	if m.Name() == "Save" {
		return "GET", "/v1/snapshot"
	}
	return "", ""
}

func TestRolesEveryRPC(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	withRoles(t, 3, nil, func(t *testing.T, c *roleCluster) {
		leader := c.Leader(nil)
		for held := role.None; held <= role.Server; held++ {
			files := c.issue("as-"+held.String(), mtls.Profile{Role: held})
			for _, s := range []*raftnodetest.Server{leader, c.Others(leader)[0]} {
				caller := c.caller(s, files)
				services := apiv1.File_lookupclient_apiv1_berth_proto.Services()
				for i := range services.Len() {
					for methods, k := services.Get(i).Methods(), 0; k < methods.Len(); k++ {
						tryRPC(t, caller, held, methods.Get(k))
					}
				}
				if code, _ := caller.fetch("GET", "/metrics", ""); (code == http.StatusOK) != (held >= role.Reader) {
					t.Errorf("/metrics as %v: status %d", held, code)
				}
				if err := caller.call(t.Context(), healthpb.Health_Check_FullMethodName, &healthpb.HealthCheckRequest{}); err != nil {
					t.Errorf("health check as %v: %v", held, err)
				}
			}
		}
	})
}

// tryRPC calls a method in every way that exists. The requests change neither servers nor leader.
func tryRPC(t *testing.T, c *roleCaller, held role.Role, m protoreflect.MethodDescriptor) {
	name := string(m.Name())
	need := wantRole(t, name)
	wantDenied := held < need && (held != role.Backup || name != "Save")
	check := func(way string, err error) {
		code := status.Code(err)
		if (code == codes.PermissionDenied) != wantDenied || code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.Unimplemented {
			t.Errorf("%s over %s on %s as %v: %v", name, way, c.server, held, err)
		}
		if want := fmt.Sprintf(`caller "as-%v" has role %[1]v, but %s needs role %v`, held, name, need); held >= role.Reader && held < need && !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s over %s: got %v, want %s", name, way, err, want)
		}
	}
	var req proto.Message = dynamicpb.NewMessage(m.Input())
	body := ""
	if name == "TransferLeadership" {
		req, body = &apiv1.TransferLeadershipRequest{To: "unknown"}, `{"to":"unknown"}`
	}
	check("gRPC", c.call(t.Context(), fmt.Sprintf("/%s/%s", m.Parent().FullName(), name), req))

	if verb, path := httpRoute(m); verb != "" {
		code, reason := c.fetch(verb, path, body)
		if denied := code == http.StatusForbidden && (reason == "PERMISSION_DENIED" || m.IsStreamingServer()); denied != wantDenied || code >= 500 {
			t.Errorf("%s %s on %s as %v: %d %s", verb, path, c.server, held, code, reason)
		}
	}
	call := (&apiv1.Call{}).ProtoReflect()
	for fields, i := call.Descriptor().Fields(), 0; i < fields.Len(); i++ {
		if f := fields.Get(i); f.Message() == m.Input() {
			call.Mutable(f)
			check("the pipeline", c.pipelined(call.Interface().(*apiv1.Call)))
		}
	}
}

func TestRolesIgnoreClientHeaders(t *testing.T) {
	withRoles(t, 1, nil, func(t *testing.T, c *roleCluster) {
		caller := c.caller(c.Servers[0], c.issue("viewer", mtls.Profile{Role: role.Reader}))
		ctx := metadata.NewOutgoingContext(t.Context(), metadata.MD{"berth-caller-bin": {"a:1", "alice", "admin"}, "berth-forwarded-by": {"s2"}})
		if err := caller.call(ctx, apiv1.Kinds_SetKind_FullMethodName, &apiv1.SetKindRequest{Name: "cart"}); !strings.Contains(fmt.Sprint(err), `"viewer" has role reader`) {
			t.Errorf("gRPC: %v", err)
		}
		encoded := []string{"YTox", "YWxpY2U=", "YWRtaW4="}
		caller.header = http.Header{"Berth-Caller-Bin": encoded, "Grpc-Metadata-Berth-Caller-Bin": encoded}
		if code, _ := caller.fetch("PATCH", "/v1/kinds/cart", "{}"); code != http.StatusForbidden {
			t.Errorf("HTTP: status %d", code)
		}
	})
}

func TestRolesRaftPort(t *testing.T) {
	for _, require := range []bool{false, true} {
		withRoles(t, 1, func(c *raftnode.Config) {
			c.RequireRoles, c.Grants = require, []string{"server=*.berth", "client=*.shop", "reader=*.berth"}
		}, func(t *testing.T, c *roleCluster) {
			for _, tt := range []struct {
				host  string
				role  role.Role
				kinds []string
				want  bool
			}{
				{"x", role.Server, nil, true}, {"x", role.Admin, nil, false}, {"x", role.None, nil, !require}, {"x", role.Server, []string{"cart"}, false},
				{"s2.berth", role.None, nil, true}, {"s2.berth", role.Member, nil, false}, {"web.shop", role.None, nil, false},
			} {
				conn, err := c.dialer(c.issue("peer", mtls.Profile{Hosts: []string{tt.host}, Role: tt.role, Kinds: tt.kinds}))(t.Context(), "s1:7421")
				if err == nil {
					_, err = conn.Read(make([]byte, 1)) // an admitted peer times out on its greeting
					_ = conn.Close()
				}
				if mtls.Failed(err) == tt.want {
					t.Errorf("require roles %t, %+v: %v", require, tt, err)
				}
			}
			if c.logged(`Raft port.*has role admin, but the Raft port needs role server`) != 1 {
				t.Error("the refusal was not logged")
			}
			if warned := c.logged(`without a role has full access`) > 0; warned == require {
				t.Errorf("require roles %t: warned %t", require, warned)
			}
		})
	}
}

func TestRolesAudit(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	withRoles(t, 3, nil, func(t *testing.T, c *roleCluster) {
		leader := c.Leader(nil)
		follower := c.Others(leader)[0]
		alice := c.caller(follower, c.issue("alice", mtls.Profile{Role: role.Admin}))
		viewer := c.caller(follower, c.issue("viewer", mtls.Profile{Role: role.Reader}))
		alice.fetch("POST", "/v1/blocks", `{"member":"m1","by":"bob","lasts":"60s"}`)
		alice.fetch("GET", "/v1/snapshot", "")
		alice.fetch("GET", "/v1/members", "")
		_ = alice.call(t.Context(), apiv1.Members_DrainMember_FullMethodName, &apiv1.DrainMemberRequest{Name: "m9"})
		for range 2 {
			for range 5 {
				_ = viewer.pipelined(&apiv1.Call{Place: &apiv1.PlaceRequest{Kind: "cart", Key: "1"}})
				viewer.fetch("GET", "/v1/snapshot", "")
			}
			time.Sleep(time.Minute)
		}
		const who = `\.audit: action: caller=alice role=admin address=client\S* `
		for pattern, want := range map[string]int{
			follower.Name + who + `method=Block result=OK member=m1 by=bob lasts=1m0s request_id=\w{26}`: 1,
			leader.Name + who + `method=Block result=OK forwarded=true member=m1 by=bob`:                 1,
			follower.Name + who + `method=Save result=OK`:                                                1,
			follower.Name + who + `method=DrainMember result=MEMBER_UNKNOWN name=m9`:                     1,
			`method=ListMembers`: 0,
			`refused: caller=viewer role=reader .*method=Place`: 2,
			`refused: caller=viewer role=reader .*method=Save`:  2,
		} {
			if got := c.logged(pattern); got != want {
				t.Errorf("%d lines match %s, want %d", got, pattern, want)
			}
		}
	})
}
