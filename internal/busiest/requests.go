package busiest

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

const (
	// keyPeriodTTLs is the length of a period of key counts, in leases. A report covers the current
	// period and the previous one.
	keyPeriodTTLs = 3
	// reportedKeysMax limits the keys in the report of one kind.
	reportedKeysMax = 64
	// reportedBytesMax limits the keys in the reports of all kinds. A key counts as its length plus
	// keyOverhead.
	reportedBytesMax, keyOverhead = 32 << 10, 32
	// KeepaliveKeysMax is the resulting limit on the number of keys in the reports of all kinds.
	KeepaliveKeysMax = reportedBytesMax / keyOverhead
)

// Requests counts a member's requests for the kinds that are rebalanced by them. It takes no sample,
// because the leader has to compare rates of a few requests a second.
//
// The zero value counts nothing. Observe is safe for concurrent use. Select and Report must not run
// at the same time as each other.
type Requests struct {
	kinds atomic.Pointer[map[string]*kindRequests] // the map is immutable
	names []string                                 // its keys, in the leader's order
}

// kindRequests counts the requests of one kind.
type kindRequests struct {
	reportedAt, periodBegan time.Duration
	previous                keyCounts

	mu         sync.Mutex
	current    keyCounts
	unreported uint64
}

// keyCounts holds the requests of one period.
type keyCounts struct {
	byKey summary[string]
	total uint64
}

// Observe records one request, if its kind is selected. It may retain id.Key.
func (r *Requests) Observe(id placement.Identity) {
	k := r.find(id.Kind)
	if k == nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.unreported++
	k.current.total++
	k.current.byKey.add(id.Key, 1)
}

func (r *Requests) find(kind string) *kindRequests {
	if kinds := r.kinds.Load(); kinds != nil {
		return (*kinds)[kind]
	}
	return nil
}

// Select sets the kinds to count. Those that were already selected keep their counts.
func (r *Requests) Select(names []string, now time.Duration) {
	if slices.Equal(names, r.names) {
		return
	}
	kinds := make(map[string]*kindRequests, len(names))
	for _, name := range names {
		k := r.find(name)
		if k == nil {
			k = &kindRequests{reportedAt: now, periodBegan: now, current: keyCounts{byKey: summary[string]{}}}
		}
		kinds[name] = k
	}
	r.names = names
	r.kinds.Store(&kinds)
}

// Report returns a report for each selected kind. ttl is the length of the member's lease.
func (r *Requests) Report(now, ttl time.Duration) (reports []*apiv1.KindRequests) {
	for _, name := range r.names {
		report := r.find(name).report(now, ttl)
		report.Kind = name
		report.Busiest = LimitKeys(report.Busiest, len(r.names))
		reports = append(reports, report)
	}
	return reports
}

func (k *kindRequests) report(now, ttl time.Duration) *apiv1.KindRequests {
	report := &apiv1.KindRequests{Period: durationpb.New(now - k.reportedAt)}
	k.reportedAt = now
	previous := k.previous

	k.mu.Lock()
	report.Count, k.unreported = k.unreported, 0
	report.BusiestOf = previous.total + k.current.total
	counts := maps.Clone(k.current.byKey) // so that no request waits for the sorting
	if now-k.periodBegan >= keyPeriodTTLs*ttl {
		k.previous, k.current = k.current, keyCounts{byKey: summary[string]{}}
		k.periodBegan = now
	}
	k.mu.Unlock()

	for key, n := range previous.byKey {
		counts[key] += n
	}
	report.Busiest = busiestKeys(counts)
	return report
}

func busiestKeys(counts summary[string]) (list []*apiv1.KindRequests_Key) {
	type entry struct {
		key   string
		count int
	}
	entries := make([]entry, 0, len(counts))
	for key, n := range counts {
		entries = append(entries, entry{key, n})
	}
	slices.SortFunc(entries, func(a, b entry) int {
		return cmp.Or(cmp.Compare(b.count, a.count), strings.Compare(a.key, b.key))
	})
	for _, e := range entries[:min(len(entries), reportedKeysMax)] {
		list = append(list, &apiv1.KindRequests_Key{Key: e.key, Count: uint64(e.count)})
	}
	return list
}

// LimitKeys returns the first keys of a report, as far as the protocol allows them to a member that
// reports the given number of kinds.
func LimitKeys(keys []*apiv1.KindRequests_Key, kinds int) []*apiv1.KindRequests_Key {
	bytesLeft := reportedBytesMax / kinds
	for i, k := range keys {
		bytesLeft -= len(k.GetKey()) + keyOverhead
		if i == reportedKeysMax || bytesLeft < 0 {
			return keys[:i]
		}
	}
	return keys
}
