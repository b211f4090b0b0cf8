package lookupclient

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/internal/callgroup"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/leaseclock"
	routing "github.com/berth/berth/lookupclient/internal/route"
	"github.com/berth/berth/lookupclient/internal/workpool"
	"github.com/berth/berth/placement"
)

// BatchMax is the most identities that [Client.LookupAll] and [Client.PlaceAll] send in one call.
// Longer lists are split into several calls.
const BatchMax = apiv1.BatchMax

// Client looks up, places and removes identities in one cluster. It is safe for concurrent use.
type Client struct {
	clientView //lint:ignore U1000 private.Of uses its promoted method

	config       *Config       // with its defaults; never changes
	placeTimeout time.Duration // replaces config.Timeout for calls that may place an identity

	conn   *Conn
	api    apiv1.PlacementsClient
	cache  *lookupCache       // nil without a cache
	leases *leaseclock.Poller // notices clock jumps for all sessions
	owners *routing.Owners    // shared by the routers that use this client

	locality *locality      // supplies the hint for the prefer-local strategy
	metrics  *clientMetrics // nil without Config.MeterProvider
	tracing  *tracing       // nil without Config.TracerProvider
	warnings *warnings

	triage *staleLookups // finds the resolutions that need not wait in an overload

	hasLogger bool // Config.Logger was set
}

// Open returns a client, which connects on first use. It returns the errors of [Config.Validate].
func Open(c Config) (*Client, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	placeTimeout := cmp.Or(c.Timeout, apiv1.PlaceTimeoutDefault)
	hasLogger := c.Logger != nil
	c = c.withDefaults()
	c.Servers, _ = c.serverAddresses() // validated above
	c.Logger = slog.New(safeHandler{c.Logger.Handler()})
	metrics, err := newClientMetrics(c.MeterProvider)
	if err != nil {
		return nil, fmt.Errorf("config: MeterProvider: %w", err)
	}
	c.Hooks = metrics.observe(c.Hooks)
	client := &Client{
		config: &c, placeTimeout: placeTimeout, leases: &leaseclock.Poller{}, locality: &locality{configured: c.Near},
		metrics: metrics, tracing: newTracing(c.TracerProvider), warnings: newWarnings(c.Logger), hasLogger: hasLogger,
	}
	if client.conn, err = newConn(c, placeTimeout, client.warnings, client.tracing); err != nil {
		return nil, err
	}
	client.api = apiv1.NewPlacementsClient(client.conn)
	client.owners = routing.NewOwners(ownerChecker{client})
	client.triage = newStaleLookups(client, func() bool { return true })
	if c.Cache > 0 {
		client.cache = newLookupCache(client, c.Cache, c.Hooks.Invalidate)
	}
	return client, nil
}

// Conn returns the client's connection. Use it for the parts of the API that Client has no method
// for.
func (c *Client) Conn() *Conn { return c.conn }

// Close closes the client. Calls in flight fail, and later calls return [ErrClosed].
//
// Close the client's members and sessions first. Otherwise a session is no longer renewed and loses
// its locks when its lease expires. A member keeps following the cluster's activation orders, but
// [Member.Do] cannot start an activation.
func (c *Client) Close() error {
	err := c.conn.Close()
	c.owners.Keys.Close()
	if c.cache != nil {
		c.cache.close()
	}
	return err
}

