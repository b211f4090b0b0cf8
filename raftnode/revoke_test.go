package raftnode_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
)

func revoke(t *testing.T, a *mtls.Authority, files mtls.Files) {
	t.Helper()
	c, err := mtls.ReadCertificate(files.Cert)
	if err == nil {
		_, err = a.Revoke(c.SerialNumber)
	}
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(2 * time.Second)
}

// hideCRL gives a process a copy of the CA file, which has no list beside it.
func hideCRL(t *testing.T, files *mtls.Files) {
	t.Helper()
	ca, err := os.ReadFile(files.CA)
	files.CA = filepath.Join(t.TempDir(), mtls.AuthorityCert)
	if err := errors.Join(err, os.WriteFile(files.CA, ca, 0o600)); err != nil {
		t.Fatal(err)
	}
}

func TestRevoke_ClosesClientConnections(t *testing.T) {
	nodetest.WithRoles(t, 1, nil, func(t *testing.T, c *nodetest.RoleCluster) {
		s, ended := c.Servers[0], make(chan string, 4)
		files := map[string]mtls.Files{}
		for _, name := range []string{"alice", "bob"} {
			files[name] = c.Issue(name, mtls.Profile{Role: role.Reader})
			caller := c.Caller(s, files[name])
			stream, err := apiv1.NewPlacementsClient(caller).Watch(t.Context(), &apiv1.WatchRequest{})
			if err != nil {
				t.Fatal(err)
			}
			resp, err := caller.RawHTTP.Get("https://s1:7422/v1/placements:watch")
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			go func() {
				for _, err := stream.Recv(); err == nil; _, err = stream.Recv() {
				}
				ended <- name
			}()
			go func() {
				_, _ = io.Copy(io.Discard, resp.Body)
				ended <- name
			}()
		}
		time.Sleep(2 * time.Second)
		if len(ended) != 0 {
			t.Fatalf("%s's stream ended before the revocation", <-ended)
		}
		revoke(t, c.Authority, files["alice"])
		if n := len(ended); n != 2 || <-ended != "alice" || <-ended != "alice" {
			t.Errorf("got %d ended streams, want alice's two", n)
		}
		again := c.Caller(s, files["alice"])
		if _, err := again.RawHTTP.Get("https://s1:7422/v1/cluster"); err == nil {
			t.Error("HTTP accepts the revoked certificate")
		}
		if _, err := apiv1.NewClusterClient(again).Status(t.Context(), &apiv1.StatusRequest{}); err == nil {
			t.Error("gRPC accepts the revoked certificate")
		}
		if n := c.Logged(`closed the connections of a certificate that is no longer trusted: connections=2 .*CN=alice`); n != 1 {
			t.Errorf("got %d log lines about the closed connections, want 1", n)
		}
	})
}

// The revoked server does not know the list, so the others must close both directions.
func TestRevoke_IsolatesServer(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	var files mtls.Files
	nodetest.WithRoles(t, 3, func(c *raftnode.Config) {
		if c.Name == "s3" {
			hideCRL(t, &c.TLS)
			files = c.TLS
		}
	}, func(t *testing.T, c *nodetest.RoleCluster) {
		time.Sleep(3 * time.Second)
		revoke(t, c.Authority, files)
		time.Sleep(5 * time.Second)
		reader := c.Caller(c.Servers[0], c.Issue("reader", mtls.Profile{Role: role.Reader}))
		s, err := apiv1.NewClusterClient(reader).Status(t.Context(), &apiv1.StatusRequest{})
		if got, want := strings.Join(s.GetProblems(), "; "), "^s3 is not reachable from the leader; the TLS handshake with s3 fails: .*is revoked$"; !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("got problems %q and error %v, want %q", got, err, want)
		}
		if err := c.Servers[2].Node.Ready(t.Context()); err == nil {
			t.Error("the revoked server is still ready")
		}
	})
}

func TestRevoke_ServerLeftBehind(t *testing.T) {
	nodetest.WithRoles(t, 2, func(c *raftnode.Config) {
		if c.Name == "s2" {
			hideCRL(t, &c.TLS)
		}
	}, func(t *testing.T, c *nodetest.RoleCluster) {
		files := c.Issue("bob", mtls.Profile{Role: role.Admin})
		bob := apiv1.NewClusterClient(c.Caller(c.Servers[1], files))
		if _, err := bob.ServerStatus(t.Context(), &apiv1.ServerStatusRequest{}); err != nil {
			t.Fatal(err)
		}
		revoke(t, c.Authority, files)
		time.Sleep(2 * time.Second)
		if _, err := bob.ServerStatus(t.Context(), &apiv1.ServerStatusRequest{}); err == nil {
			t.Error("s2 accepts a certificate that the list of s1 revokes")
		}
	})
}

