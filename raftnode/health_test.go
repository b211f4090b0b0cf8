package raftnode_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// healthOf returns the status of a service from a server's gRPC health service.
func healthOf(t *testing.T, c *raftnodetest.Cluster, s *raftnodetest.Server, service string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	resp, err := healthpb.NewHealthClient(c.Dial("client", s)).Check(ctx, &healthpb.HealthCheckRequest{Service: service})
	if err != nil {
		return status.Code(err).String()
	}
	return resp.Status.String()
}

func TestHealth_WithoutQuorum(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		for _, s := range c.Servers {
			nodetest.AwaitReady(t, c, s)
		}
		l := c.Leader(nil)
		time.Sleep(2 * time.Second) // the health service is updated every second
		for _, s := range c.Servers {
			w := nodetest.HTTP(t, c, s)
			if a := w.Get("/livez"); a.Status != 200 || string(a.Body) != "ok\n" {
				t.Errorf("%s: livez %d, %q", s.Name, a.Status, a.Body)
			}
			if a := w.Get("/readyz"); a.Status != 200 || string(a.Body) != "readyz check passed\n" {
				t.Errorf("%s: readyz %d, %q", s.Name, a.Status, a.Body)
			}
			a := w.Get("/readyz?verbose")
			for _, line := range []string{"[+]cluster ok: " + s.Node.Cluster(), "[+]leader ok: " + l.Name + ", term ", "[+]registered ok", "[+]lookup ok: ", "readyz check passed"} {
				if !strings.Contains(string(a.Body), line) {
					t.Errorf("%s: %q is not in %q", s.Name, line, a.Body)
				}
			}
			for _, service := range []string{"", "ready", "berth.v1.Placements"} {
				if got := healthOf(t, c, s, service); got != "SERVING" {
					t.Errorf("%s: health of %q is %s", s.Name, service, got)
				}
			}
			if got := healthOf(t, c, s, "nonsense"); got != codes.NotFound.String() {
				t.Errorf("%s: health of nonsense is %s", s.Name, got)
			}
		}

		for _, s := range c.Others(l) {
			s.Stop()
		}
		time.Sleep(5 * time.Second)
		w := nodetest.HTTP(t, c, l)
		if a := w.Get("/livez"); a.Status != 200 {
			t.Errorf("livez without a majority: %d, %s", a.Status, a.Body)
		}
		begin := time.Now()
		a := w.Get("/readyz")
		if took := time.Since(begin); took > 2*time.Second {
			t.Errorf("readyz took %v", took)
		}
		for _, line := range []string{"[+]cluster ok", "[-]leader failed: none, term ", "[-]lookup failed: ", "readyz check failed"} {
			if a.Status != 503 || !strings.Contains(string(a.Body), line) {
				t.Errorf("readyz without a majority: %d, %q is not in %q", a.Status, line, a.Body)
			}
		}
		if a := w.Get("/readyz?exclude=lookup&exclude=leader"); a.Status != 200 {
			t.Errorf("readyz without what fails: %d, %s", a.Status, a.Body)
		}
		for service, want := range map[string]string{"": "SERVING", "ready": "NOT_SERVING", "berth.v1.Placements": "NOT_SERVING"} {
			if got := healthOf(t, c, l, service); got != want {
				t.Errorf("health of %q without a majority is %s, want %s", service, got, want)
			}
		}

		// Calls report the missing quorum in time. Calls that need no quorum succeed.
		a = w.Get("/v1/server")
		if r := nodetest.Field(a.OK(), "role"); r != "FOLLOWER" || nodetest.Field(a.JSON(), "leader") != nil {
			t.Errorf("server: %s", a.Body)
		}
		for _, path := range []string{"/v1/placements/file/a", "/v1/placements", "/v1/members", "/v1/cluster", "/v1/snapshot"} {
			begin := time.Now()
			a := w.Get(path)
			a.WantError(503, apiv1.ReasonNoQuorum)
			if took := time.Since(begin); took > 11*time.Second || a.Header.Get("Retry-After") != "1" {
				t.Errorf("%s: after %v, Retry-After %q", path, took, a.Header.Get("Retry-After"))
			}
		}
		w.Do("POST", "/v1/placements/file/a:place", "").WantError(503, apiv1.ReasonNoQuorum)

		c.Servers[slices.IndexFunc(c.Servers, func(s *raftnodetest.Server) bool { return s != l })].Start()
		nodetest.AwaitReady(t, c, l)
	})
}