// Placement describes the owner of an identity, as reported by the cluster.
type Placement struct {
	Identity placement.Identity
	// Phase is always Settled in the results of Lookup and Place.
	Phase placement.Phase
	// Member is the owner, and Address is where it accepts requests.
	Member  placement.MemberID
	Address string
	// Epoch is the fencing token. Send it with every request to the owner. Resources must reject
	// smaller epochs.
	Epoch placement.Epoch
	// Draining indicates that the owner has been asked to stop.
	Draining bool
	// Index is the log index of the state that was read, and ServedBy is the server that read it.
	Index    uint64
	ServedBy string
	// Level is the consistency of the result: [Leased] if the server read under its read lease, or
	// [Leader] if the leader confirmed its leadership for this read. For a [Stale] result, Age is
	// an upper bound on the age of the state, or negative if the server knows no bound.
	Level Level
	Age   time.Duration
	// Cached indicates that the result came from the cache, or from a lookup that was already in
	// flight. It has no consistency guarantee, so Level is Stale and Age is negative. Index is that
	// of the original read.
	Cached bool
	// LastKnown indicates that [Client.Reach] tries this placement because the cluster did not respond.
	LastKnown bool
	// Incarnation tells Member from earlier and later members of the same name.
	Incarnation placement.Incarnation
}

func placementOf(p *apiv1.Placement, r *apiv1.Read) Placement {
	return Placement{
		Identity: placement.Identity{Kind: p.GetKind(), Key: p.GetKey()}, Phase: placement.Phase(p.GetPhase() - apiv1.Placement_ABSENT),
		Member: placement.MemberID(p.GetMember()), Address: p.GetAddress(), Epoch: placement.Epoch(p.GetEpoch()), Draining: p.GetDraining(),
		Index: r.GetIndex(), ServedBy: r.GetServedBy(), Level: levelOf(r), Age: ageOf(r),
		Incarnation: placement.Incarnation(p.GetIncarnation()),
	}
}

func levelOf(r *apiv1.Read) Level { return Level(max(0, slices.Index(levels[:], r.GetLevel()))) }

func ageOf(r *apiv1.Read) time.Duration {
	if r.GetLevel() == apiv1.Level_STALE && r.Age == nil {
		return -1
	}
	return r.GetAge().AsDuration()
}

// Lookup returns the settled placement of id. The result is linearizable: it was current at some
// moment during the call. If id is not settled yet, or the cluster has no leader, Lookup waits as
// long as ctx or [Config.Timeout] allows.
//
// With [Config.Cache], the result may come from the cache (see [Placement.Cached]) and is then not
// linearizable. Send its Epoch to the owner, and call [Client.Forget] if the owner is unreachable
// or rejects the epoch. [Client.LookupAt] bypasses the cache.
//
// Lookup returns [ErrNotPlaced], [ErrUnsettled], [ErrUnavailable] or [ErrInvalid].
func (c *Client) Lookup(ctx context.Context, id placement.Identity) (Placement, error) {
	hook := c.config.Hooks.Lookup
	if hook == nil {
		return c.lookup(ctx, id)
	}
	begin := time.Now()
	p, err := c.lookup(ctx, id)
	hook(p, err, time.Since(begin))
	return p, err
}

func (c *Client) lookup(ctx context.Context, id placement.Identity) (Placement, error) {
	if c.cache == nil {
		return c.lookupRemote(ctx, id, nil)
	}
	return c.cache.getOrFetch(ctx, id, func(ctx context.Context) (Placement, error) { return c.lookupRemote(ctx, id, nil) })
}

// Forget invalidates the cached placement of id if its epoch is at most the given one. An epoch of
// zero matches any placement. Without a cache, Forget does nothing.
//
// Call it if the owner is unreachable or reports another epoch, then look up id again after a
// backoff. A dead owner remains the owner until its lease expires.
func (c *Client) Forget(id placement.Identity, epoch placement.Epoch) {
	if c.cache != nil {
		c.cache.forget(id, epoch)
	}
}

// lookupCall is the memory of one lookup. It is reused, because allocating and collecting it would be
// a large part of the cost of a pipelined lookup.
type lookupCall struct {
	call
	req       apiv1.LookupRequest
	resp      apiv1.LookupResponse
	placement apiv1.Placement
}

var lookupCalls = sync.Pool{New: func() any { return new(lookupCall) }}