// If only a server's own file revokes it, it names that cause itself: the leader sees the cause only
// if its latest attempt to connect got as far as the handshake.
func TestRevoke_OwnFile(t *testing.T) {
	var files mtls.Files
	nodetest.WithRoles(t, 2, func(c *raftnode.Config) {
		if c.Name == "s2" {
			files = c.TLS
		} else {
			hideCRL(t, &c.TLS)
		}
	}, func(t *testing.T, c *nodetest.RoleCluster) {
		revoke(t, c.Authority, files)
		time.Sleep(5 * time.Second)
		readerFiles := c.Issue("reader", mtls.Profile{Role: role.Reader})
		hideCRL(t, &readerFiles)
		reader := c.Caller(c.Servers[1], readerFiles)
		s, err := apiv1.NewClusterClient(reader).ServerStatus(t.Context(), &apiv1.ServerStatusRequest{})
		if got := strings.Join(s.GetProblems(), "; "); !strings.Contains(got, "is revoked") {
			t.Errorf("got problems %q and error %v, want the revocation", got, err)
		}
		if got := s.GetSettings()["tls-crl"]; !strings.HasPrefix(got, "1 revoked") {
			t.Errorf("got the setting tls-crl %q, want one revocation", got)
		}
	})
}

func TestRevoke_MemberStreamSendsChangedLists(t *testing.T) {
	nodetest.WithRoles(t, 1, nil, func(t *testing.T, c *nodetest.RoleCluster) {
		members := apiv1.NewMembersClient(c.Caller(c.Servers[0], c.Issue("shop", mtls.Profile{Role: role.Member})))
		exchange := func(stream apiv1.Members_SessionClient, msg *apiv1.FromMember) *apiv1.ToMember {
			t.Helper()
			_ = stream.Send(msg) // Recv reports why a Send failed
			resp, err := stream.Recv()
			if err != nil {
				t.Fatal(err)
			}
			return resp
		}
		begin := func(first *apiv1.FromMember) (apiv1.Members_SessionClient, *apiv1.Welcome) {
			t.Helper()
			stream, err := members.Session(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			welcome := exchange(stream, first).GetWelcome()
			if welcome == nil {
				t.Fatal("got no Welcome")
			}
			return stream, welcome
		}
		join := func(name string, digest *string) *apiv1.FromMember {
			member := &apiv1.Member{Name: name, Address: name + ":1", Kinds: []string{"cart"}}
			return &apiv1.FromMember{Message: &apiv1.FromMember_Join{Join: &apiv1.Join{Member: member, RevocationsDigest: digest}}}
		}
		keepalive := &apiv1.FromMember{Message: &apiv1.FromMember_Keepalive{Keepalive: &apiv1.Keepalive{Nonce: 1}}}
		want := func(step string, got *apiv1.Revocations, lists int) {
			t.Helper()
			if len(got.GetLists()) != lists {
				t.Errorf("%s: got %d lists, want %d", step, len(got.GetLists()), lists)
			}
		}

		plain, welcome := begin(join("plain", nil))
		want("Join without a digest", welcome.Revocations, 0)
		_, welcome = begin(join("shop", new("")))
		want("Join", welcome.Revocations, 1)
		stream, welcome := begin(&apiv1.FromMember{Message: &apiv1.FromMember_Resume{Resume: &apiv1.Resume{
			Incarnation: welcome.Incarnation, Cluster: welcome.Cluster, RevocationsDigest: new(welcome.Revocations.GetDigest()),
		}}})
		want("Resume", welcome.Revocations, 0)
		revoke(t, c.Authority, c.Issue("alice", mtls.Profile{Role: role.Reader}))
		want("Keepalive after a revocation", exchange(stream, keepalive).GetAlive().GetRevocations(), 1)
		want("the next Keepalive", exchange(stream, keepalive).GetAlive().GetRevocations(), 0)
		want("Keepalive without a digest", exchange(plain, keepalive).GetAlive().GetRevocations(), 0)
	})
}
