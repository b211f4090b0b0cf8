package diagnosis

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/busiest"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/peers/peerv1"
	"github.com/berth/berth/snapshot"
)

// kindRetention is how long a kind counts as in use after its last member has ended. The cluster
// never deletes a kind, so a retired one would otherwise be reported forever.
const kindRetention = time.Hour

// benchKind is the kind of berth bench. Its members leave after every run, which is no failure.
const benchKind = "berth-bench"

// persistInterval limits how often members that end cause a write.
const persistInterval = 10 * time.Second

// Config describes a server to its [Monitor].
type Config struct {
	// PlacementsMax returns the limit on placements.
	PlacementsMax func() int
	// BackupAgeMax returns the age at which a backup is overdue. Zero means never.
	BackupAgeMax func() time.Duration
	// Created returns when the cluster was created. It is called only once View returns a state.
	Created func() time.Time
	// LastBackup is when the server last sent a backup, if ever.
	LastBackup time.Time
	// SaveBackupTime stores the time of a backup, for LastBackup after a restart.
	SaveBackupTime func(time.Time)
	// LastHosted is when a member of each kind last ended. SaveLastHosted stores that for a restart.
	LastHosted     map[string]time.Time
	SaveLastHosted func(map[string]time.Time)
	// TLSProblem returns why the server's TLS files are unusable, or "". It is nil without TLS.
	TLSProblem func() string
	// Settings returns the values that must be equal on all servers, by flag. It may be nil.
	Settings func() map[string]string
	// Expiries returns the certificates of the server, its CAs and its callers. It is nil without TLS.
	Expiries func() []*peerv1.Expiry
	// View returns the server's newest state, or nil if it has none yet.
	View func() *snapshot.View
}

// Monitor holds what one server knows about failures. Its methods are safe for concurrent use.
type Monitor struct {
	config   Config
	requests *requestLog
	callers  busiest.Counter[callerKey]
	saving   sync.Mutex // orders the calls of SaveBackupTime

	mu         sync.Mutex
	lastBackup time.Time
	diverged   []string             // the result of CompareReplicas
	lastHosted map[string]time.Time // when a member of the kind last ended; at most snapshot.KindsMax
}

// NewMonitor returns a server's Monitor.
func NewMonitor(c Config) *Monitor {
	m := &Monitor{config: c, requests: newRequestLog(), lastBackup: c.LastBackup, lastHosted: map[string]time.Time{}}
	maps.Copy(m.lastHosted, c.LastHosted)
	return m
}

// MemberEnded records that a member has left or expired. It does not block.
func (m *Monitor) MemberEnded(member *placement.Member) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, kind := range member.Kinds {
		m.lastHosted[kind] = time.Now()
	}
}

// PersistLastHosted regularly saves what [Monitor.MemberEnded] records, and once more when ctx is done.
func (m *Monitor) PersistLastHosted(ctx context.Context) {
	saved := m.config.LastHosted
	for running := true; running; {
		running = ctxtime.Wait(ctx, persistInterval)
		m.mu.Lock()
		current := maps.Clone(m.lastHosted)
		m.mu.Unlock()
		if !maps.EqualFunc(current, saved, time.Time.Equal) {
			m.config.SaveLastHosted(current)
			saved = current
		}
	}
}

// BackupSent records that a caller has received a whole snapshot as a backup.
func (m *Monitor) BackupSent() {
	m.saving.Lock()
	defer m.saving.Unlock()
	now := time.Now()
	m.mu.Lock()
	m.lastBackup = now
	m.mu.Unlock()
	m.config.SaveBackupTime(now)
}

// backupUnixMs returns the time of this server's last backup, or zero.
func (m *Monitor) backupUnixMs() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lastBackup.IsZero() {
		return 0
	}
	return m.lastBackup.UnixMilli()
}

// backupDue returns when the backup after the one at lastUnixMs, which may be zero, is overdue.
func (m *Monitor) backupDue(lastUnixMs int64) time.Time {
	return time.UnixMilli(cmp.Or(lastUnixMs, m.config.Created().UnixMilli())).Add(m.config.BackupAgeMax())
}

// Report returns what the leader needs from this server for [Monitor.Assess].
func (m *Monitor) Report() *peerv1.Report {
	r := &peerv1.Report{Requests: m.requests.recent(), Callers: m.callerRates(), LastBackupUnixMs: m.backupUnixMs()}
	if m.config.TLSProblem != nil {
		r.TlsProblem = m.config.TLSProblem()
	}
	r.Settings = m.Settings()
	if m.config.Expiries != nil {
		r.Expiries = firstDue(m.config.Expiries())
	}
	return r
}

// Settings returns the values that must be equal on all servers, by flag.
func (m *Monitor) Settings() map[string]string {
	if m.config.Settings == nil {
		return nil
	}
	return m.config.Settings()
}

// kindMembers is a kind and its number of eligible members.
type kindMembers struct {
	kind     string
	eligible int
}

// kindsInUse returns the kinds that a member hosts or recently hosted, or whose requests have failed
// for lack of members. Those with the fewest eligible members come first.
func (m *Monitor) kindsInUse(v *snapshot.View, requests []*peerv1.RequestCount) []kindMembers {
	eligible := map[string]int{}
	m.mu.Lock()
	for kind, ended := range m.lastHosted {
		if time.Since(ended) < kindRetention && kind != benchKind {
			eligible[kind] = 0
		} else {
			delete(m.lastHosted, kind)
		}
	}
	m.mu.Unlock()
	for _, r := range requests {
		reason := apiv1.Reason(r.Reason)
		lacksMembers := reason == apiv1.ReasonNoEligibleMember || reason == apiv1.ReasonTooFewMembers
		if lacksMembers && v.HasKind(r.Kind) {
			eligible[r.Kind] = 0
		}
	}
	// A full member counts as eligible: some kinds always fill their members, by design.
	noLoad := func(*placement.Member) uint32 { return 0 }
	q := placement.Query{Load: noLoad, KindLoad: noLoad}
	for member := range v.Members() {
		if !member.State.Alive() {
			continue
		}
		for _, kind := range member.Kinds {
			n, settings := eligible[kind], v.KindSettings(kind)
			q.Identity.Kind = kind
			if q.Excluded(&settings, member) == 0 {
				n++
			}
			eligible[kind] = n
		}
	}
	list := make([]kindMembers, 0, len(eligible))
	for kind, n := range eligible {
		list = append(list, kindMembers{kind, n})
	}
	slices.SortFunc(list, func(a, b kindMembers) int {
		return cmp.Or(cmp.Compare(a.eligible, b.eligible), cmp.Compare(a.kind, b.kind))
	})
	return list
}

// automaticBlocks counts the blocks that berth has set by itself, in the kinds that are visible.
func automaticBlocks(v *snapshot.View, visible func(kind string) bool) (n int) {
	for b := range v.Blocks() {
		if b.Member == "" && b.By == fsm.BlockedByCrashes && b.Caller == "" && visible(b.Identity.Kind) {
			n++
		}
	}
	return n
}
