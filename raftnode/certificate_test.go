package raftnode_test

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// withUsages replaces the extended key usages of a certificate from an [mtls.Authority].
func withUsages(t *testing.T, f mtls.Files, usages ...x509.ExtKeyUsage) mtls.Files {
	t.Helper()
	own, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	if err != nil {
		t.Fatal(err)
	}
	ca, err := tls.LoadX509KeyPair(f.CA, filepath.Join(filepath.Dir(f.CA), mtls.AuthorityKey))
	if err != nil {
		t.Fatal(err)
	}
	own.Leaf.ExtKeyUsage = usages
	der, err := x509.CreateCertificate(rand.Reader, own.Leaf, ca.Leaf, own.Leaf.PublicKey, ca.PrivateKey)
	if err == nil {
		err = os.WriteFile(f.Cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// Servers without an extended key usage form a cluster. Another holder of such a certificate can join
// the cluster only with the role server.
func TestTLS_NoExtendedKeyUsage(t *testing.T) {
	var ca *mtls.Authority
	var log nodetest.Log
	nodetest.WithCluster(t, 2, func(c *raftnode.Config) {
		c.Expect, c.Join = 2, c.Join[:2]
		if ca == nil {
			var err error
			if ca, _, err = mtls.OpenAuthority(t.TempDir()); err != nil {
				t.Fatal(err)
			}
		}
		files := nodetest.Must(ca.IssueProfile(c.Name, time.Hour, mtls.Profile{Hosts: []string{c.Name}}))
		c.TLS, c.Logger = withUsages(t, files), hclog.New(&hclog.LoggerOptions{Output: &log})
		c.Grants = []string{"server=s1", "server=s2", "server=s3"}
		if c.Name == "shop" { // it grants itself the role, but the servers do not
			c.Grants = append(c.Grants, "server=shop")
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		leader := c.Leader(nil)
		shop := c.Add("shop")
		shop.Start()
		granted := c.Add("s3")
		granted.Start()
		time.Sleep(5 * time.Second)
		if a := nodetest.HTTPProbe(t, c, leader).Get("/readyz"); a.Status != http.StatusOK {
			t.Errorf("/readyz: got %s, want status 200", a.Body)
		}
		if granted.Node.Cluster() != leader.Node.Cluster() {
			t.Error("the server with a granted role did not join")
		}
		if shop.Node.Cluster() != "" || log.Count("has no role, but the Raft port") == 0 {
			t.Errorf("the host without a role is in cluster %q, or its rejection is not logged", shop.Node.Cluster())
		}
	})
}

func TestTLS_ReportsUnusableFiles(t *testing.T) {
	var issue func(string, ...string) mtls.Files
	var files mtls.Files
	var log nodetest.Log
	nodetest.WithCluster(t, 1, func(c *raftnode.Config) {
		issue = nodetest.NewIssuer(t, time.Minute)
		files = withUsages(t, issue("s1", "s1"), x509.ExtKeyUsageServerAuth)
		c.TLS, c.Logger = files, hclog.New(&hclog.LoggerOptions{Output: &log})
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Leader(nil)
		renew := func() { issue("s1", "s1") }
		renewWithoutKey := func() {
			key, err := os.ReadFile(files.Key)
			renew()
			if err != nil || os.WriteFile(files.Key, key, 0o600) != nil {
				t.Fatal("cannot restore the key", err)
			}
		}
		for _, step := range []struct {
			name             string
			do               func()
			status           int
			cause            string // in /readyz and in the log
			errors, failures int    // totals
		}{
			{"start", func() {}, 503, "usage clientAuth", 1, 0},
			{"slow renewal", func() { renewWithoutKey(); time.Sleep(time.Second - 1); renew() }, 200, "expires", 1, 0},
			{"no key", renewWithoutKey, 200, "does not match the key", 2, 1},
			{"no key again", renewWithoutKey, 200, "does not match the key", 3, 2},
			{"missing file", func() { _ = os.Remove(files.Key) }, 200, "no such file", 4, 3},
			{"other host", func() { issue("s1", "s2") }, 503, "valid for s2, not s1", 5, 4},
			{"repair", renew, 200, "expires", 5, 4},
			{"expiry", func() { time.Sleep(time.Minute) }, 503, "the certificate expired", 6, 4},
		} {
			step.do()
			time.Sleep(5 * time.Second)
			if a := nodetest.HTTPProbe(t, c, s).Get("/readyz?verbose"); a.Status != step.status || !strings.Contains(string(a.Body), step.cause) {
				t.Errorf("%s: status %d: got %s, want %d with %q", step.name, a.Status, a.Body, step.status, step.cause)
			}
			if errs, failures := log.Count("[ERROR]"), metricSum(t, s.Node, "berth_tls_reload_failures_total"); errs != step.errors || failures != float64(step.failures) || log.Count(step.cause) == 0 {
				t.Errorf("%s: got %d errors, %v failures, %d times %q, want %d errors, %d failures and the cause", step.name, errs, failures, log.Count(step.cause), step.cause, step.errors, step.failures)
			}
		}
	})
}

func TestTLS_ClientWarnsOfBadRenewal(t *testing.T) {
	nodetest.WithTLS(t, func(t *testing.T, c *raftnodetest.Cluster, issue func(string, ...string) mtls.Files) {
		c.Leader(nil)
		var log nodetest.Log
		files := issue("shop")
		client, err := lookupclient.Open(lookupclient.Config{
			Servers: []string{"s1:7420"}, TLS: files, Dial: c.Network.Host("m1").Dial, Logger: slog.New(slog.NewTextHandler(&log, nil)),
		})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		if err := os.Truncate(files.Key, 0); err != nil {
			t.Fatal(err)
		}
		c.Network.Break("s1")
		if _, err := client.Lookup(t.Context(), nodetest.File("1")); !errors.Is(err, lookupclient.ErrNotPlaced) || log.Count("the file is empty") != 1 {
			t.Errorf("Lookup: got %v and %d warnings, want ErrNotPlaced and 1", err, log.Count("the file is empty"))
		}
	})
}
