package snapshot

import (
	"iter"
	"strings"
	"unsafe"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/placement/certid"
)

// Limits of a view's tables.
const (
	// KindsMax is the maximum number of kinds in a cluster. A kind's number has 16 bits.
	KindsMax = 65000
	// ServersMax is the maximum number of server names in a cluster, including removed servers.
	ServersMax = 1024
	// ResultsMax is the number of request results that are retained for deduplication. No commands
	// are applied during a failover, so it only has to cover the requests that are in flight at one
	// time.
	ResultsMax = 1 << 16
)

// View is the state of the cluster as of one log index. It is immutable and safe for concurrent
// use. A lookup takes no lock and does not allocate. A view can be held indefinitely, but it keeps
// alive the memory that it does not share with newer views.
type View struct {
	// Index and Term are the log position of the last applied command. Raft's internal entries do
	// not count.
	Index, Term uint64
	// Time is the replicated clock, in Unix milliseconds: the latest timestamp that a leader put in
	// a batch. It never moves backward. The only decisions that depend on it are the expiry of
	// blocks and of crash records.
	Time uint64
	// Barrier is the log index up to which removals are permanently visible on every server.
	Barrier uint64
	// Cluster holds the cluster's metadata.
	Cluster Cluster
	// Roster holds the current incarnation of each member name.
	Roster placement.Roster

	gen           uint64 // the copy-on-write generation; an editor of this view starts at gen+1
	table         table
	slots         slots
	incarnations  *dict[uint32] // slot by incarnationKey
	kinds         *kinds
	kindNames     []string                      // by number; views share the array with different lengths
	settings      *dict[placement.KindSettings] // only kinds with non-default settings
	servers       *dict[Server]
	results       results
	lockTables    lockTables
	blocks        blocks
	moves         moves
	recordsDigest uint64 // sum of the digests of all records that are not garbage
	oldestRemoval uint64 // see OldestRemoval
	timeline      timeline
	crashes       crashes
	kept          keptTable
	alarms        alarmTable
	revocations   revocationTable
	awaiting      *dict[struct{}]  // kinds that wait for their minimum of members
	kindTables    *dict[KindTable] // only those that are not zero

	// tombstoneKinds has the kind of each tombstone record above the barrier. An editor keeps it in the
	// order of removal, so it only appends and drops a prefix, and views can share the array.
	tombstoneKinds []KindNumber
}

// OldestRemoval returns the log index of the oldest removal above the barrier, or zero if there is
// none.
func (v *View) OldestRemoval() uint64 { return v.oldestRemoval }

// Cluster identifies a cluster and holds the metadata that outlives a change of leader.
type Cluster struct {
	// ID identifies the cluster. It is empty until the first command is applied.
	ID string
	// Seed is the hash seed of the index. It keeps clients from choosing identities that collide,
	// as long as they cannot read a snapshot.
	Seed uint64
	// Generation is the recovery generation. It increases whenever log indexes may be reused, as
	// after a restore.
	Generation uint16
	// EpochBase is the log index from which this generation's epochs are counted. After a restore it
	// may lie before index zero, modulo 2^64.
	EpochBase uint64
	// FeatureLevel identifies the set of commands and fields that every server is known to support.
	FeatureLevel uint32
	// MaxReadLease and MaxMemberTTL are the longest read lease and member TTL that may still be in
	// effect, in nanoseconds. A leader raises them when it announces longer values, and may lower
	// them once it has waited for all earlier leases to expire.
	MaxReadLease, MaxMemberTTL uint64
	// MaxSessionTTL is the longest TTL that any session has had, in nanoseconds.
	MaxSessionTTL uint64
	// Rebalancer holds the settings of the leader's rebalancer.
	Rebalancer placement.RebalancerSettings
	// ServerSettings holds the settings that a server adopts unless it sets them itself, as in
	// "member-ttl=1m0s timing=wan".
	ServerSettings string
	// DefaultStrategy is the strategy of the kinds without settings. Empty means [placement.StrategyDefault]. Change
	// it only with [Editor.SetDefaultStrategy].
	DefaultStrategy string
}

