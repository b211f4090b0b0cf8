package lookupclient

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient/apiv1"
)

const (
	// discoveredMax is the maximum number of discovered servers that are kept.
	discoveredMax = 16
	// The server list is refreshed while the client is in use, at an interval that doubles from
	// refreshMin to refreshMax, with 25% jitter. The interval restarts at refreshMin after a
	// connection is lost, because a replacement server may not have joined yet.
	refreshMin, refreshMax = 2 * time.Second, 30 * time.Second
	// discoverTimeout limits one Discover call.
	discoverTimeout = 2 * time.Second
)

// endpointSet holds the addresses of the cluster's servers: the configured ones, and those
// discovered from the cluster. Discovered servers are used only while too few configured ones are
// reachable, because an advertised address may not be reachable from the client. It is safe for
// concurrent use.
type endpointSet struct {
	configured     []string
	configuredOnly bool   // discovery is disabled
	onChange       func() // called when the usable addresses change
	// discover fetches the server list. ok is false if no server responded. The list may be nil
	// even if ok is true.
	discover func() (s *apiv1.Servers, ok bool)

	start       time.Time
	nextRefresh atomic.Int64 // as time since start
	useFallback atomic.Bool  // too few configured servers are reachable
	tasks       sync.WaitGroup

	mu         sync.Mutex
	closed     bool
	refreshing bool
	refreshDue bool          // a connection was lost, and no refresh has succeeded since
	interval   time.Duration // until the next refresh
	index      uint64        // log index of the current list
	discovered []string
	inCluster  map[string]bool // whether a configured address is still listed; absent if it never was
	foreign    map[string]bool // discovered or replaced addresses where another cluster responded
}

func newEndpointSet(c Config) *endpointSet {
	return &endpointSet{configured: c.Servers, configuredOnly: c.ServersOnly, start: time.Now(), inCluster: map[string]bool{}, foreign: map[string]bool{}}
}

// usableConfigured returns the configured addresses, and Discovered the discovered ones, without
// those where another cluster responded. The caller must not modify the result.
func (f *endpointSet) usableConfigured() []string { return f.withoutForeign(&f.configured) }
func (f *endpointSet) Discovered() []string       { return f.withoutForeign(&f.discovered) }

func (f *endpointSet) withoutForeign(list *[]string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.foreign) == 0 {
		return *list
	}
	return slices.DeleteFunc(slices.Clone(*list), func(a string) bool { return f.foreign[a] })
}

// replaced reports whether the cluster used to list a configured address and no longer does.
func (f *endpointSet) replaced(address string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.replacedLocked(address)
}

func (f *endpointSet) replacedLocked(address string) bool {
	has, had := f.inCluster[address]
	return had && !has
}

// All returns all known addresses.
func (f *endpointSet) All() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Concat(f.configured, f.discovered)
}

// InUse returns the number of servers that calls can currently go to.
func (f *endpointSet) InUse() int {
	if f.useFallback.Load() {
		return len(f.configured) + len(f.Discovered())
	}
	return len(f.configured)
}

// MaybeRefresh starts a refresh if one is due. Call it whenever a server responds, so that an idle
// client sends no requests.
func (f *endpointSet) MaybeRefresh() {
	if int64(time.Since(f.start)) >= f.nextRefresh.Load() {
		f.refresh()
	}
}

// connectionLost starts a refresh, because the remaining servers may know a replacement for the
// lost one. It does not block.
func (f *endpointSet) connectionLost() {
	f.mu.Lock()
	f.refreshDue = true
	f.mu.Unlock()
	f.refresh()
}

// refresh fetches the server list in the background, unless a refresh is already in progress.
func (f *endpointSet) refresh() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.configuredOnly || f.closed || f.refreshing {
		return
	}
	f.refreshing = true
	f.tasks.Go(func() {
		for again := true; again; {
			f.mu.Lock()
			wasDue := f.refreshDue
			f.refreshDue = false
			f.mu.Unlock()
			s, ok := f.discover()
			f.Update(s)
			again = f.finishRefresh(ok, wasDue)
		}
	})
}