// lookupRemote sends a lookup to a server, and caches the result. r may be nil.
func (c *Client) lookupRemote(ctx context.Context, id placement.Identity, r *Read) (Placement, error) {
	x := lookupCalls.Get().(*lookupCall)
	x.call = newCall(apiv1.Placements_Lookup_FullMethodName, &x.req, &x.resp, &x.placement)
	x.req = apiv1.LookupRequest{Kind: id.Kind, Key: id.Key}
	if r != nil {
		r.apply(&x.req)
	}
	if err := c.conn.invoke(ctx, &x.call); err != nil {
		return Placement{}, err
	}
	p := placementOf(x.resp.Placement, x.resp.Read)
	lookupCalls.Put(x)
	return c.addToCache(p), nil
}

// addToCache adds p to the cache, if there is one, and returns p.
func (c *Client) addToCache(p Placement) Placement {
	if c.cache != nil {
		c.cache.put(p)
	}
	return p
}

// Result is the outcome for one identity in a batch.
type Result struct {
	Placement Placement
	// Created reports whether this call made the placement.
	Created bool
	// Err is the error that Lookup or Place would have returned for this identity.
	Err error
}

// LookupAll looks up many identities, and returns the results in the order of ids. It makes one
// call per [BatchMax] identities, and each call reads a single consistent state.
//
// Unlike [Client.Lookup], it bypasses the cache and does not wait for an identity to settle: the
// result for such an identity is [ErrUnsettled]. If a whole call fails, LookupAll returns that
// error with the results of the earlier calls.
func (c *Client) LookupAll(ctx context.Context, ids []placement.Identity) ([]Result, error) {
	results := make([]Result, 0, len(ids))
	for part := range slices.Chunk(ids, BatchMax) {
		begin, done := time.Now(), len(results)
		resp, err := c.api.BatchLookup(ctx, &apiv1.BatchLookupRequest{Identities: identities(part)})
		for i, r := range resp.GetResults() {
			results = append(results, Result{
				Placement: c.addToCache(placementOf(r.Placement, resp.Read)),
				Err:       itemError(part[i], r.Error),
			})
		}
		if h := c.config.Hooks.Lookup; h != nil {
			eachResult(len(part), results[done:], err, func(r Result) { h(r.Placement, r.Err, time.Since(begin)) })
		}
		if err != nil {
			return results, err
		}
	}
	return results, nil
}

// eachResult calls f with each result of a call for n identities. If the whole call failed, it
// calls f n times with that error.
func eachResult(n int, results []Result, err error, f func(Result)) {
	if err != nil {
		for range n {
			f(Result{Err: err})
		}
		return
	}
	for _, r := range results {
		f(r)
	}
}

// identities converts ids for a request. Protobuf cannot encode an identity that is not valid
// UTF-8, so it is sent as an empty identity, which the server also rejects.
func identities(ids []placement.Identity) []*apiv1.Identity {
	out, messages := make([]*apiv1.Identity, len(ids)), make([]apiv1.Identity, len(ids))
	for i, id := range ids {
		out[i] = &messages[i]
		if utf8.ValidString(id.Kind) && utf8.ValidString(id.Key) {
			out[i].Kind, out[i].Key = id.Kind, id.Key
		}
	}
	return out
}

// Place assigns an owner to id, or returns its current owner, and waits until the placement is
// settled. created reports whether this call made the placement. Place is idempotent, and its
// internal retries are applied at most once.
//
// Besides [ErrNoMember], [ErrLimit], [ErrUnavailable], [ErrOverloaded] and [ErrInvalid], it
// returns:
//   - [ErrNoSuchIdentity] if the chosen member does not know id.
//   - [ErrUnsettled] if the owner did not confirm in time, or died while it activated id.
//   - [ErrFenced] if id was placed, but was removed or its activation finished before Place
//     returned. A new call places it again.
//   - [ErrOutcomeUnknown] if id may or may not have been placed. It is safe to retry.
func (c *Client) Place(ctx context.Context, id placement.Identity) (p Placement, created bool, err error) {
	return c.PlaceWith(ctx, id, PlaceOptions{})
}

