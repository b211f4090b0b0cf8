package lookupclient

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/oklog/ulid/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/lookupclient/apiv1"
)

// Pauses between the attempts of a call: the first, and the longest. A cluster that is overloaded is left alone for longer, or those
// who come again keep it so.
const (
	pauseFirst, pauseMax           = 20 * time.Millisecond, 500 * time.Millisecond
	overloadedFirst, overloadedMax = 100 * time.Millisecond, 2 * time.Second
	// askedMax caps a server's retry hint. The hint of an overloaded server is capped at overloadedMax.
	askedMax = 200 * time.Millisecond
)

// pauses are the times between the attempts of a call. They grow by half, and each is drawn from a half to three halves of its length, so
// that those who failed together do not come again together.
type pauses struct{ usual, overloaded *backoff.ExponentialBackOff }

func newPauses() pauses {
	p := pauses{backoff.NewExponentialBackOff(), backoff.NewExponentialBackOff()}
	p.usual.InitialInterval, p.usual.MaxInterval = pauseFirst, pauseMax
	p.overloaded.InitialInterval, p.overloaded.MaxInterval = overloadedFirst, overloadedMax
	return p
}

// next is how long to wait after an error: as long as the server asks for, give or take a quarter, at least.
func (p pauses) next(e *Error) time.Duration {
	b, most := p.usual, askedMax
	if errors.Is(e, ErrOverloaded) && apiv1.LateIndex(e.Metadata) == 0 {
		b, most = p.overloaded, overloadedMax
	}
	asked := min(e.RetryAfter, most)
	if asked > 0 {
		asked = asked*3/4 + rand.N(asked/2+1)
	}
	return max(b.NextBackOff(), asked)
}

// answered is a response that shows a log index.
type answered interface{ GetRead() *apiv1.Read }

// changing are the calls that change something and carry no request id.
var changing = map[string]bool{
	apiv1.Members_ExpireMember_FullMethodName:       true,
	apiv1.Cluster_RemoveServer_FullMethodName:       true,
	apiv1.Cluster_TransferLeadership_FullMethodName: true,
}

// Invoke makes a unary call. A change whose request has no id is sent with one; the request itself stays as it is, so it may be used again.
// Answers are not to be changed: those of look-ups that went together have parts in common.
func (c *Conn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if c.tracing == nil {
		return c.call(ctx, method, args, reply, opts...)
	}
	return c.tracing.call(ctx, method, args, reply, func(ctx context.Context) error { return c.call(ctx, method, args, reply, opts...) })
}

// call makes a call, or has a look-up go with others.
func (c *Conn) call(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	req, asks := args.(*apiv1.LookupRequest)
	if response, ok := reply.(*apiv1.LookupResponse); ok && asks && c.batching.fits(ctx, req, opts) {
		return c.batching.lookup(ctx, req, response, func(ctx context.Context) error { return c.invoke(ctx, method, args, reply, opts...) })
	}
	return c.invoke(ctx, method, args, reply, opts...)
}

func (c *Conn) invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.config.Timeout)
		defer cancel()
	}
	req, named := args.(apiv1.Retried)
	if named {
		req = c.named(ctx, req)
		args = req
	}
	x := &persistence{
		conn: c, method: method, req: req, safe: named || apiv1.Repeatable(args), changes: named || changing[method], pauses: newPauses(),
	}
	begin := time.Now()
	err := x.run(ctx, func() (metadata.MD, error) {
		return c.attempt(ctx, x.made == c.config.Attempts, method, args, reply, opts)
	})
	if err == nil {
		c.saw(reply)
	}
	if h := c.config.Hooks.Call; h != nil {
		call := Call{Method: method, Attempts: x.made, Err: err, Took: time.Since(begin)}
		c.tell(ctx, func() { h(call) })
	}
	return err
}

// named returns a copy of a change, with a request id and the index that is known before its first attempt, unless it has an id. What is
// noted for a retry is noted there: the caller may use the request again, for another change.
func (c *Conn) named(ctx context.Context, req apiv1.Retried) apiv1.Retried {
	req = proto.CloneOf(req)
	if r := apiv1.RetryOf(req); r.RequestId == "" {
		r.RequestId, r.KnownIndex = ulid.Make().String(), c.freshIndex(ctx)
	}
	return req
}

// persistence is a call that is made again as long as that is safe, may help, and is allowed.
type persistence struct {
	conn    *Conn
	method  string
	req     apiv1.Retried // when it has a request id
	safe    bool          // it may be made again after an unknown outcome
	changes bool          // it changes something
	pauses  pauses

	made int
	last *Error    // what the call fails with when it is not made again
	away time.Time // since when no server could be reached
}