// finishRefresh schedules the next refresh. ok indicates that a server responded, and wasDue that a
// lost connection triggered this refresh. It returns true if another refresh must start
// immediately, because a connection was lost during this one.
func (f *endpointSet) finishRefresh(ok, wasDue bool) (again bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.interval = min(2*f.interval, refreshMax)
	if !ok || wasDue || f.interval == 0 {
		f.interval = refreshMin
	}
	f.nextRefresh.Store(int64(time.Since(f.start) + f.interval*3/4 + rand.N(f.interval/2)))
	again = ok && f.refreshDue && !f.closed
	f.refreshDue = f.refreshDue || wasDue && !ok
	f.refreshing = again
	return again
}

// Update applies a server list from the client's own cluster. It ignores a list that is nil, empty
// or outdated.
func (f *endpointSet) Update(s *apiv1.Servers) {
	f.mu.Lock()
	if f.configuredOnly || s == nil || len(s.Addresses) == 0 || s.Index < f.index {
		f.mu.Unlock()
		return
	}
	f.index = s.Index
	var list []string
	for _, a := range s.Addresses {
		if len(list) < discoveredMax && dialable(a) && !slices.Contains(f.configured, a) && !slices.Contains(list, a) {
			list = append(list, a)
		}
	}
	changed := !slices.Equal(list, f.discovered)
	f.discovered = list
	for _, a := range f.configured {
		has := slices.Contains(s.Addresses, a)
		if before, had := f.inCluster[a]; has || had {
			f.inCluster[a] = has
			changed = changed || had && has != before
		}
	}
	for a := range f.foreign {
		if !slices.Contains(list, a) && !f.replacedLocked(a) {
			delete(f.foreign, a)
		}
	}
	f.mu.Unlock()
	if changed {
		f.onChange()
	}
}

// dialable reports whether address can be dialed. A server that listens on all interfaces may
// advertise an unspecified address.
func dialable(address string) bool {
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" || port == "" || len(address) > addressBytesMax {
		return false
	}
	ip := net.ParseIP(host)
	return ip == nil || !ip.IsUnspecified()
}

// addressBytesMax is the maximum length of a discovered address.
const addressBytesMax = 300

// SkipForeign records that another cluster responded at address, and reports whether the address is
// now skipped for a while. A configured address is skipped only if the cluster has reported that
// its server was replaced.
func (f *endpointSet) SkipForeign(address string) (skipped bool) {
	f.mu.Lock()
	known := f.foreign[address]
	skipped = slices.Contains(f.discovered, address) || f.replacedLocked(address)
	if skipped {
		f.foreign[address] = true
	}
	f.mu.Unlock()
	if skipped && !known {
		f.onChange()
		time.AfterFunc(refreshMax, func() { f.unskip(address) })
	}
	return skipped
}

// unskip makes a skipped address usable again.
func (f *endpointSet) unskip(address string) {
	f.mu.Lock()
	delete(f.foreign, address)
	closed := f.closed
	f.mu.Unlock()
	if !closed {
		f.onChange()
	}
}

// Close prevents further refreshes, and waits for the one in progress. Cancel that one's call
// first.
func (f *endpointSet) Close() {
	f.mu.Lock()
	f.closed = true
	f.mu.Unlock()
	f.tasks.Wait()
}

// discoverServers fetches the server list from any healthy server. The call runs no hooks and has
// no span.
func (c *Conn) discoverServers() (*apiv1.Servers, bool) {
	if c.Cluster() == "" {
		return nil, false // the application's first call decides which cluster the client belongs to
	}
	ctx, cancel := context.WithTimeout((&route{Stats: c.stats}).Context(c.prober.ctx), discoverTimeout)
	defer cancel()
	var header metadata.MD
	resp, err := apiv1.NewClusterClient(c.cc).Discover(c.withClusterID(ctx), &apiv1.DiscoverRequest{}, grpc.Header(&header))
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return nil, false
	}
	if own, other := c.checkClusterID(header); err != nil || other != nil || !own {
		return nil, true
	}
	return resp.Servers, true
}
