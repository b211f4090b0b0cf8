package api_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// wantRoles restates the documented role of each RPC, independently of the server's table.
var wantRoles = map[role.Role]string{
	role.Reader:   "Lookup BatchLookup List Count ListKept ListAlarms History Watch ListMembers ListBlocks ListKinds ListSessions GetLock ListLocks Status ServerStatus Discover WatchLeader ListEvents Exchange GetRebalancer GetKindTable",
	role.Client:   "Place BatchPlace Remove OpenSession KeepSession CloseSession AcquireLock RenewLock ReleaseLock",
	role.Member:   "DeclareStopped ReportWaits Session ReportKindTable",
	role.Operator: "Move DrainMember CordonMember ExpireMember Block Unblock SetKind BreakLock SetRebalancer ClearAlarm AcceptKindTable",
	role.Admin:    "RemoveServer TransferLeadership FinalizeUpgrade Revoke Save ListJobs RetryJobs DropJob SweepJobs",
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
	nodetest.WithRoles(t, 3, nil, func(t *testing.T, c *nodetest.RoleCluster) {
		leader := c.Leader(nil)
		for held := role.None; held <= role.Server; held++ {
			files := c.Issue("as-"+held.String(), mtls.Profile{Role: held})
			for _, s := range []*raftnodetest.Server{leader, c.Others(leader)[0]} {
				caller := c.Caller(s, files)
				services := apiv1.File_lookupclient_apiv1_berth_proto.Services()
				for i := range services.Len() {
					for methods, k := services.Get(i).Methods(), 0; k < methods.Len(); k++ {
						tryRPC(t, caller, held, methods.Get(k))
					}
				}
				if code, _ := caller.Fetch("GET", "/metrics", ""); (code == http.StatusOK) != (held >= role.Reader || held == role.Metrics) {
					t.Errorf("/metrics as %v: status %d, want 200 only for metrics, and from reader up", held, code)
				}
				if err := caller.Call(t.Context(), healthpb.Health_Check_FullMethodName, &healthpb.HealthCheckRequest{}); err != nil {
					t.Errorf("health check as %v: %v", held, err)
				}
			}
		}
	})
}