// placeCall is the memory of one Place. It is reused like a lookupCall.
type placeCall struct {
	call
	req       apiv1.PlaceRequest
	retry     apiv1.Retry
	resp      apiv1.PlaceResponse
	placement apiv1.Placement
}

var placeCalls = sync.Pool{New: func() any { return new(placeCall) }}

// PlaceWith is like [Client.Place], with options. With [PlaceOptions.Keep], an identity that already
// has an owner stays there and becomes kept.
func (c *Client) PlaceWith(ctx context.Context, id placement.Identity, o PlaceOptions) (p Placement, created bool, err error) {
	return c.placeOn(ctx, id, o, 0)
}

// placeOn implements PlaceWith. Unless on is zero, only that incarnation may become the owner.
func (c *Client) placeOn(
	ctx context.Context, id placement.Identity, o PlaceOptions, on placement.Incarnation,
) (p Placement, created bool, err error) {
	begin := time.Now()
	x := placeCalls.Get().(*placeCall)
	x.call = newCall(apiv1.Placements_Place_FullMethodName, &x.req, &x.resp, &x.placement)
	x.retry = apiv1.Retry{}
	x.req = apiv1.PlaceRequest{
		Kind:  id.Kind,
		Key:   id.Key,
		Retry: &x.retry,
		Near:  nearMessage(cmp.Or(o.Near, c.locality.configured)),
		Keep:  o.Keep,
		On:    uint64(on),
	}
	workpool.NotePlacing(ctx, id)
	if err = c.conn.invoke(ctx, &x.call); err == nil {
		p, created = c.addToCache(placementOf(x.resp.Placement, x.resp.Read)), x.resp.Created
		placeCalls.Put(x)
	}
	if h := c.config.Hooks.Place; h != nil {
		h(p, created, err, time.Since(begin))
	}
	return p, created, err
}

// PlaceAll places many identities, [BatchMax] per call, and returns the results in the order of
// ids. If a whole call fails, PlaceAll returns that error with the results of the earlier calls.
func (c *Client) PlaceAll(ctx context.Context, ids []placement.Identity) ([]Result, error) {
	return c.PlaceAllWith(ctx, ids, PlaceOptions{})
}

// PlaceAllWith is like [Client.PlaceAll], with options that apply to every identity.
func (c *Client) PlaceAllWith(ctx context.Context, ids []placement.Identity, o PlaceOptions) ([]Result, error) {
	results := []Result{} // grows only with the responses: under overload many calls are waiting
	for len(ids) > 0 {
		part := ids[:min(len(ids), BatchMax)]
		ids = ids[len(part):]
		begin := time.Now()
		placed, err := c.placeBatch(ctx, part, o)
		if len(results) == 0 && err == nil {
			results = slices.Grow(placed, len(ids))
		} else {
			results = append(results, placed...)
		}
		if h := c.config.Hooks.Place; h != nil {
			eachResult(len(part), placed, err, func(r Result) { h(r.Placement, r.Created, r.Err, time.Since(begin)) })
		}
		if err != nil {
			return results, err
		}
	}
	return results, nil
}

// placeBatch places ids in one call. It retries the identities that the server rejected because the
// request's known index was too old; nothing was applied for those.
func (c *Client) placeBatch(ctx context.Context, ids []placement.Identity, o PlaceOptions) (results []Result, err error) {
	req := &apiv1.BatchPlaceRequest{
		Identities: identities(ids),
		Near:       nearMessage(cmp.Or(o.Near, c.locality.configured)),
		Keep:       o.Keep,
		Compact:    true,
	}
	resp := &apiv1.BatchPlaceResponse{}
	workpool.NotePlacing(ctx, ids...)
	err = c.conn.invokeOwned(ctx, apiv1.Placements_BatchPlace_FullMethodName, req, resp)
	if err != nil {
		return nil, err
	}
	results, late, err := c.placeResults(ids, resp)
	if len(late) == 0 || ctx.Err() != nil {
		return results, err
	}
	retry := make([]placement.Identity, len(late))
	for n, i := range late {
		retry[n] = ids[i]
	}
	placed, err := c.placeBatch(ctx, retry, o)
	for n, i := range late {
		if err != nil {
			results[i].Err = err
		} else {
			results[i] = placed[n]
		}
	}
	return results, nil
}

