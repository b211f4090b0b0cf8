package access

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/apiv1"
)

func TestEveryRPCHasARole(t *testing.T) {
	found := map[string]bool{}
	services := apiv1.File_lookupclient_apiv1_berth_proto.Services()
	for i := range services.Len() {
		for s, k := services.Get(i), 0; k < s.Methods().Len(); k++ {
			method := "/" + string(s.FullName()) + "/" + string(s.Methods().Get(k).Name())
			found[method] = true
			if needs[method] < role.Reader {
				t.Errorf("%s has no role in needs", method)
			}
		}
	}
	for method := range needs {
		if strings.HasPrefix(method, "/berth.") && !found[method] {
			t.Errorf("%s does not exist", method)
		}
	}
	if admin := (Caller{ID: "a", Role: role.Admin}); admin.Authorize("/berth.v1.New/Method", nil) == nil {
		t.Error("an admin may call a method that has no role")
	}
}

func certificate(name, dns, uri string, units ...string) *x509.Certificate {
	c := &x509.Certificate{Subject: pkix.Name{CommonName: name, OrganizationalUnit: units}, DNSNames: strings.Fields(dns)}
	if u, _ := url.Parse(uri); uri != "" {
		c.URIs = []*url.URL{u}
	}
	return c
}

func TestIdentify(t *testing.T) {
	var grants []role.Grant
	for _, text := range []string{"server=*.berth", " Client = spiffe://td/ns/shop/*", "reader=spiffe://td/*", "admin=a.b", "operator=*/sa/ops"} {
		grant, err := role.ParseGrant(text)
		if err != nil {
			t.Fatal(err)
		}
		grants = append(grants, grant)
	}
	g := NewGuard(Config{Roles: role.Policy{Grants: grants}})
	for _, tt := range []struct {
		certificate *x509.Certificate
		want        Caller
	}{
		{certificate("shop", "x", "https://x"), Caller{ID: "shop"}},
		{certificate("", "x S1.Berth", ""), Caller{ID: "x", Role: role.Server}},
		{certificate("a.b", "", ""), Caller{ID: "a.b", Role: role.Admin}},
		{certificate("a-b", "s1.berth.org", ""), Caller{ID: "a-b"}},
		{certificate("pod", "", "spiffe://td/ns/shop/sa/web"), Caller{ID: "spiffe://td/ns/shop/sa/web", Role: role.Client}},
		{certificate("", "", "spiffe://td/ns/shop/sa/ops"), Caller{ID: "spiffe://td/ns/shop/sa/ops", Role: role.Operator}},
		{certificate("", "", "spiffe://td/x.berth"), Caller{ID: "spiffe://td/x.berth", Role: role.Reader}},
		{certificate("spiffe://td/x", "", ""), Caller{ID: "spiffe://td/x"}},
		{certificate("a.b", "", "", "sales", "berth-kind:b", "Berth-Role: Reader", "berth-kind:a"), Caller{ID: "a.b", Role: role.Reader, Kinds: []string{"a", "b"}}},
		{certificate("a.b", "", "", "berth-role:root"), Caller{ID: "a.b", Role: role.Invalid}},
		{certificate("a.b", "", "", "berth-role:reader", "berth-role:admin", "berth-role:admin"), Caller{ID: "a.b", Role: role.Invalid}},
	} {
		if got := g.Identify(tt.certificate); !reflect.DeepEqual(got, tt.want) {
			t.Errorf("got %+v, want %+v", got, tt.want)
		}
	}
}

func TestIDsStayDistinct(t *testing.T) {
	seen := map[string]bool{}
	for _, name := range []string{"", "a?", "a\n", "a\r", "a\xff", strings.Repeat("é", 300), strings.Repeat("é", 301)} {
		id := NewGuard(Config{}).Identify(certificate(name, "", "")).ID
		if id == "" || seen[id] || len(id) > IDBytesMax || !utf8.ValidString(id) || strings.ContainsAny(id, "\r\n") {
			t.Errorf("%q has ID %q, want a unique, bounded, valid single line", name, id)
		}
		seen[id] = true
	}
}

func TestRelay(t *testing.T) {
	hop := func(o *Origin, secure bool) Origin {
		ctx := metadata.AppendToOutgoingContext(NewContext(t.Context(), o), originHeader, "stale")
		md, _ := metadata.FromOutgoingContext(Relay(ctx))
		return *Relayed(secure)(metadata.NewIncomingContext(t.Context(), md))
	}
	for _, o := range []Origin{
		{Caller{ID: "é", Role: role.Member, Kinds: []string{"a", "b"}}, "h:1"}, {Caller{ID: "old"}, "h:1"},
		{Caller{ID: "x", Role: role.Invalid}, "h:1"}, {Caller: Caller{Unknown: true}},
	} {
		if got := hop(&o, true); !reflect.DeepEqual(got, o) {
			t.Errorf("got %+v, want %+v", got, o)
		}
	}
	if got := hop(&Origin{Address: "h:1"}, false); !reflect.DeepEqual(got.Caller, Caller{}) {
		t.Errorf("without TLS: got %+v, want no caller", got)
	}
}

func TestForwardedCalls(t *testing.T) {
	g := NewGuard(Config{Secure: true, Logger: hclog.NewNullLogger(), LogInterval: time.Minute})
	info := &grpc.UnaryServerInfo{FullMethod: apiv1.Kinds_SetKind_FullMethodName}
	handler := func(context.Context, any) (any, error) { return nil, nil }
	for _, tt := range []struct {
		caller            Caller
		direct, forwarded bool
	}{
		{Caller{ID: "a", Role: role.Operator}, true, true}, {Caller{ID: "a", Role: role.Member}, false, false},
		{Caller{ID: "a"}, false, true}, {Caller{Unknown: true}, false, true},
	} {
		ctx := NewContext(t.Context(), &Origin{Caller: tt.caller})
		_, direct := g.Unary(ctx, &apiv1.SetKindRequest{}, info, handler)
		_, forwarded := g.UnaryForwarded(ctx, &apiv1.SetKindRequest{}, info, handler)
		if (direct == nil) != tt.direct || (forwarded == nil) != tt.forwarded {
			t.Errorf("%+v: direct: %v; forwarded: %v", tt.caller, direct, forwarded)
		}
	}
}