// tryRPC calls a method in every way that exists. The requests change neither servers nor leader.
func tryRPC(t *testing.T, c *nodetest.Caller, held role.Role, m protoreflect.MethodDescriptor) {
	name := string(m.Name())
	need := wantRole(t, name)
	wantDenied := held < need && (held != role.Backup || name != "Save")
	check := func(way string, err error) {
		code := status.Code(err)
		if (code == codes.PermissionDenied) != wantDenied || code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.Unimplemented {
			t.Errorf("%s over %s on %s as %v: got %v, want denied: %t", name, way, c.Host, held, err, wantDenied)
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
	check("gRPC", c.Call(t.Context(), fmt.Sprintf("/%s/%s", m.Parent().FullName(), name), req))

	if verb, path := httpRoute(m); verb != "" {
		code, reason := c.Fetch(verb, path, body)
		if denied := code == http.StatusForbidden && (reason == "PERMISSION_DENIED" || m.IsStreamingServer()); denied != wantDenied || code >= 500 {
			t.Errorf("%s %s on %s as %v: got %d %s, want denied: %t", verb, path, c.Host, held, code, reason, wantDenied)
		}
	}
	call := (&apiv1.Call{}).ProtoReflect()
	for fields, i := call.Descriptor().Fields(), 0; i < fields.Len(); i++ {
		if f := fields.Get(i); f.Message() == m.Input() {
			call.Mutable(f)
			check("the pipeline", c.CallPipelined(call.Interface().(*apiv1.Call)))
		}
	}
}

func TestRolesIgnoreClientHeaders(t *testing.T) {
	nodetest.WithRoles(t, 1, nil, func(t *testing.T, c *nodetest.RoleCluster) {
		caller := c.Caller(c.Servers[0], c.Issue("viewer", mtls.Profile{Role: role.Reader}))
		ctx := metadata.NewOutgoingContext(t.Context(), metadata.MD{"berth-caller-bin": {"a:1", "alice", "admin"}, "berth-forwarded-by": {"s2"}})
		if err := caller.Call(ctx, apiv1.Kinds_SetKind_FullMethodName, &apiv1.SetKindRequest{Name: "cart"}); !strings.Contains(fmt.Sprint(err), `"viewer" has role reader`) {
			t.Errorf("gRPC: got %v, want a denial for the role reader", err)
		}
		encoded := []string{"YTox", "YWxpY2U=", "YWRtaW4="}
		caller.HTTPHeader = http.Header{"Berth-Caller-Bin": encoded, "Grpc-Metadata-Berth-Caller-Bin": encoded}
		if code, _ := caller.Fetch("PATCH", "/v1/kinds/cart", "{}"); code != http.StatusForbidden {
			t.Errorf("HTTP: status %d, want 403", code)
		}
	})
}

func TestRolesAudit(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithRoles(t, 3, nil, func(t *testing.T, c *nodetest.RoleCluster) {
		leader := c.Leader(nil)
		follower := c.Others(leader)[0]
		alice := c.Caller(follower, c.Issue("alice", mtls.Profile{Role: role.Admin}))
		viewer := c.Caller(follower, c.Issue("viewer", mtls.Profile{Role: role.Reader}))
		alice.Fetch("POST", "/v1/blocks", `{"member":"m1","by":"bob","lasts":"60s"}`)
		alice.Fetch("GET", "/v1/snapshot", "")
		alice.Fetch("GET", "/v1/members", "")
		_ = alice.Call(t.Context(), apiv1.Members_DrainMember_FullMethodName, &apiv1.DrainMemberRequest{Name: "m9"})
		for range 2 {
			for range 5 {
				_ = viewer.CallPipelined(&apiv1.Call{Place: &apiv1.PlaceRequest{Kind: "cart", Key: "1"}})
				viewer.Fetch("GET", "/v1/snapshot", "")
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
			if got := c.Logged(pattern); got != want {
				t.Errorf("%d lines match %s, want %d", got, pattern, want)
			}
		}
	})
}

// openMemberStream opens a member stream as the caller shop, and returns the first response. A
// follower relays the stream.
func openMemberStream(r *nodetest.RoleCluster, s *raftnodetest.Server, p mtls.Profile, first *apiv1.FromMember) (grpc.BidiStreamingClient[apiv1.FromMember, apiv1.ToMember], *apiv1.Welcome, error) {
	ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(context.Background(), apiv1.RelayHeader, r.Leader(nil).Name))
	r.Cleanup(cancel)
	stream := nodetest.Must(apiv1.NewMembersClient(r.Caller(s, r.Issue("shop", p))).Session(ctx))
	_ = stream.Send(first) // Recv returns the status
	m, err := stream.Recv()
	return stream, m.GetWelcome(), err
}

func joinHosting(kinds ...string) *apiv1.FromMember {
	return &apiv1.FromMember{Message: &apiv1.FromMember_Join{Join: &apiv1.Join{Member: &apiv1.Member{Name: "m1", Address: "m1:1", Weight: 1, Kinds: kinds}}}}
}

func TestRolesResume(t *testing.T) {
	nodetest.WithRoles(t, 3, nil, func(t *testing.T, c *nodetest.RoleCluster) {
		time.Sleep(time.Second)
		leader, narrowed := c.Leader(nil), mtls.Profile{Role: role.Member, Kinds: []string{"cart"}}
		_, joined, err := openMemberStream(c, leader, mtls.Profile{Role: role.Member}, joinHosting("cart", "order"))
		if joined == nil {
			t.Fatal(err)
		}
		resume := &apiv1.FromMember{Message: &apiv1.FromMember_Resume{Resume: &apiv1.Resume{Incarnation: joined.Incarnation, Cluster: joined.Cluster}}}
		for _, s := range []*raftnodetest.Server{leader, c.Others(leader)[0]} {
			_, _, err := openMemberStream(c, s, narrowed, resume)
			nodetest.WantReason(t, "fewer kinds at "+s.Name, err, apiv1.ReasonPermissionDenied, `hosts kind "order"`)
			_, _, err = openMemberStream(c, s, mtls.Profile{Role: role.Client}, resume)
			nodetest.WantReason(t, "a lower role at "+s.Name, err, apiv1.ReasonPermissionDenied, "needs role member")
			if _, welcome, err := openMemberStream(c, s, mtls.Profile{Role: role.Member, Kinds: []string{"cart", "order"}}, resume); welcome == nil {
				t.Errorf("all its kinds at %s: got %v, want a Welcome", s.Name, err)
			}
		}

		// Declaring the incarnation stopped would free its orders before its lease has expired.
		stream, _, err := openMemberStream(c, leader, narrowed, joinHosting("cart"))
		if err != nil {
			t.Fatal(err)
		}
		_ = stream.Send(&apiv1.FromMember{Message: &apiv1.FromMember_DeclareStopped{DeclareStopped: &apiv1.DeclareStopped{Incarnation: joined.Incarnation}}})
		if got, err := stream.Recv(); got.GetDeclaredStopped().GetReason() != string(apiv1.ReasonPermissionDenied) {
			t.Errorf("DeclareStopped: got %v, %v, want PERMISSION_DENIED", got, err)
		}
		declaration := &apiv1.DeclareStoppedRequest{Cluster: joined.Cluster, Name: joinHosting().GetJoin().Member.Name, Incarnation: joined.Incarnation}
		other := c.Caller(c.Others(leader)[0], c.Issue("other", mtls.Profile{Role: role.Member}))
		err = other.Call(t.Context(), apiv1.Members_DeclareStopped_FullMethodName, declaration)
		nodetest.WantReason(t, "another caller's declaration", err, apiv1.ReasonPermissionDenied, "belongs to")
	})
}

// The leader sees the member as the caller of a relayed stream, and not the follower.
func TestRelay_CallerAndRoles(t *testing.T) {
	nodetest.WithRoles(t, 3, nil, func(t *testing.T, r *nodetest.RoleCluster) {
		time.Sleep(5 * time.Second) // all servers register
		only := r.Others(r.Leader(nil))[0].Host + ":7420"
		relayed := func(name string, p mtls.Profile) *lookupclient.Client {
			c, err := lookupclient.Open(lookupclient.Config{Servers: []string{only}, TLS: r.Issue(name, p), Dial: func(ctx context.Context, address string) (net.Conn, error) {
				if address != only {
					return nil, errors.New("connection refused")
				}
				return r.Network.Host(name).Dial(ctx, address)
			}})
			if err != nil {
				t.Fatal(err)
			}
			r.Cleanup(func() { _ = c.Close() })
			return c
		}
		ann := relayed("ann", mtls.Profile{Role: role.Member, Kinds: []string{"cart"}})
		if err := r.Join(ann, "m1", "cart"); err != nil {
			t.Fatal(err)
		}
		list, err := apiv1.NewMembersClient(ann.Conn()).ListMembers(t.Context(), &apiv1.ListMembersRequest{})
		if err != nil || len(list.Members) != 1 || list.Members[0].Caller != "ann" {
			t.Errorf("members: got %v, %v, want one, of the caller ann", list, err)
		}
		for want, err := range map[string]error{
			`belongs to "ann", not to "bob"`: r.Join(relayed("bob", mtls.Profile{Role: role.Member}), "m1", "cart"),
			"needs role member":              r.Join(relayed("eve", mtls.Profile{Role: role.Client}), "m2", "cart"),
			"is limited to the kinds":        r.Join(ann, "m3", "room"),
		} {
			if !errors.Is(err, lookupclient.ErrPermissionDenied) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
		if n := r.Logged(`refused: caller=bob .*method=Session`); n != 1 {
			t.Errorf("bob's refusal was logged %d times, want 1", n)
		}
	})
}