// ServerSettingsBytesMax is the length limit of [Cluster.ServerSettings].
const ServerSettingsBytesMax = 1024

// ParseServerSettings returns the values in a text like [Cluster.ServerSettings], by their names.
func ParseServerSettings(text string) map[string]string {
	values := map[string]string{}
	for pair := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(pair, "=")
		values[name] = value
	}
	return values
}

// Server is the registration of one server in the Raft group.
type Server struct {
	// Name is chosen by the operator and never changes. The name of a removed server cannot be
	// reused.
	Name string
	// Incarnation identifies the server's data directory.
	Incarnation string
	// RaftAddress, GRPCAddress and HTTPAddress are the server's advertised addresses, as host:port.
	RaftAddress, GRPCAddress, HTTPAddress string
	// FeatureLevel is the highest feature level that the server supports.
	FeatureLevel uint32
	// Version is the version of the server's binary.
	Version string
	// Removed indicates that the server is no longer part of the cluster.
	Removed bool
	// Certificate is the TLS certificate that the server uses, and PreviousCertificate the one that it used
	// before. Both are empty without TLS, and below feature level 8.
	Certificate, PreviousCertificate certid.ID
}

// Empty returns the view of a cluster that has applied no commands.
func Empty() *View { return &View{} }

// Lookup returns the visible entry of an identity, and its owner. owner is nil unless the entry is
// Pending or Settled. The caller must not modify owner.
func (v *View) Lookup(id placement.Identity) (e placement.Entry, owner *placement.Member) {
	kind, ok := v.kinds.get(id.Kind)
	if !ok || v.table.buckets == 0 {
		return e, nil
	}
	if len(id.Key) == uuidTextBytes {
		p, at, u, hash := seekUUID(&v.table, unsafe.StringData(id.Key), packedSeed(v.table.seed, kind), kind)
		if at == seekInPage {
			at = p.findUUID(tagOf(hash), kind, u)
		}
		if at > 0 {
			owner = v.resolve(p.value(at), &e)
			return e, owner
		}
		if at == 0 {
			return e, nil
		}
	}
	owner = v.lookupText(kind, id.Key, &e)
	return e, owner
}

// lookupText is the slow path of Lookup, which handles any key.
//
//go:noinline
func (v *View) lookupText(kind KindNumber, text string, e *placement.Entry) *placement.Member {
	var k key
	hash := k.set(kind, text, v.table.seed)
	p, at := v.table.get(hash, &k)
	if at == 0 {
		return nil
	}
	return v.resolve(p.value(at), e)
}

// resolve converts a record's value to the visible entry and returns its owner. e must be zero.
//
// It sets the fields one by one through a pointer. Assigning the whole struct would write it in
// small pieces and immediately read it in large ones, and that store-forwarding stall takes as long
// as the rest of the lookup.
func (v *View) resolve(s recordValue, e *placement.Entry) *placement.Member {
	if s.phase() != placement.Tombstone {
		owner := v.slots.at(s.slot()).member
		e.Phase, e.Attempt, e.Draining, e.Reason = s.phase(), s.attempt(), s.draining(), s.reason()
		e.Owner, e.Epoch = owner.Incarnation, placement.Epoch(s.number)
		if owner.Ended == 0 {
			return owner
		}
		v.applyBarrier(e, owner.Ended)
		return nil // the owner has ended
	}
	e.Phase, e.Removed = placement.Tombstone, s.number
	v.applyBarrier(e, 0)
	return nil
}

// applyBarrier is separate from resolve so that its copies of the entry do not enlarge the stack
// frame of every lookup.
//
//go:noinline
func (v *View) applyBarrier(e *placement.Entry, died uint64) { *e = e.Seen(died, v.Barrier) }

