package keywork

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/keywork/runner"
	"github.com/berth/berth/placement"
)

// This file carries deliveries between members over HTTP.
//
// The receiver's port may also serve clients, or get their requests through a gateway. So the receiver must
// check that a delivery comes from a member. Each process sends a random secret with its deliveries, and
// publishes the hash of that secret as a label of its member. Only a member can set a label, and a reader of
// the labels cannot derive the secret.

// Label is the name of the label of each member that may send messages. Its value is [Post.LabelValue].
const Label = "berth.post"

const (
	// A delivery has an HTTP method of its own, so that it cannot collide with any route of a service.
	method, path = "BERTH-MESSAGE", "/berth/message"
	headerRoute  = "Berth-Route" // it belongs to package httproute
	headerSecret = "Berth-Secret"
	// headerAck marks a response as an ack. A member that does not know deliveries may pass the request to
	// its service, whose response must not be mistaken for an ack.
	headerAck = "Berth-Ack"

	// DeliveryBytesMax limits a delivery as JSON. It leaves room for a header of [jobrow.FinishingBytesMax] whose
	// entries the runner has amended.
	DeliveryBytesMax = 4 << 20
	ackBytesMax      = 64 << 10

	// listInterval is the least time between two listings of the members. A request with an unknown secret
	// causes a listing, so forged requests could otherwise overload the cluster.
	listInterval = 250 * time.Millisecond
)

// Post sends and accepts the deliveries of one process. It is safe for concurrent use.
type Post struct {
	do          func(placement.Identity, *http.Request) (*http.Response, error)
	labelValues func(ctx context.Context) ([]string, error)
	secret      string

	listing singleflight.Group
	senders atomic.Pointer[senderList]
}

// senderList has the values of [Label] of the cluster's members, from one listing.
type senderList struct {
	values []string
	began  time.Time // of the listing; the list has each member that had joined by then
}

// NewPost returns a Post with a new secret. do sends a request to the owner of an identity, as
// httproute.Router.Do does. labelValues returns the values of [Label] of all members.
func NewPost(
	do func(placement.Identity, *http.Request) (*http.Response, error), labelValues func(ctx context.Context) ([]string, error),
) *Post {
	p := &Post{do: do, labelValues: labelValues, secret: rand.Text()}
	p.senders.Store(&senderList{values: []string{p.LabelValue()}})
	return p
}

// LabelValue returns the value of [Label] for the process's member.
func (p *Post) LabelValue() string { return hashOf(p.secret) }

func hashOf(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:16])
}

// Deliver passes a delivery to the owner of its receiver.
func (p *Post) Deliver(ctx context.Context, d jobrow.Delivery) (ack jobrow.Ack, _ error) {
	body, err := jobrow.MarshalEnvelope(d)
	if err != nil {
		return ack, err
	}
	query := url.Values{"from": {d.From}, "to": {d.To}}
	req, err := http.NewRequestWithContext(ctx, method, path+"?"+query.Encode(), bytes.NewReader(body))
	if err != nil {
		return ack, err
	}
	req.Header.Set(headerSecret, p.secret)
	resp, err := p.do(jobrow.IdentityOf(d.To), req)
	if err != nil {
		return ack, err
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(resp.Body, ackBytesMax))
	if err != nil {
		return ack, err
	}
	if resp.Header.Get(headerAck) == "" {
		return ack, fmt.Errorf("the owner of %s has not taken the message: status %d: %.200s", d.To, resp.StatusCode, strings.TrimSpace(string(text)))
	}
	return ack, json.Unmarshal(text, &ack)
}

// IsDelivery reports whether a request claims to be a delivery. Such a request must never reach the
// application, even if the claim is false.
func IsDelivery(req *http.Request) bool { return req.Method == method }

// SenderOf returns the identity that has sent a delivery.
func SenderOf(req *http.Request) placement.Identity {
	return jobrow.IdentityOf(req.URL.Query().Get("from"))
}

// ReceiverOf returns the identity that a delivery is for.
func ReceiverOf(req *http.Request) placement.Identity {
	return jobrow.IdentityOf(req.URL.Query().Get("to"))
}

// KindCheck reports whether the certificate of a request allows a kind. If it does not, the check responds.
type KindCheck func(w http.ResponseWriter, req *http.Request, kind string) bool

// Admit reports whether a delivery comes from a member of the cluster that may send it. If it does not, Admit responds.
// Call it only on the port for other members. On any other port, a delivery must get status 404.
func (p *Post) Admit(w http.ResponseWriter, req *http.Request, allowsKind KindCheck) bool {
	// A sender has already looked up the receiver's owner. Without the routing header, a router would take the request
	// for a client's, and forward it with this process's own certificate.
	isRouted := req.Header[headerRoute] != nil
	secret := req.Header.Get(headerSecret)
	if !isRouted || secret == "" || !p.isSender(req.Context(), hashOf(secret)) {
		http.NotFound(w, req)
		return false
	}
	// The receiver's code trusts the sender's identity, so the certificate must allow the sender's kind too.
	return allowsKind(w, req, ReceiverOf(req).Kind) && allowsKind(w, req, SenderOf(req).Kind)
}

// isSender reports whether a member has the hash as its label. The cached list may lack a member that has
// just joined. So before isSender returns false, it waits for a listing that began after the request arrived.
func (p *Post) isSender(ctx context.Context, hash string) bool {
	arrived := time.Now()
	for list := p.senders.Load(); !slices.Contains(list.values, hash); list = p.senders.Load() {
		if !list.began.Before(arrived) {
			return false
		}
		select {
		case result := <-p.listing.DoChan("", p.listSenders):
			if result.Err != nil {
				return false
			}
		case <-ctx.Done():
			return false
		}
	}
	return true
}

func (p *Post) listSenders() (any, error) {
	previous := p.senders.Load()
	time.Sleep(time.Until(previous.began.Add(listInterval)))
	began := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), runner.DeliveryTimeout)
	defer cancel()
	values, err := p.labelValues(ctx)
	if err != nil {
		// The known senders stay valid. The new time still makes the next listing wait for listInterval.
		values = previous.values
	}
	p.senders.Store(&senderList{values: values, began: began})
	return nil, err
}

// Serve responds to a delivery that [Post.Admit] has admitted. It must run on the owner of the receiver.
// receive stores the delivery.
func Serve(w http.ResponseWriter, req *http.Request, receive func(ctx context.Context, d jobrow.Delivery) (jobrow.Ack, error)) {
	var d jobrow.Delivery
	body, err := io.ReadAll(http.MaxBytesReader(w, req.Body, DeliveryBytesMax))
	if err == nil {
		err = jobrow.UnmarshalEnvelope(body, &d)
	}
	if err != nil {
		http.Error(w, "berth: invalid delivery: "+err.Error(), http.StatusBadRequest)
		return
	}
	// The caller has checked the sender's certificate against the identities in the URL, so those in the body
	// must not count.
	d.From, d.To = SenderOf(req).String(), ReceiverOf(req).String()
	ack, err := receive(req.Context(), d)
	if err != nil {
		ack = jobrow.FailedAck(err)
	}
	// The sender reads only ackBytesMax, and JSON may turn each byte of the text into a six-byte escape.
	ack.Failure = ack.Failure[:min(len(ack.Failure), ackBytesMax/8)]
	w.Header().Set(headerAck, "1")
	_ = json.NewEncoder(w).Encode(ack) // the sender repeats a delivery whose ack is lost
}