func TestHealth_BeforeBootstrap(t *testing.T) {
	nodetest.WithCluster(t, 0, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Add("s1")
		c.Add("s2") // never started
		s.Start()
		time.Sleep(3 * time.Second)
		w := nodetest.HTTP(t, c, s)
		if a := w.Get("/livez"); a.Status != 200 {
			t.Errorf("livez: %d", a.Status)
		}
		if a := w.Get("/readyz"); a.Status != 503 || !strings.Contains(string(a.Body), "[-]cluster failed: the server is waiting for the others") {
			t.Errorf("readyz: %d, %s", a.Status, a.Body)
		}
		if a := w.Get("/v1/server"); nodetest.Field(a.OK(), "role") != "FORMING" || nodetest.Field(a.JSON(), "cluster") != nil {
			t.Errorf("server: %s", a.Body)
		}
		for _, path := range []string{"/v1/placements/file/a", "/v1/cluster", "/v1/snapshot"} {
			w.Get(path).WantError(503, apiv1.ReasonNoLeader)
		}
		if got := healthOf(t, c, s, "ready"); got != "NOT_SERVING" {
			t.Errorf("health: %s", got)
		}
		if a := w.Get("/metrics"); a.Status != 200 || !strings.Contains(string(a.Body), `berth_build_info{cluster="",server="s1"`) {
			t.Errorf("metrics: %d, %s", a.Status, a.Body)
		}
	})
}

func TestReflection_ListsTheServices(t *testing.T) {
	n := nodetest.StartTCPServer(t, "s1")
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	stream, err := reflectionpb.NewServerReflectionClient(nodetest.DialTCP(t, n.GRPCAddr())).ServerReflectionInfo(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.Send(&reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}}); err != nil {
		t.Fatal(err)
	}
	resp, err := stream.Recv()
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, s := range resp.GetListServicesResponse().GetService() {
		names = append(names, s.Name)
	}
	slices.Sort(names)
	want := []string{"berth.v1.Blocks", "berth.v1.Cluster", "berth.v1.Kinds", "berth.v1.Locks", "berth.v1.Members", "berth.v1.Pipeline", "berth.v1.Placements", "berth.v1.Rebalancer", "berth.v1.Sessions", "berth.v1.Snapshots", "grpc.health.v1.Health", "grpc.reflection.v1.ServerReflection", "grpc.reflection.v1alpha.ServerReflection"}
	if !slices.Equal(names, want) {
		t.Errorf("services %q, want %q", names, want)
	}
	if err := stream.Send(&reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: "berth.v1.Placements"}}); err != nil {
		t.Fatal(err)
	}
	if resp, err = stream.Recv(); err != nil || len(resp.GetFileDescriptorResponse().GetFileDescriptorProto()) == 0 {
		t.Errorf("the file of berth.v1.Placements: %v, %v", resp, err)
	}
}