// run makes the call until it has an answer that making it again would not better.
func (x *persistence) run(ctx context.Context, attempt func() (metadata.MD, error)) error {
	c := x.conn
	for {
		if c.closed.Load() {
			return x.closed()
		}
		x.made++
		header, err := attempt()
		if _, other := c.heard(header); other != nil && err == nil {
			err = other
		}
		if len(header) > 0 {
			c.followed.used()
		}
		if err == nil {
			return nil
		}
		if c.closed.Load() && (!x.changes || !sent(err)) {
			return x.closed()
		}
		e := c.classify(ctx, err, x.changes)
		x.failed(ctx, e)
		if !x.again(ctx, e) {
			if e.again(true, x.changes) { // or it is an answer
				x.last.endedWith(ctx)
			}
			return x.last
		}
		if h := c.config.Hooks.Retry; h != nil {
			c.tell(ctx, func() { h(e.Reason) })
		}
		if x.req != nil {
			x.note(e)
		}
		select {
		case <-time.After(x.pauses.next(e)):
		case <-c.probes.ctx.Done(): // the client is closed
		case <-ctx.Done():
			return x.last.endedWith(ctx)
		}
	}
}

// note notes in the request what is known of it behind an attempt. As long as nothing was changed by any, it may be as new as the state is.
func (x *persistence) note(e *Error) {
	r := x.req.GetRetry()
	if r.Again = r.Again || isUnknown(e); r.Again {
		return
	}
	r.KnownIndex = max(r.KnownIndex, apiv1.LateIndex(e.Metadata))
}

// closed is the error when the client is closed between two attempts, or during one that no server has seen.
func (x *persistence) closed() error {
	if x.last != nil && isUnknown(x.last) {
		return x.last
	}
	return errClientClosed
}

// failed takes in what an attempt failed with. An outcome that became unknown stays so, unless a later attempt was decided by the
// state, which knows the request by its name. What a server said stays as well when the end of the call cuts the next attempt short, for
// that one says nothing.
func (x *persistence) failed(ctx context.Context, e *Error) {
	x.conn.tell(ctx, func() { x.conn.warnings.failed(x.method, e) })
	if x.last == nil || !isUnknown(x.last) && !e.cutShort(ctx) || e.decided() {
		x.last = e
	}
	x.last.Attempts, x.last.LastReason = x.made, e.Reason
	if e.Reason != apiv1.ReasonUnreachable {
		x.away = time.Time{}
	} else if x.away.IsZero() {
		x.away = time.Now()
	}
}

// again says whether the call is made once more.
func (x *persistence) again(ctx context.Context, e *Error) bool {
	c := x.conn
	if !e.again(x.safe, x.changes) || ctx.Err() != nil || c.gaveUp(x.away) || c.closed.Load() {
		return false
	}
	return c.config.Attempts == 0 || x.made < c.config.Attempts
}

// gaveUp says whether no server could be reached for too long.
func (c *Conn) gaveUp(away time.Time) bool {
	return !away.IsZero() && c.config.GiveUpAfter > 0 && time.Since(away) >= c.config.GiveUpAfter
}

func isUnknown(e *Error) bool { return e.Reason == apiv1.ReasonOutcomeUnknown }

func (e *Error) isUnavailable() bool { return errors.Is(e, ErrUnavailable) }

// cutShort says whether the error is nothing but the end of the call, which a server had, and changed nothing.
func (e *Error) cutShort(ctx context.Context) bool {
	return ctx.Err() != nil && e.Reason == apiv1.ReasonUnreachable && status.FromContextError(ctx.Err()).Code() == status.Code(e.err) && sent(e.err)
}

// decided says whether the error says something of the attempts before it, too: the state that they were made for was
// asked. A server that is older, damaged or at fault has not got so far.
func (e *Error) decided() bool {
	switch e.Reason {
	case apiv1.ReasonInternal, apiv1.ReasonCorrupt, apiv1.ReasonUnsupportedVersion, apiv1.ReasonUnauthenticated, apiv1.ReasonPermissionDenied:
		return false
	}
	return !e.isUnavailable() && !errors.Is(e, ErrOverloaded) && !errors.Is(e, ErrClusterMismatch)
}

// again says whether a call that failed so may be made once more.
func (e *Error) again(safe, changes bool) bool {
	switch {
	case e.isUnavailable(), errors.Is(e, ErrOverloaded):
		return true
	case isUnknown(e):
		return safe && e.Metadata["forgotten"] == ""
	case errors.Is(e, ErrUnsettled):
		return !changes
	}
	return false
}
