package route

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"hash"
	"strings"
	"sync"
)

// This file signs and verifies routing headers. On a port that also serves users, any user could send such a
// header. A signature shows that the sender is a member that hosts the request's kind. Only a signed header
// may supply the user's address, or exempt a request from the limit of an [Admission].

const (
	signatureParameter = ";sig="
	signatureBytes     = 16
)

// Key signs the routing headers of the requests for one kind.
type Key struct{ macs sync.Pool }

func newKey(secret []byte) *Key {
	return &Key{sync.Pool{New: func() any { return hmac.New(sha256.New, secret) }}}
}

func (k *Key) appendSignature(b, text []byte) []byte {
	mac := k.macs.Get().(hash.Hash)
	defer k.macs.Put(mac)
	mac.Reset()
	mac.Write(text)
	return base64.RawURLEncoding.AppendEncode(b, mac.Sum(nil)[:signatureBytes])
}

// Keyring holds the keys that the leader has sent to the members of one client. The keys stay after those
// members have left, because a stopping process still forwards requests. It is safe for concurrent use.
type Keyring struct{ byKind sync.Map }

// keyrings is the set of every *Keyring in the process that has keys. It is global because [Verify] runs in
// the outermost handler of a server, which has no reference to a client.
var keyrings sync.Map

// Add adds or replaces the keys of some kinds.
func (r *Keyring) Add(secrets map[string][]byte) {
	for kind, secret := range secrets {
		r.byKind.Store(kind, newKey(secret))
		keyrings.Store(r, nil)
	}
}

// Close makes [Verify] ignore the keys of r.
func (r *Keyring) Close() { keyrings.Delete(r) }

// Key returns the key of a kind, or nil if the leader has sent none, as when no member of the client has
// hosted the kind.
func (r *Keyring) Key(kind string) *Key {
	value, _ := r.byKind.Load(kind)
	key, _ := value.(*Key)
	return key
}

// Verify reports whether a routing header is signed with a key that this process has. values are the header's
// values. If so, Verify returns the route in the signed part of the header.
func Verify(values []string) (_ Route, isSigned bool) {
	if len(values) != 1 {
		return Route{}, false
	}
	text, rest, hasSignature := strings.Cut(values[0], signatureParameter)
	if !hasSignature {
		return Route{}, false
	}
	to, err := Parse([]string{text})
	if err != nil {
		return Route{}, false
	}
	signature, _, _ := strings.Cut(rest, ";")
	for ring := range keyrings.Range {
		key := ring.(*Keyring).Key(to.Identity.Kind)
		if key != nil && hmac.Equal([]byte(signature), key.appendSignature(nil, []byte(text))) {
			return to, true
		}
	}
	return Route{}, false
}