func TestMetrics_AfterAPlacement(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		l := c.Leader(nil)
		w := nodetest.HTTP(t, c, l)
		for _, key := range []string{"a", "b/secret"} {
			w.Do("POST", "/v1/placements/file/"+key+":place", "").OK()
		}
		w.Get("/v1/placements/file/nobody").WantError(404, apiv1.ReasonNotPlaced)
		before, types := nodetest.Scrape(t, w)
		for name, want := range map[string]float64{
			fmt.Sprintf(`berth_build_info{cluster=%q,server=%q,version="devel"}`, l.Node.Cluster(), l.Name): 1,
			"berth_leads":                       1,
			`berth_placements{phase="settled"}`: 2,
			`berth_placements{phase="pending"}`: 0,
			`berth_members{state="live"}`:       1,
			`berth_raft_servers{voter="true"}`:  3,
			`berth_raft_servers{voter="false"}`: 0,
			"berth_proposals_waiting":           0,
			"berth_sessions":                    0,
			"berth_locks":                       0,
			"berth_lock_claims":                 0,
			"berth_raft_port_garbage_total":     0,
			`berth_call_duration_seconds_count{method="/berth.v1.Placements/Place",reason="OK"}`:            2,
			`berth_call_duration_seconds_count{method="/berth.v1.Placements/Lookup",reason="NOT_PLACED"}`:   1,
			`berth_call_duration_seconds_bucket{method="/berth.v1.Placements/Place",reason="OK",le="+Inf"}`: 2,
		} {
			if got, ok := before[name]; !ok || got != want {
				t.Errorf("%s is %v (%t), want %v", name, got, ok, want)
			}
		}
		// Two placements take four commands, in addition to those of the servers and the member.
		for name, least := range map[string]float64{
			"berth_raft_term": 1, "berth_published_index": 5, "berth_barrier_index": 1, "berth_commands_applied_total": 8,
			`berth_batches_proposed_total{kind="commands"}`: 4, `berth_batches_proposed_total{kind="pulse"}`: 1,
			`berth_disk_write_duration_seconds_count{what="append to log"}`: 5, "go_goroutines": 1, "process_resident_memory_bytes": 1,
		} {
			if before[name] < least {
				t.Errorf("%s is %v, want at least %v", name, before[name], least)
			}
		}
		if before["berth_barrier_index"] > before["berth_published_index"] {
			t.Errorf("the barrier %v is beyond what is published, %v", before["berth_barrier_index"], before["berth_published_index"])
		}
		for name, kind := range types {
			if strings.HasSuffix(name, "_total") != (kind == "counter") && strings.HasPrefix(name, "berth_") {
				t.Errorf("%s is a %s", name, kind)
			}
		}
		for name := range before {
			if strings.Contains(name, "secret") {
				t.Errorf("%s has an identity in it", name)
			}
		}

		if _, _, err := client.Place(context.Background(), nodetest.File("c")); err != nil {
			t.Fatal(err)
		}
		after, _ := nodetest.Scrape(t, w)
		for name, was := range before {
			if base, _, _ := strings.Cut(name, "{"); types[base] == "counter" && after[name] < was {
				t.Errorf("the counter %s went from %v to %v", name, was, after[name])
			}
		}
		if after[`berth_placements{phase="settled"}`] != 3 || after["berth_published_index"] <= before["berth_published_index"] {
			t.Errorf("after another placement: %v settled at %v", after[`berth_placements{phase="settled"}`], after["berth_published_index"])
		}

		// A follower has the same state, and reports that it is not the leader.
		time.Sleep(time.Second)
		follower, _ := nodetest.Scrape(t, nodetest.HTTP(t, c, c.Others(l)[0]))
		if follower["berth_leads"] != 0 || follower[`berth_placements{phase="settled"}`] != 3 || follower["berth_raft_term"] != after["berth_raft_term"] {
			t.Errorf("the follower leads %v, has %v placements in term %v", follower["berth_leads"], follower[`berth_placements{phase="settled"}`], follower["berth_raft_term"])
		}
	})
}

// An alert on missing members needs a sample even if there are no members.
func TestMetrics_ZeroMembers(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		values, _ := nodetest.Scrape(t, nodetest.HTTP(t, c, c.Leader(nil)))
		for _, state := range []string{"live", "draining", "blocked"} {
			if n, ok := values[`berth_members{state="`+state+`"}`]; !ok || n != 0 {
				t.Errorf("members that are %s: %v, %t", state, n, ok)
			}
		}
	})
}
