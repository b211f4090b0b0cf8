package api_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// wantWarnings checks that s has no problem, and one warning for each of want, which contains it.
func wantWarnings(t *testing.T, s *apiv1.StatusResponse, want ...string) {
	t.Helper()
	var got []string
	for _, w := range s.Warnings {
		got = append(got, fmt.Sprintf("%v: %s", w.Code, w.Message))
	}
	if !slices.EqualFunc(got, want, strings.Contains) || !s.Healthy || len(s.Problems) > 0 {
		t.Errorf("got warnings %q and problems %q, want warnings %q", got, s.Problems, want)
	}
}

func wantMetric(t *testing.T, w *nodetest.HTTPClient, series string, want float64) {
	t.Helper()
	values, _ := nodetest.Scrape(t, w)
	if got, ok := values[series]; !ok || got != want {
		t.Errorf("%s: got %v (present: %v), want %v", series, got, ok, want)
	}
}

// anyFollower waits until the servers have registered, and returns a follower.
func anyFollower(c *raftnodetest.Cluster) *raftnodetest.Server {
	c.Leader(nil)
	time.Sleep(2 * time.Second)
	leader := c.Leader(nil)
	return c.Servers[slices.IndexFunc(c.Servers, func(s *raftnodetest.Server) bool { return s != leader })]
}

func TestWarnings_FailingPlacements(t *testing.T) {
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) { c.PlacementsMax = 5 }, func(t *testing.T, c *raftnodetest.Cluster) {
		s := anyFollower(c)
		w := nodetest.HTTP(t, c, s)
		wantWarnings(t, nodetest.Status(t, c, s))
		stop := nodetest.PlaceKinds(t, c, c.Network.Host("m1").Dial, 2)
		wantWarnings(t, nodetest.Status(t, c, s), "PLACEMENT_LIMIT: the cluster is 80% full")
		wantMetric(t, w, "berth_placements_limit", 5)

		w.Do("POST", "/v1/placements/k0/b:place", "{}").OK()
		batch := &apiv1.BatchPlaceRequest{}
		for i := range 20 {
			batch.Identities = append(batch.Identities, &apiv1.Identity{Kind: "k0", Key: fmt.Sprint(i)})
			w.Get("/v1/placements/k0/absent") // NOT_PLACED is no failure
		}
		if _, err := apiv1.NewPlacementsClient(c.Dial("client", s)).BatchPlace(t.Context(), batch); err != nil {
			t.Fatal(err)
		}
		status := nodetest.Status(t, c, s)
		wantWarnings(t, status, "the cluster is full", "of the Place requests failed in the past 5 minutes (20 of 25), mostly with LIMIT_REACHED")
		if f := status.Failures; len(f) != 1 || f[0].Kind != "k0" || f[0].Count != 20 {
			t.Errorf("got failures %v, want 20 of k0", f)
		}
		wantMetric(t, w, `berth_requests_total{method="Place",result="LIMIT_REACHED"}`, 20)

		w.Do("POST", "/v1/blocks", `{"kind":"k0","key":"x","by":"berth"}`).OK()
		w.Do("POST", "/v1/blocks", `{"kind":"k0","key":"y","by":"ann"}`).OK()
		stop()
		time.Sleep(15 * time.Second)
		wantWarnings(t, nodetest.Status(t, c, s), "the kind k0 has no eligible member", "the kind k1 has no", "FAILING_REQUESTS", "AUTOMATIC_BLOCKS: berth has blocked 1 ")
		wantMetric(t, w, `berth_kind_eligible_members{kind="k1"}`, 0)
		wantMetric(t, w, `berth_blocks{by="berth"}`, 1)
	})
}

func TestWarnings_OldBackup(t *testing.T) {
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) { c.BackupAgeMax = 30 * time.Second }, func(t *testing.T, c *raftnodetest.Cluster) {
		s := anyFollower(c)
		save := func(req *apiv1.SaveRequest) {
			stream, err := apiv1.NewSnapshotsClient(c.Dial("client", s)).Save(t.Context(), req)
			for err == nil {
				_, err = stream.Recv()
			}
			if err != io.EOF {
				t.Fatal(err)
			}
		}
		wantWarnings(t, nodetest.Status(t, c, s))
		time.Sleep(30 * time.Second)
		save(&apiv1.SaveRequest{Transient: true})
		wantWarnings(t, nodetest.Status(t, c, s), "OLD_BACKUP")
		save(&apiv1.SaveRequest{})
		due := time.Now().Add(30 * time.Second)
		s.Stop()
		s.Start()
		time.Sleep(10 * time.Second)
		wantWarnings(t, nodetest.Status(t, c, s))
		wantMetric(t, nodetest.HTTP(t, c, s), "berth_backup_due_timestamp_seconds", float64(due.Unix()))
		time.Sleep(21 * time.Second)
		wantWarnings(t, nodetest.Status(t, c, s), "the last one is from")
		nodetest.HTTP(t, c, s).Get("/v1/snapshot")
		wantWarnings(t, nodetest.Status(t, c, s))
	})
}

func TestWarnings_TLSFiles(t *testing.T) {
	files := map[string]mtls.Files{}
	nodetest.WithRoles(t, 2, func(c *raftnode.Config) { files[c.Name] = c.TLS }, func(t *testing.T, c *nodetest.RoleCluster) {
		s := anyFollower(c.Cluster)
		reader := c.Caller(s, c.Issue("reader", mtls.Profile{Role: role.Reader}))
		check := func(usable float64, want ...string) {
			t.Helper()
			time.Sleep(3 * time.Second)
			status, err := apiv1.NewClusterClient(reader).Status(t.Context(), &apiv1.StatusRequest{})
			if err != nil {
				t.Fatal(err)
			}
			wantWarnings(t, status, want...)
			wantMetric(t, reader.HTTP(), "berth_tls_files_usable", usable)
		}
		if err := os.Truncate(files[s.Name].Key, 0); err != nil {
			t.Fatal(err)
		}
		check(0, "TLS_FILES: "+s.Name+" has a problem")
		c.Issue(s.Name, mtls.Profile{Hosts: []string{s.Name}, Role: role.Server})
		check(1)

		for path, want := range map[string]string{"/console/": "text/html", "/v1/cluster": "application/json"} {
			a := nodetest.HTTPProbe(t, c.Cluster, s).Do("GET", path, "", "Accept", "text/html")
			if got := a.Header.Get("Content-Type"); a.Status != http.StatusUnauthorized || !strings.HasPrefix(got, want) {
				t.Errorf("%s without a certificate: got %d and %s, want 401 and %s", path, a.Status, got, want)
			}
		}
	})
}

func TestServerStatus_ListsServersWithoutMajority(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		anyFollower(c)
		c.Servers[1].Stop()
		c.Servers[2].Stop()
		time.Sleep(5 * time.Second)
		client := apiv1.NewClusterClient(c.Dial("client", c.Servers[0]))
		s, err := client.ServerStatus(t.Context(), &apiv1.ServerStatusRequest{ListServers: true})
		got := ""
		for _, x := range s.GetServers() {
			got += fmt.Sprintf("%s %v, ", x.HttpAddress, x.Reachable)
		}
		if want := "s1:7422 true, s2:7422 false, s3:7422 false, "; err != nil || got != want || s.Generation == nil {
			t.Errorf("got %q in %v, %v; want %q and a generation", got, s, err, want)
		}
		_, err = client.Status(t.Context(), &apiv1.StatusRequest{})
		nodetest.WantReason(t, "Status", err, apiv1.ReasonNoQuorum, "this server is not the leader")
	})
}