// Placement is an identity with its entry and owner.
type Placement struct {
	Identity placement.Identity
	Entry    placement.Entry
	// Owner is the owner of a Pending or Settled entry, and nil otherwise. The caller must not
	// modify it.
	Owner *placement.Member
}

// Placements yields every identity that is not Absent, in index order. That order is arbitrary, but
// stable for one view.
func (v *View) Placements() iter.Seq[Placement] {
	return func(yield func(Placement) bool) { v.Scan(Filter{}, 0, scanAll, yield) }
}

// Open yields the placements that need action by their owners: those that are Pending, and those
// that must be released. If there are few, it is about three times as fast as filtering
// [View.Placements].
func (v *View) Open() iter.Seq[Placement] {
	return func(yield func(Placement) bool) { v.Scan(Filter{Open: true}, 0, scanAll, yield) }
}

// storedRecords yields all records of the index, including garbage, in bucket order.
func (v *View) storedRecords() iter.Seq[record] {
	return func(yield func(record) bool) {
		for b := range v.table.buckets {
			p := v.table.page(b)
			if p == nil {
				continue
			}
			for i := range p.count() {
				if !yield(p.record(i)) {
					return
				}
			}
		}
	}
}

// Load is the number of placements that one incarnation owns, by phase.
type Load struct{ Settled, Pending uint32 }

// MemberLoad returns the load of an incarnation, which is zero if it is not alive.
func (v *View) MemberLoad(inc placement.Incarnation) Load {
	i, ok := v.incarnations.get(incarnationKey(inc))
	if !ok {
		return Load{}
	}
	s := v.slots.at(i)
	if !s.member.State.Alive() {
		return Load{}
	}
	return Load{s.settled, s.pending}
}

// Owned returns the number of identities that an incarnation owns. For one that ended above the
// barrier, it returns the number that it owned then. For any other, it returns zero.
func (v *View) Owned(inc placement.Incarnation) uint32 {
	i, ok := v.incarnations.get(incarnationKey(inc))
	if !ok || v.slots.at(i).hidden {
		return 0
	}
	s := v.slots.at(i)
	return s.settled + s.pending
}

// MemberKindLoad returns the number of identities of a kind that an incarnation owns, or zero if it
// is not alive.
func (v *View) MemberKindLoad(inc placement.Incarnation, kind string) uint32 {
	i, ok := v.incarnations.get(incarnationKey(inc))
	number, known := v.kinds.get(kind)
	if !ok || !known {
		return 0
	}
	return v.slots.at(i).kindLoad(number)
}

// MemberKindLoads returns each [View.MemberKindLoad] that is not zero. It needs no search for the
// members, so it is much faster than a call for each.
func (v *View) MemberKindLoads(kind string) map[placement.Incarnation]uint32 {
	loads := make(map[placement.Incarnation]uint32, v.slots.count)
	number, known := v.kinds.get(kind)
	if !known {
		return loads
	}
	for i := range v.slots.count {
		s := v.slots.at(uint32(i))
		if n := s.kindLoad(number); n > 0 {
			loads[s.member.Incarnation] = n
		}
	}
	return loads
}

func (s *slot) kindLoad(number KindNumber) uint32 {
	if s.member == nil || !s.member.State.Alive() || s.kinds == nil {
		return 0
	}
	n, ok := s.kinds.find(number)
	if !ok {
		return 0
	}
	return s.kinds.list[n].n
}

// Eligible appends to dst, in order of name, the members that can be assigned new placements of the
// kind, and returns the extended slice. A member is eligible if it is live, hosts the kind and has
// the labels that the kind requires. Eligible does not check capacity.
func (v *View) Eligible(dst []*placement.Member, kind string) []*placement.Member {
	settings, n := v.KindSettings(kind), len(dst)
	dst = v.Roster.Eligible(dst, kind)
	if len(settings.Required()) == 0 {
		return dst
	}
	kept := dst[:n]
	for _, m := range dst[n:] {
		if _, missing := settings.Missing(m); !missing {
			kept = append(kept, m)
		}
	}
	return kept
}