// Level is the consistency level of a lookup.
type Level uint8

const (
	// Leased is linearizable, and is the default. A server that holds a read lease serves settled
	// placements locally, and checks everything else with the leader.
	Leased Level = iota
	// Leader is linearizable. The leader confirms its leadership after it receives the request.
	Leader
	// Stale reads the server's local state, however old, within the bounds set in [Read].
	Stale
)

var levels = [...]apiv1.Level_Name{apiv1.Level_LEASED, apiv1.Level_LEADER, apiv1.Level_STALE}

// Read holds the consistency options of a lookup. The zero value is what [Client.Lookup] uses.
type Read struct {
	Level Level
	// MaxStaleness rejects a state that may be older than this. It applies only to [Stale]. Zero
	// means no limit.
	MaxStaleness time.Duration
	// MinIndex requires a state that includes this log index. Pass the index of an earlier result
	// to get monotonic reads. A server waits 300ms for the index; the client then retries on other
	// servers until the context is done. Zero means any index.
	MinIndex uint64
}

// apply sets the options of a request.
func (r *Read) apply(req *apiv1.LookupRequest) {
	req.MinIndex, req.Level = r.MinIndex, -1
	if int(r.Level) < len(levels) {
		req.Level = levels[r.Level]
	}
	if r.MaxStaleness != 0 {
		req.MaxStaleness = durationpb.New(r.MaxStaleness)
	}
}

// LookupAt returns the settled placement of id, read with the given options. It bypasses the cache.
// Besides the errors of [Client.Lookup], it returns [ErrUnavailable] if no server's state is recent
// enough, and [ErrInvalid] if r is invalid.
func (c *Client) LookupAt(ctx context.Context, id placement.Identity, r Read) (Placement, error) {
	begin := time.Now()
	p, err := c.lookupRemote(ctx, id, &r)
	if h := c.config.Hooks.Lookup; h != nil {
		h(p, err, time.Since(begin))
	}
	return p, err
}

// placeResults returns the results in a response for ids, and the positions of those that were late.
func (c *Client) placeResults(ids []placement.Identity, resp *apiv1.BatchPlaceResponse) (results []Result, late []int, err error) {
	malformed := func() error {
		return &Error{Reason: apiv1.ReasonOutcomeUnknown, Message: "the response does not have one result for each identity"}
	}
	settled, others := resp.Settled, resp.Results
	compact := len(settled.GetIds())
	if !callgroup.WellFormed(settled) || len(settled.GetIndexes()) != compact || compact+len(others) != len(ids) {
		return nil, nil, malformed()
	}
	results = make([]Result, len(ids))
	n := 0 // in settled
	for i, id := range ids {
		// Each result has its own index: a placement may have ended by that of the whole response.
		r := &results[i]
		switch {
		case n < compact && settled.Ids[n] == uint64(i):
			r.Placement, r.Created = placementOf(settled.Templates[settled.TemplateIndexes[n]], resp.Read), settled.Created[n]
			r.Placement.Identity, r.Placement.Epoch, r.Placement.Index = id, placement.Epoch(settled.Epochs[n]), settled.Indexes[n]
			n++
		case i-n < len(others):
			x := others[i-n]
			r.Placement, r.Created, r.Err = placementOf(x.Placement, resp.Read), x.Created, itemError(id, x.Error)
			r.Placement.Index = x.Index
			if apiv1.LateIndex(x.Error.GetMetadata()) != 0 {
				late = append(late, i)
			}
		default:
			return nil, nil, malformed()
		}
		c.addToCache(r.Placement)
	}
	return results, late, nil
}
