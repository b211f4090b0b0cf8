// Package access identifies the caller of each API call and decides whether it may make the call.
//
// The server that accepts a client's connection derives a [Caller] from the verified certificate,
// once per connection. The caller travels in the call's context, where [CallerOf] finds it. On the
// two internal hops, from the HTTP gateway to the API and from one server to another, it travels in
// a metadata header. Only the gRPC servers behind those hops read that header, so a client cannot
// forge it.
//
// One table holds the role that each method needs. A [Guard] applies it and writes the audit log.
package access

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"net"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/berth/berth/internal/role"
)

// IDBytesMax is the length of the longest [Caller.ID].
const IDBytesMax = 256

// Caller is the authenticated origin of a call. It is the zero value without TLS.
type Caller struct {
	// ID names the holder of the certificate, and stays the same when the certificate is renewed.
	// It is printable UTF-8 of at most [IDBytesMax] bytes. With TLS it is empty only if Unknown is
	// set.
	ID string
	// Role is the role that the certificate states, or else the highest one that is granted to it.
	Role role.Role
	// Kinds lists the only kinds that the caller may use, sorted. If it is empty, there is no
	// limit. It must not be modified.
	Kinds []string
	// Unknown means that another server made the call over TLS and named no caller. That server
	// made the call for itself.
	Unknown bool
}

// Origin is a caller and the address of its connection.
type Origin struct {
	Caller
	Address string
}

type originKey struct{}

// NewContext returns a context for calls that come from o, which must not be modified afterwards.
func NewContext(ctx context.Context, o *Origin) context.Context {
	return context.WithValue(ctx, originKey{}, o)
}

var noOrigin Origin

func originOf(ctx context.Context) *Origin {
	if o, ok := ctx.Value(originKey{}).(*Origin); ok {
		return o
	}
	return &noOrigin
}

// CallerOf returns the client that made a call, also if the call came through the HTTP gateway or
// another server. It does not allocate.
func CallerOf(ctx context.Context) Caller { return originOf(ctx).Caller }

// NameOf returns the ID of a call's caller, or its host if it has none.
func NameOf(ctx context.Context) string { return originOf(ctx).name() }

func (o *Origin) name() string {
	if o.ID != "" {
		return o.ID
	}
	host, _, _ := net.SplitHostPort(o.Address)
	return cmp.Or(host, o.Address)
}

// nameOf returns the first of these that a certificate has: a SPIFFE ID, a common name, a DNS name,
// another URI, an email address, an IP address, a subject, and a hash of its public key.
func nameOf(c *x509.Certificate) string {
	for _, u := range c.URIs {
		if u.Scheme == "spiffe" {
			return u.String()
		}
	}
	switch {
	case c.Subject.CommonName != "":
		return c.Subject.CommonName
	case len(c.DNSNames) > 0 && c.DNSNames[0] != "":
		return c.DNSNames[0]
	case len(c.URIs) > 0 && c.URIs[0].String() != "":
		return c.URIs[0].String()
	case len(c.EmailAddresses) > 0 && c.EmailAddresses[0] != "":
		return c.EmailAddresses[0]
	case len(c.IPAddresses) > 0:
		return c.IPAddresses[0].String()
	case c.Subject.String() != "":
		return c.Subject.String()
	}
	return fmt.Sprintf("key#%x", sha256.Sum256(c.RawSubjectPublicKeyInfo))
}

// fitID returns name if it is a valid ID. Otherwise it returns a printable prefix followed by a
// hash, so that different names stay different.
func fitID(name string) string {
	printable := strings.Map(func(r rune) rune {
		if r == utf8.RuneError || !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, name)
	if printable == name && len(name) <= IDBytesMax {
		return name
	}
	hash := fmt.Sprintf("#%x", sha256.Sum256([]byte(name)))
	return strings.ToValidUTF8(printable[:min(len(printable), IDBytesMax-len(hash))], "") + hash
}
