package jobs

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/berth/berth/placement"
)

// This file carries deliveries between members over HTTP.
//
// The receiver's port may also serve clients, and a gateway forwards their requests. So each delivery has
// its process's secret, whose hash is a label of that process's member. Only a member can have set it.

// Label is the label of a member that may send messages. Its value is [Post.LabelValue].
const Label = "berth.post"

const (
	// The method keeps a delivery apart from every route of a service.
	method, path = "BERTH-MESSAGE", "/berth/message"
	headerSecret = "Berth-Secret"
	// headerAck tells a response from whatever an older member or its service responds.
	headerAck = "Berth-Ack"

	// DeliveryBytesMax limits a delivery as JSON. It covers [EntriesBytesMax] and the runner's amendments.
	DeliveryBytesMax = 4 << 20
	ackBytesMax      = 64 << 10

	// listInterval limits how often unknown secrets make a process list the members.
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

// senderList has the values of [Label] of the cluster's members.
type senderList struct {
	values []string
	began  time.Time // before the cluster was asked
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

// Deliver implements [Config.Deliver].
func (p *Post) Deliver(ctx context.Context, d Delivery) (ack Ack, _ error) {
	var body bytes.Buffer
	encoder := json.NewEncoder(&body)
	encoder.SetEscapeHTML(false) // or the arguments could outgrow the limit
	if err := encoder.Encode(d); err != nil {
		return ack, err
	}
	query := url.Values{"from": {d.From}, "to": {d.To}}
	req, err := http.NewRequestWithContext(ctx, method, path+"?"+query.Encode(), &body)
	if err != nil {
		return ack, err
	}
	req.Header.Set(headerSecret, p.secret)
	resp, err := p.do(IdentityOf(d.To), req)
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

// IsDelivery reports whether a request claims to be a delivery. No application must get such a request.
func IsDelivery(req *http.Request) bool { return req.Method == method }

// SenderOf returns the identity that has sent a delivery.
func SenderOf(req *http.Request) placement.Identity { return IdentityOf(req.URL.Query().Get("from")) }

// ReceiverOf returns the identity that a delivery is for.
func ReceiverOf(req *http.Request) placement.Identity { return IdentityOf(req.URL.Query().Get("to")) }

// Admit reports whether a member has sent a delivery. If not, it responds with status 404.
func (p *Post) Admit(w http.ResponseWriter, req *http.Request) bool {
	secret := req.Header.Get(headerSecret)
	if secret == "" || !p.isSender(req.Context(), hashOf(secret)) {
		http.NotFound(w, req)
		return false
	}
	return true
}

// isSender looks for a hash in the known list, and then in one that is newer than the request.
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
	ctx, cancel := context.WithTimeout(context.Background(), deliveryTimeout)
	defer cancel()
	values, err := p.labelValues(ctx)
	if err != nil {
		values = previous.values // but the next attempt waits too
	}
	p.senders.Store(&senderList{values: values, began: began})
	return nil, err
}

// Serve responds to an admitted delivery, on the owner of its receiver. receive stores it.
func Serve(w http.ResponseWriter, req *http.Request, receive func(ctx context.Context, d Delivery) (Ack, error)) {
	var d Delivery
	if err := json.NewDecoder(http.MaxBytesReader(w, req.Body, DeliveryBytesMax)).Decode(&d); err != nil {
		http.Error(w, "berth: invalid delivery: "+err.Error(), http.StatusBadRequest)
		return
	}
	// The certificate was checked against these, and not against the body's.
	d.From, d.To = SenderOf(req).String(), ReceiverOf(req).String()
	ack, err := receive(req.Context(), d)
	if err != nil {
		ack = Ack{Failure: err.Error(), IsHandlerError: errors.As(err, new(*HandlerError))}
	}
	ack.Failure = ack.Failure[:min(len(ack.Failure), ackBytesMax/8)] // an escape has six bytes
	w.Header().Set(headerAck, "1")
	_ = json.NewEncoder(w).Encode(ack) // the sender repeats a delivery whose ack is lost
}