// WithRoom returns the members of [View.Eligible] that are not full, and how many more identities of
// the kind each can take. That is the largest uint32 if no capacity limits it.
func (v *View) WithRoom(kind string) (members []*placement.Member, room []uint32) {
	kindCapacity := v.KindSettings(kind).MemberCapacity
	for _, m := range v.Eligible(nil, kind) {
		n := ^uint32(0)
		if m.Capacity != 0 {
			n = m.Capacity - min(m.Capacity, v.Owned(m.Incarnation))
		}
		if kindCapacity != 0 {
			n = min(n, kindCapacity-min(kindCapacity, v.MemberKindLoad(m.Incarnation, kind)))
		}
		if n > 0 {
			members, room = append(members, m), append(room, n)
		}
	}
	return members, room
}

// Incarnation returns the member with the given incarnation if it is alive or ended above the
// barrier, and nil otherwise. The caller must not modify the member.
func (v *View) Incarnation(inc placement.Incarnation) *placement.Member {
	i, ok := v.incarnations.get(incarnationKey(inc))
	if !ok || v.slots.at(i).hidden {
		return nil
	}
	return v.slots.at(i).member
}

// Members yields, in no particular order, every incarnation that is alive or that ended above the
// barrier. The end of the latter must not be reported to clients yet.
func (v *View) Members() iter.Seq2[*placement.Member, Load] {
	return func(yield func(*placement.Member, Load) bool) {
		for i := range v.slots.count {
			s := v.slots.at(uint32(i))
			if s.member == nil || s.hidden {
				continue
			}
			if !yield(s.member, Load{s.settled, s.pending}) {
				return
			}
		}
	}
}

// Count returns the number of Settled and Pending placements.
func (v *View) Count() (settled, pending int) {
	for m, load := range v.Members() {
		if m.State.Alive() {
			settled += int(load.Settled)
			pending += int(load.Pending)
		}
	}
	return settled, pending
}

// RecordCount returns the number of records in the index, in constant time. Besides the placements
// in [View.Count], it includes tombstones and uncollected garbage.
func (v *View) RecordCount() int { return v.table.records }

// Kinds yields the registered kinds in ascending order.
func (v *View) Kinds() iter.Seq[string] { return v.kinds.names() }

// HasKind reports whether the kind is registered.
func (v *View) HasKind(name string) bool {
	_, ok := v.kinds.get(name)
	return ok
}

// KindSettings returns the settings of a kind. It returns the defaults if the kind was never
// configured or is not registered.
func (v *View) KindSettings(name string) placement.KindSettings {
	if s, ok := v.settings.get(name); ok {
		return s
	}
	return v.DefaultKindSettings()
}

// DefaultKindSettings returns the settings of a kind that was never configured. Views do not store
// them, so a kind that is reset to the defaults is indistinguishable from one that was never
// configured.
func (v *View) DefaultKindSettings() placement.KindSettings {
	s := placement.KindSettings{Strategy: v.Cluster.DefaultStrategy}
	s.Normalize()
	return s
}

func (v *View) kindName(n KindNumber) string { return v.kindNames[n] }

// Servers yields the registered servers, including removed ones, in order of name.
func (v *View) Servers() iter.Seq[Server] {
	return func(yield func(Server) bool) {
		for _, s := range v.servers.all() {
			if !yield(s) {
				return
			}
		}
	}
}

// Server returns the registration of the named server.
func (v *View) Server(name string) (Server, bool) { return v.servers.get(name) }

// ServerCount returns the number of server names, including removed servers. It is at most
// [ServersMax].
func (v *View) ServerCount() int { return v.servers.len() }

// KindCount returns the number of registered kinds, which is at most [KindsMax].
func (v *View) KindCount() int { return len(v.kindNames) }
