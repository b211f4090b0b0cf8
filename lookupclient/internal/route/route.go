// Package route is the protocol that packages httproute and grpcroute share. It encodes the header
// that accompanies a routed request, and counts hops across nested calls of either transport. It
// also decides when a stream ends, when a call leaves a frozen owner, and whose response is trusted.
//
// An owner marks a request as not handled by echoing its attempt ID. The ID is random, and is
// removed before the application's handler runs. Neither a handler nor the response to a nested
// call can therefore produce a marker that the sender accepts.
package route

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"github.com/berth/berth/placement"
)

// HopsMax is how often a request may be forwarded or nested. It is far above the depth of a sane
// call graph, and low enough that a loop holds few connections.
const HopsMax = 16

// attemptBytesMax limits the attempt ID, which an owner echoes.
const attemptBytesMax = 64

// Route is the routing header of a request. Its text is
// "kind/key;epoch=N;hops=N;chain=N.N;turns=N.N;client=ADDRESS;wait=MS;hint;bare;sig=MAC;attempt=ID;mark".
// It is one header because each one adds measurably to a call over loopback.
type Route struct {
	Identity placement.Identity
	Epoch    placement.Epoch
	Attempt  string
	Hops     int    // before this one
	Chain    string // the epochs of the activations that wait for the request; see ChainKey
	Turns    string // the turns that they hold; see TurnsKey
	Client   string // the address of the user whose request is forwarded; empty for a call
	Mark     bool   // the sender wants the response marked as the owner's
	// Wait is how long the sender still waits for an owner, or zero if it has not said.
	Wait time.Duration
	// WantsHint indicates that the sender wants the owner's number; see [Owners].
	WantsHint bool
	// AsksIfBare indicates that the sender wants to know whether no middleware wraps the handler's writer.
	AsksIfBare bool
}

const markParameter = ";mark"

// Buffer is the memory of one header, which an attempt embeds to save an allocation.
type Buffer [160]byte

// Outgoing is what all attempts of a request have in their headers.
type Outgoing struct {
	Hops       int
	Client     string    // empty unless it is a user's request
	Deadline   time.Time // when the sender stops waiting for an owner; may be zero
	WantsHint  bool
	AsksIfBare bool
	Key        *Key // signs the header, unless it is nil
}

// Encode returns the header for a new attempt, and the attempt's ID. It asks for a mark. The results
// share memory with buf, so Encode may be called only once for each Buffer.
func (buf *Buffer) Encode(ctx context.Context, id placement.Identity, epoch placement.Epoch, o Outgoing) (header, attempt string) {
	b := buf[:0]
	b = append(append(append(b, id.Kind...), '/'), EscapeKey(id.Key)...)
	b = strconv.AppendUint(append(b, ";epoch="...), uint64(epoch), 10)
	if o.Hops > 0 {
		b = strconv.AppendInt(append(b, ";hops="...), int64(o.Hops), 10)
	}
	b = appendList(b, ";chain=", Chain(ctx))
	b = appendList(b, ";turns=", Turns(ctx))
	b = appendClient(b, o.Client)
	b = appendWait(b, o.Deadline)
	if o.WantsHint {
		b = append(b, ";hint"...)
	}
	if o.AsksIfBare {
		b = append(b, ";bare"...)
	}
	if o.Key != nil {
		b = o.Key.appendSignature(append(b, signatureParameter...), b)
	}
	b = append(b, ";attempt="...)
	start := len(b)
	b = append(strconv.AppendUint(b, rand.Uint64(), 32), markParameter...)
	header = unsafe.String(&b[0], len(b))
	return header, header[start : len(header)-len(markParameter)]
}

// WithoutMark returns a header that asks for no mark, for a connection that is trusted already.
func WithoutMark(header string) string { return strings.TrimSuffix(header, markParameter) }

// Parse parses the values of the header. It ignores unknown parameters. The error wraps ErrInvalid
// or is ErrLoop, and the result then has the Attempt if there is a valid one.
func Parse(values []string) (r Route, err error) {
	if len(values) != 1 || strings.Contains(values[0], ",") { // a proxy may join repeated headers
		return r, fmt.Errorf("%w: there must be exactly one", ErrInvalidRoute)
	}
	identity, parameters, _ := strings.Cut(values[0], ";")
	epoch, hops := "", "0"
	for parameter := range strings.SplitSeq(parameters, ";") {
		switch name, value, _ := strings.Cut(strings.TrimSpace(parameter), "="); {
		case name == "epoch":
			epoch = value
		case name == "hops":
			hops = value
		case name == "chain":
			r.Chain = value
		case name == "turns":
			r.Turns = value
		case name == "client":
			r.Client = parseClient(value)
		case name == "wait":
			r.Wait = parseWait(value)
		case name == "hint":
			r.WantsHint = true
		case name == "bare":
			r.AsksIfBare = true
		case name == "mark":
			r.Mark = true
		case name == "attempt" && len(value) <= attemptBytesMax:
			r.Attempt = value
		}
	}
	text, err := url.PathUnescape(identity)
	if err != nil {
		return r, fmt.Errorf("%w: identity %.80q: must be percent-encoded", ErrInvalidRoute, identity)
	}
	if r.Identity, err = placement.ParseIdentity(text); err != nil {
		return r, fmt.Errorf("%w: %w", ErrInvalidRoute, err)
	}
	n, err := strconv.ParseUint(epoch, 10, 64)
	if err != nil || n == 0 { // Member.Do would take zero for any epoch
		return r, fmt.Errorf("%w: epoch %.80q: must be a positive decimal number", ErrInvalidRoute, epoch)
	}
	r.Epoch = placement.Epoch(n)
	if r.Hops, err = strconv.Atoi(hops); err != nil || r.Hops < 0 {
		return r, fmt.Errorf("%w: hops %.80q: must be a decimal number that is not negative", ErrInvalidRoute, hops)
	}
	if r.Hops >= HopsMax {
		return r, ErrLoop
	}
	return r, nil
}

// Marks reports whether the values of a response's marker show that the attempt was not handled.
func Marks(marker []string, attempt string) bool { return len(marker) == 1 && marker[0] == attempt }

// Begin checks that a request may be sent to id, and returns the hops that ctx has made. The error
// wraps ErrInvalid or is ErrLoop.
func Begin(ctx context.Context, id placement.Identity) (hops int, err error) {
	if err := id.Validate(); err != nil {
		return 0, fmt.Errorf("%w: %w", ErrInvalidRoute, err)
	}
	hops, _ = ctx.Value(hopsKey{}).(int)
	if hops >= HopsMax {
		return 0, ErrLoop
	}
	return hops, nil
}

// EscapeKey percent-encodes a key as one segment of a URL path. The result is printable ASCII
// without spaces, commas and semicolons, so it is also valid in the header.
func EscapeKey(key string) string {
	if key == "." || key == ".." { // clients and servers remove such segments
		return strings.Repeat("%2E", len(key))
	}
	return url.PathEscape(key)
}
