package peertls

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// serve starts an HTTP and a gRPC server for the kind doc, and returns their addresses.
func serve(t *testing.T, member *Trust) (web, rpc string) {
	h := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) { member.Admit(w, req, "doc") }))
	h.Listener = member.Listener(h.Listener)
	h.Start()
	t.Cleanup(h.Close)
	g := grpc.NewServer(grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		if err := member.Authorize(ctx, "doc"); err != nil {
			return nil, err
		}
		return next(ctx, req)
	}))
	healthpb.RegisterHealthServer(g, health.NewServer())
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	go func() { _ = g.Serve(member.Listener(l)) }()
	t.Cleanup(g.Stop)
	return h.Listener.Addr().String(), l.Addr().String()
}

func TestTrust_RolesAndKinds(t *testing.T) {
	ca, _, err := mtls.OpenAuthority(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	own := must(ca.IssueProfile("owner", time.Hour, mtls.Profile{Role: role.Member}))
	web, rpc := serve(t, must(Open(Config{TLS: own, Grants: []string{"client=granted", "reader=demoted"}})))
	for name, tt := range map[string]struct {
		role  role.Role
		kinds []string
		want  bool
	}{
		"none":       {role.None, nil, false},
		"granted":    {role.None, nil, true},
		"demoted":    {role.None, nil, false},
		"invalid":    {role.Invalid, nil, false},
		"metrics":    {role.Metrics, nil, false},
		"backup":     {role.Backup, nil, false},
		"reader":     {role.Reader, nil, false},
		"client":     {role.Client, nil, true},
		"member":     {role.Member, []string{"cart", "doc"}, true},
		"other-kind": {role.Member, []string{"cart"}, false},
		"operator":   {role.Operator, nil, true},
		"admin":      {role.Admin, nil, true},
		"server":     {role.Server, nil, true},
	} {
		wantStatus, wantCode := http.StatusForbidden, codes.PermissionDenied
		if tt.want {
			wantStatus, wantCode = http.StatusOK, codes.OK
		}
		files := must(ca.IssueProfile(name, time.Hour, mtls.Profile{Role: tt.role, Kinds: tt.kinds}))
		trust := must(Open(Config{TLS: files, Grants: []string{"client=*"}})) // the owner has other grants
		resp := must((&http.Client{Transport: trust.Transport()}).Get("https://" + web))
		_ = resp.Body.Close()
		conn := must(grpc.NewClient(rpc, grpc.WithContextDialer(trust.Dial), grpc.WithTransportCredentials(insecure.NewCredentials())))
		_, err := healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{})
		_ = conn.Close()
		if resp.StatusCode != wantStatus || status.Code(err) != wantCode {
			t.Errorf("%s: got %d and %v, want %d and %v", name, resp.StatusCode, err, wantStatus, wantCode)
		}
	}
}

func TestAdmit_RetiresOldConnections(t *testing.T) {
	for age, want := range map[time.Duration]string{0: "", 2 * reuseMax: "close"} {
		c := &caller{connected: time.Now().Add(-age), access: func() (role.Role, []string) { return role.Client, nil }}
		ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, c)
		w := httptest.NewRecorder()
		new(Trust).Admit(w, httptest.NewRequestWithContext(ctx, "GET", "/", nil), "doc")
		if got := w.Header().Get("Connection"); got != want {
			t.Errorf("after %v: got Connection %q, want %q", age, got, want)
		}
	}
}

func TestTrust_NoSilentPlaintext(t *testing.T) {
	if new(Trust).Authorize(t.Context(), "doc") == nil {
		t.Error("a request from another listener is authorized")
	}
	for _, c := range []Config{{CRLFile: "ca.crl"}, {RequireRoles: true}, {Grants: []string{"client=a"}}, {Grants: []string{"a"}}} {
		if _, err := Open(c); err == nil {
			t.Errorf("Open(%+v) succeeds, want an error", c)
		}
	}
}

func TestOpen_OwnCertificateNeedsRole(t *testing.T) {
	ca, _, err := mtls.OpenAuthority(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	files := must(ca.IssueProfile("shop", time.Hour, mtls.Profile{}))
	if _, err := Open(Config{TLS: files}); !errors.Is(err, ErrNoRole) {
		t.Errorf("got %v, want ErrNoRole", err)
	}
	if _, err := Open(Config{TLS: files, Grants: []string{"member=shop"}}); err != nil {
		t.Errorf("with a grant: %v", err)
	}
}
