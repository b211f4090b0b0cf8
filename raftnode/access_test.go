package raftnode_test

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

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
				if code, _ := caller.Fetch("GET", "/metrics", ""); (code == http.StatusOK) != (held >= role.Reader) {
					t.Errorf("/metrics as %v: status %d", held, code)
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
			t.Errorf("%s over %s on %s as %v: %v", name, way, c.Host, held, err)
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
			t.Errorf("%s %s on %s as %v: %d %s", verb, path, c.Host, held, code, reason)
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
			t.Errorf("gRPC: %v", err)
		}
		encoded := []string{"YTox", "YWxpY2U=", "YWRtaW4="}
		caller.HTTPHeader = http.Header{"Berth-Caller-Bin": encoded, "Grpc-Metadata-Berth-Caller-Bin": encoded}
		if code, _ := caller.Fetch("PATCH", "/v1/kinds/cart", "{}"); code != http.StatusForbidden {
			t.Errorf("HTTP: status %d", code)
		}
	})
}

func TestRolesRaftPort(t *testing.T) {
	for _, require := range []bool{false, true} {
		nodetest.WithRoles(t, 1, func(c *raftnode.Config) {
			c.RequireRoles, c.Grants = require, []string{"server=*.berth", "client=*.shop", "reader=*.berth"}
		}, func(t *testing.T, c *nodetest.RoleCluster) {
			for _, tt := range []struct {
				host  string
				role  role.Role
				kinds []string
				want  bool
			}{
				{"x", role.Server, nil, true}, {"x", role.Admin, nil, false}, {"x", role.None, nil, !require}, {"x", role.Server, []string{"cart"}, false},
				{"s2.berth", role.None, nil, true}, {"s2.berth", role.Member, nil, false}, {"web.shop", role.None, nil, false},
			} {
				conn, err := c.Dialer(c.Issue("peer", mtls.Profile{Hosts: []string{tt.host}, Role: tt.role, Kinds: tt.kinds}))(t.Context(), "s1:7421")
				if err == nil {
					_, err = conn.Read(make([]byte, 1)) // an admitted peer times out on its greeting
					_ = conn.Close()
				}
				if mtls.Failed(err) == tt.want {
					t.Errorf("require roles %t, %+v: %v", require, tt, err)
				}
			}
			if c.Logged(`Raft port.*has role admin, but the Raft port needs role server`) != 1 {
				t.Error("the refusal was not logged")
			}
			if warned := c.Logged(`without a role has full access`) > 0; warned == require {
				t.Errorf("require roles %t: warned %t", require, warned)
			}
		})
	}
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
