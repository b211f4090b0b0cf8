package mtls

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func authority(t *testing.T) *Authority {
	t.Helper()
	a, created, err := OpenAuthority(filepath.Join(t.TempDir(), "certs"))
	if err != nil || !created {
		t.Fatalf("OpenAuthority: created %v, %v; want it created", created, err)
	}
	return a
}

func open(t *testing.T, a *Authority, name string, hosts ...string) *Keys {
	t.Helper()
	f, err := a.Issue(name, time.Hour, hosts...)
	if err != nil {
		t.Fatal(err)
	}
	k, err := Open(f)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// handshake connects a client to a listener, exchanges a message, and returns the errors of both
// ends.
func handshake(t *testing.T, server, client *Keys, from Callers, address string) (serverErr, clientErr error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	served := make(chan error, 1)
	go func() {
		c, err := server.Listener(l, from).Accept()
		if err == nil {
			_, err = io.CopyN(c, c, 1)
			_ = c.Close()
		}
		served <- err
	}()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	c, err = client.Client(ctx, c, address)
	if err == nil {
		if _, err = c.Write([]byte("x")); err == nil {
			_, err = io.ReadFull(c, make([]byte, 1))
		}
		_ = c.Close()
	}
	return <-served, err
}

func TestKeys_Admission(t *testing.T) {
	a := authority(t)
	s1, s2, shop, untrusted := open(t, a, "s1", "s1.berth", "10.0.0.1"), open(t, a, "s2", "s2.berth"), open(t, a, "shop"), open(t, authority(t), "shop", "s1.berth")
	for _, tt := range []struct {
		name           string
		server, client *Keys
		from           Callers
		address        string
		want           string // substring of either end's error; empty on success
	}{
		{"a server", s1, s2, Servers, "s1.berth:7421", ""},
		{"a server, by its address", s1, s2, Servers, "10.0.0.1:7421", ""},
		{"a server, by another name", s1, s2, Servers, "s3.berth:7421", "not s3.berth"},
		{"a client on the Raft port", s1, shop, Servers, "s1.berth:7421", ErrNotAServer.Error()},
		{"a client", s1, shop, Members, "s1.berth:7420", ""},
		{"an untrusted client", s1, untrusted, Members, "s1.berth:7420", "unknown authority"},
		{"an untrusted client where certificates are optional", s1, untrusted, Anybody, "s1.berth:7422", "unknown authority"},
		{"a client's certificate shown by a server", shop, s1, Members, "s1.berth:7420", "x509"},
		{"no encryption on either side", nil, nil, Servers, "s1.berth:7421", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			serverErr, clientErr := handshake(t, tt.server, tt.client, tt.from, tt.address)
			if err := errors.Join(serverErr, clientErr); (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
				t.Errorf("server: %v; client: %v; want %q", serverErr, clientErr, tt.want)
			} else if Failed(serverErr) != (err != nil) {
				t.Errorf("Failed = %v for %v, want true only for an error", Failed(serverErr), serverErr)
			}
		})
	}
}

// Replaced files take effect. While the new certificate and key do not match, the old ones stay in
// use.
func TestKeys_ReloadsReplacedFiles(t *testing.T) {
	a := authority(t)
	k := open(t, a, "s1", "s1.berth")
	before := k.current().certificate
	key, err := os.ReadFile(k.files.Key)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := a.Issue("s1", time.Hour, "s1.berth"); err != nil {
		t.Fatal(err)
	}
	next, err := os.ReadFile(k.files.Key)
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		key  []byte
		same bool
	}{{key, true}, {next, false}} {
		if err := os.WriteFile(k.files.Key, step.key, 0o600); err != nil {
			t.Fatal(err)
		}
		if now := k.current().certificate; (now == before) != step.same {
			t.Errorf("the certificate is the same: %v, want %v", now == before, step.same)
		}
	}
	if err := os.Remove(k.files.CA); err != nil {
		t.Fatal(err)
	}
	if now := k.current(); now.certificate == before || now.authorities == nil {
		t.Error("removing the CA file discarded the loaded files")
	}
}

func TestOpen_NamesInvalidFile(t *testing.T) {
	a := authority(t)
	f, err := a.Issue("s1", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	for field, bad := range map[string]Files{"Key": {Cert: f.Cert, CA: f.CA}, "CA": {f.Cert, f.Key, f.Key}, "Cert": {f.CA, f.Key, f.CA}} {
		var e *FileError
		if _, err := Open(bad); !errors.As(err, &e) || e.Field != field {
			t.Errorf("%+v: %v, want a FileError for %s", bad, err, field)
		}
	}
	if k, err := Open(Files{}); k != nil || err != nil {
		t.Errorf("no files: %v, %v; want nil, nil", k, err)
	}
}

func TestOpenAuthority_Reopen(t *testing.T) {
	a := authority(t)
	again, created, err := OpenAuthority(a.dir)
	if err != nil || created || !again.pair.Leaf.Equal(a.pair.Leaf) {
		t.Errorf("second OpenAuthority: created %v, %v; want the existing CA", created, err)
	}
	if err := os.Remove(filepath.Join(a.dir, AuthorityKey)); err != nil {
		t.Fatal(err)
	}
	if _, _, err := OpenAuthority(a.dir); err == nil {
		t.Error("an authority without its key was replaced")
	}
	if about, err := os.Stat(filepath.Join(a.dir, AuthorityCert)); err != nil || about.Mode().Perm() != 0o644 {
		t.Errorf("the CA's certificate file: %v, %v; want mode 0644", about, err)
	}
}

// Concurrent callers that create the first certificates end up with the same CA.
func TestOpenAuthority_Concurrent(t *testing.T) {
	for range 20 {
		dir := filepath.Join(t.TempDir(), "certs")
		var all [4]*Authority
		var makers atomic.Int32
		var wg sync.WaitGroup
		for i := range all {
			wg.Go(func() {
				a, created, err := OpenAuthority(dir)
				if err != nil {
					t.Error(err)
					return
				}
				all[i] = a
				if created {
					makers.Add(1)
				}
			})
		}
		wg.Wait()
		for _, a := range all {
			if a == nil || !a.pair.Leaf.Equal(all[0].pair.Leaf) || makers.Load() != 1 {
				t.Fatalf("%d callers created a CA, want 1, and the same CA for all", makers.Load())
			}
		}
	}
}

func TestFindPrevious_Hosts(t *testing.T) {
	a := authority(t)
	open(t, a, "s1", "s1.berth", "10.0.0.1")
	open(t, a, "shop")
	for name, want := range map[string][]string{"s1": {"s1.berth", "10.0.0.1"}, "shop": nil, "s2": nil} {
		if p := FindPrevious(a.dir, name); !slices.Equal(p.Hosts, want) {
			t.Errorf("%s: hosts = %v, want %v", name, p.Hosts, want)
		}
	}
}
