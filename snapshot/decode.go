package snapshot

import (
	"encoding/binary"
	"fmt"
	"io"
	"unicode/utf8"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/placement/certid"
	"github.com/berth/berth/snapshot/internal/snapshotpb"
)

// Decode reads a complete snapshot from r, up to EOF. It never panics on malformed input and never
// returns a view that differs from the encoded one. The error is a [*CorruptError], a
// [*NewerFormatError], or an error from r.
func Decode(r io.Reader) (*View, error) {
	f, err := newFrameReader(r)
	if err != nil {
		return nil, err
	}
	defer f.close()
	d := decoder{f: f, e: NewEditor(Empty()), names: map[placement.MemberID]bool{}}
	d.e.v.incarnations = d.e.v.incarnations.copy()
	return d.decode()
}

type decoder struct {
	f      *frameReader
	e      *Editor
	header snapshotpb.Header
	page   pageBuilder
	roster []*placement.Member // the current incarnation of each name
	names  map[placement.MemberID]bool

	session placement.SessionID // the last session read
	lock    string              // the last lock read
	oldest  uint64              // index of the oldest removal above the barrier, or zero
}

// trackRemoval records a removal above the barrier.
func (d *decoder) trackRemoval(at uint64) {
	if d.oldest == 0 || at < d.oldest {
		d.oldest = at
	}
}

func (d *decoder) decode() (*View, error) {
	if err := d.decodeHeader(); err != nil {
		return nil, err
	}
	for {
		t, payload, err := d.f.next()
		if err != nil {
			return nil, err
		}
		if t == frameEnd {
			return d.finish()
		}
		if err := d.frame(t, payload); err != nil {
			return nil, err
		}
	}
}

func (d *decoder) frame(t frameType, payload []byte) error {
	switch t {
	case frameKinds:
		return d.decodeKinds(payload)
	case frameServers:
		return d.decodeServers(payload)
	case frameSlots:
		return d.decodeSlots(payload)
	case frameResults:
		return d.decodeResults(payload)
	case framePlacements:
		return d.decodePlacements(payload)
	case frameTimeline:
		return d.decodeTimeline(payload)
	case frameSessions:
		return d.decodeSessions(payload)
	case frameLocks:
		return d.decodeLocks(payload)
	case frameBlocks:
		return d.decodeBlocks(payload)
	case frameMoves:
		return d.decodeMoves(payload)
	case frameCrashes:
		return d.decodeCrashes(payload)
	case frameKept:
		return d.decodeKept(payload)
	case frameAlarms:
		return d.decodeAlarms(payload)
	case frameRevocations:
		return d.decodeRevocations(payload)
	}
	return newerFormatError("a frame of type %d", t)
}

// fieldsMax is the maximum number of strings and nested messages in one frame. The encoder writes
// at most about 45,000: a frame of locks that ends with a lock with LockClaimsMax claims.
const fieldsMax = 1 << 16

// countFields adds the number of strings and nested messages in the encoded message b to n, and
// stops once the sum exceeds fieldsMax. It runs before unmarshaling, because a field of two bytes
// can take a hundred bytes of memory.
func countFields(b []byte, m protoreflect.MessageDescriptor, n int) int {
	for len(b) > 0 && n <= fieldsMax {
		number, kind, size := protowire.ConsumeTag(b)
		if size < 0 {
			break // proto.Unmarshal reports the error
		}
		b = b[size:]
		if size = protowire.ConsumeFieldValue(number, kind, b); size < 0 {
			break
		}
		if kind == protowire.BytesType {
			n++
			if f := m.Fields().ByNumber(number); f != nil && f.Message() != nil {
				part, _ := protowire.ConsumeBytes(b)
				n = countFields(part, f.Message(), n)
			}
		}
		b = b[size:]
	}
	return n
}

// message unmarshals a frame's payload into m.
func (d *decoder) message(payload []byte, m proto.Message) error {
	if countFields(payload, m.ProtoReflect().Descriptor(), 0) > fieldsMax {
		return d.f.corrupt("frame has too many fields", nil)
	}
	if err := proto.Unmarshal(payload, m); err != nil {
		return d.f.corrupt("cannot unmarshal frame", err)
	}
	if hasUnknown(m.ProtoReflect()) {
		return newerFormatError("fields in its %s", m.ProtoReflect().Descriptor().Name())
	}
	return nil
}

// newerFormatError returns the error for unknown content in a frame with a valid checksum, which
// only a newer version can have written.
func newerFormatError(format string, args ...any) error {
	return &NewerFormatError{Format: Format, Known: Format, What: fmt.Sprintf(format, args...)}
}

// hasUnknown reports whether m or a nested message has unknown fields.
func hasUnknown(m protoreflect.Message) (found bool) {
	if len(m.GetUnknown()) > 0 {
		return true
	}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() == nil:
		case f.IsList():
			for i := range v.List().Len() {
				found = found || hasUnknown(v.List().Get(i).Message())
			}
		default:
			found = hasUnknown(v.Message())
		}
		return !found
	})
	return found
}

func (d *decoder) decodeHeader() error {
	t, payload, err := d.f.next()
	if err != nil {
		return err
	}
	if t != frameHeader {
		return d.f.corrupt("first frame is not the header", nil)
	}
	if err := d.message(payload, &d.header); err != nil {
		return err
	}
	h, c := &d.header, d.header.GetCluster()
	if h.Buckets > bucketsMax || c.GetGeneration() > 1<<16-1 {
		return d.f.corrupt("bucket count or generation in the header is out of range", nil)
	}
	rebalancer := rebalancerOf(c.GetRebalancer())
	if err := rebalancer.Validate(); err != nil {
		return d.f.corrupt("invalid rebalancer settings", err)
	}
	if err := placement.ValidateText(c.GetServerSettings(), ServerSettingsBytesMax); err != nil {
		return d.f.corrupt("invalid server settings", err)
	}
	if strategy := c.GetDefaultStrategy(); strategy != "" && placement.StrategyNamed(strategy) == nil {
		return newerFormatError("the default strategy %.80q", strategy)
	}
	v := &d.e.v
	v.Index, v.Term, v.Time, v.Barrier, v.results.discardedIndex = h.Index, h.Term, h.TimeMs, h.Barrier, h.ForgottenIndex
	d.e.SetCluster(Cluster{
		ID: c.GetId(), Seed: c.GetSeed(), Generation: uint16(c.GetGeneration()), EpochBase: c.GetEpochBase(),
		FeatureLevel: c.GetFeatureLevel(), MaxReadLease: c.GetMaxReadLeaseNs(), MaxMemberTTL: c.GetMaxMemberTtlNs(),
		MaxSessionTTL: c.GetMaxSessionTtlNs(), Rebalancer: rebalancer, ServerSettings: c.GetServerSettings(),
		DefaultStrategy: c.GetDefaultStrategy(),
	})
	d.page = newPageBuilder(&v.table, d.e.v.gen, int(h.Buckets))
	return nil
}

func (d *decoder) decodeKinds(payload []byte) error {
	var m snapshotpb.Kinds
	if err := d.message(payload, &m); err != nil {
		return err
	}
	for _, k := range m.Kinds {
		if int(k.Number) != len(d.e.v.kindNames) || d.e.v.HasKind(k.Name) {
			return d.f.corrupt("duplicate kind, or kinds not numbered consecutively", nil)
		}
		if err := placement.ValidateKind(k.Name); err != nil {
			return d.f.corrupt("invalid kind name", err)
		}
		s, ok := settingsOf(k, d.e.v.Cluster.DefaultStrategy)
		if err := s.Validate(); err != nil || !ok || (k.AwaitsMembers && s.MinMembers == 0) {
			return d.f.corrupt("invalid kind settings", err)
		}
		if placement.StrategyNamed(s.Strategy) == nil {
			return newerFormatError("the strategy %.80q for kind %s", s.Strategy, k.Name)
		}
		if err := d.e.SetKind(k.Name, s); err != nil {
			return d.f.corrupt("too many kinds", err)
		}
		d.e.SetAwaitsMembers(k.Name, k.AwaitsMembers)
		if err := ValidateTableID(k.Table.GetId()); err != nil {
			return d.f.corrupt("invalid ID of a kind's table", err)
		}
		d.e.SetKindTable(k.Name, kindTableOf(k.Table))
	}
	return nil
}

func (d *decoder) decodeServers(payload []byte) error {
	var m snapshotpb.Servers
	if err := d.message(payload, &m); err != nil {
		return err
	}
	for _, s := range m.Servers {
		if err := d.e.PutServer(Server{
			Name: s.Name, Incarnation: s.Incarnation, RaftAddress: s.RaftAddress, GRPCAddress: s.GrpcAddress, HTTPAddress: s.HttpAddress,
			FeatureLevel: s.FeatureLevel, Version: s.Version, Removed: s.Removed,
			Certificate: certid.ID(s.Certificate), PreviousCertificate: certid.ID(s.PreviousCertificate),
		}); err != nil {
			return d.f.corrupt("too many servers", err)
		}
	}
	return nil
}

func (d *decoder) decodeSlots(payload []byte) error {
	var m snapshotpb.Slots
	if err := d.message(payload, &m); err != nil {
		return err
	}
	for _, s := range m.Slots {
		if err := d.slot(s); err != nil {
			return err
		}
	}
	return nil
}

func (d *decoder) slot(s *snapshotpb.Slot) error {
	v := &d.e.v
	if int(s.Slot) != v.slots.count || s.Member == nil {
		return d.f.corrupt("empty slot, or slots not numbered consecutively", nil)
	}
	m := memberOf(s.Member)
	if err := m.Validate(); err != nil {
		return d.f.corrupt("invalid member", err)
	}
	if !decodeHealth(m, s.Member.Unhealthy) {
		return d.f.corrupt("invalid health of a member", nil)
	}
	alive := m.State.Alive()
	unknownState := s.Member.State > 255 || !m.State.Known()
	badEnded := alive != (m.Ended == 0) || (!alive && m.Ended <= v.Barrier) || m.Ended > v.Index
	badCordoned := m.Cordoned && !alive
	badDrained := m.Drained && m.State != placement.MemberBlocked && m.State != placement.MemberSuperseded
	badDrainRate := m.DrainRate != 0 && m.State != placement.MemberDraining && !m.Drained
	if unknownState || badEnded || badCordoned || badDrained || badDrainRate {
		return d.f.corrupt("inconsistent member state", nil)
	}
	if _, ok := v.incarnations.get(incarnationKey(m.Incarnation)); ok || m.Incarnation == 0 {
		return d.f.corrupt("zero or duplicate incarnation", nil)
	}
	if !alive {
		d.trackRemoval(m.Ended)
	}
	v.slots.edit(d.e.v.gen, v.slots.add(d.e.v.gen)).member = m
	v.incarnations.put(incarnationKey(m.Incarnation), s.Slot)
	if m.State.IsCurrent() {
		if d.names[m.ID] {
			return d.f.corrupt("two current incarnations have the same member name", nil)
		}
		d.names[m.ID] = true
		d.roster = append(d.roster, m)
	}
	return nil
}

func memberOf(p *snapshotpb.Member) *placement.Member {
	m := &placement.Member{
		ID: placement.MemberID(p.Id), Incarnation: placement.Incarnation(p.Incarnation), Address: p.Address, Kinds: p.Kinds,
		Weight: p.Weight, Capacity: p.Capacity, State: placement.MemberState(p.State), Ended: p.Ended,
		Drained: p.Drained, DrainRate: p.DrainRate,
		Caller: p.Caller, Cordoned: p.Cordoned,
	}
	for _, l := range p.Labels {
		m.Labels = append(m.Labels, placement.Label{Name: l.GetName(), Value: l.GetValue()})
	}
	m.Normalize()
	return m
}

func (d *decoder) decodeResults(payload []byte) error {
	var m snapshotpb.Results
	if err := d.message(payload, &m); err != nil {
		return err
	}
	for _, r := range m.Results {
		if len(r.RequestId) != len(RequestID{}) || r.Verdict > 255 ||
			r.Phase > uint32(placement.Tombstone) || r.Attempt >= placement.AttemptsMax || r.Reason > 255 {
			return d.f.corrupt("invalid request result", nil)
		}
		old := d.e.RecallIn(r.Scope, RequestID(r.RequestId))
		if d.e.v.results.count == ResultsMax+resultChunk || (old != nil && old.Index >= r.Index) {
			return d.f.corrupt("duplicate request result, or too many", nil)
		}
		result := Result{
			Request: RequestID(r.RequestId), Scope: r.Scope, Body: r.BodyHash, Index: r.Index, Verdict: placement.Verdict(r.Verdict),
			Incarnation: placement.Incarnation(r.Incarnation),
			Session:     placement.SessionID(r.Session), Token: placement.Epoch(r.Token), Queued: r.Queued,
			Entry: placement.Entry{
				Phase: placement.Phase(r.Phase), Owner: placement.Incarnation(r.Owner), Epoch: placement.Epoch(r.Epoch),
				Attempt: uint8(r.Attempt), Draining: r.Draining, Reason: placement.Reason(r.Reason), Removed: r.Removed,
			},
		}
		d.e.addResult(&result)
	}
	return nil
}

func (d *decoder) decodePlacements(payload []byte) error {
	for len(payload) > 0 {
		k, s, rest, ok := readRecord(payload)
		if !ok {
			return d.f.corrupt("malformed placement record", nil)
		}
		payload = rest
		if what := d.placement(&k, s); what != "" {
			return d.f.corrupt(what, nil)
		}
	}
	return nil
}

// placement validates one record and adds it to the index. It returns a description of the problem,
// or "".
func (d *decoder) placement(k *key, s recordValue) string {
	v := &d.e.v
	if int(k.kind) >= len(v.kindNames) {
		return "placement has an unknown kind"
	}
	if !k.packed && (k.text == "" || len(k.text) > placement.KeyBytesMax || !utf8.ValidString(k.text)) {
		return "placement has an invalid key"
	}
	if k.shouldBePacked() {
		return "placement has a UUID key that is not packed"
	}
	hash := k.hash(v.table.seed)
	if s.phase() == placement.Tombstone {
		if s.bits != uint64(placement.Tombstone) || s.number <= v.Barrier || s.number > v.Index {
			return "invalid tombstone"
		}
		d.trackRemoval(s.number)
	} else if s.slot() >= uint32(v.slots.count) {
		return "placement refers to an unknown slot"
	}
	if what := d.page.add(hash, k, s); what != "" {
		return what
	}
	d.e.account(hash, k.kind, s)
	return ""
}

// shouldBePacked reports whether the key is a canonical UUID stored as a string.
func (k *key) shouldBePacked() bool {
	_, ok := packUUID(k.text)
	return ok && !k.packed
}

// readRecord parses one record from the front of b. The key's text aliases b.
func readRecord(b []byte) (k key, s recordValue, rest []byte, ok bool) {
	if len(b) < 2 || b[0]&flagPhase == 0 {
		return k, s, nil, false
	}
	flags, reason := b[0], b[1]
	b = b[2:]
	var numbers [3]uint64
	for i := range numbers {
		n, size := binary.Uvarint(b)
		if size <= 0 {
			return k, s, nil, false
		}
		numbers[i], b = n, b[size:]
	}
	if numbers[0] >= KindsMax || numbers[1] > 1<<32-1 {
		return k, s, nil, false
	}
	k.kind, k.packed = KindNumber(numbers[0]), flags&flagPacked != 0
	s = recordValue{uint64(flags&^flagPacked) | uint64(reason)<<shiftReason | numbers[1]<<shiftSlot, numbers[2]}
	if k.packed {
		if len(b) < 16 {
			return k, s, nil, false
		}
		k.uuid = uuidOf(b)
		return k, s, b[16:], true
	}
	n, size := binary.Uvarint(b)
	if size <= 0 || n > uint64(len(b)-size) {
		return k, s, nil, false
	}
	b = b[size:]
	k.text = unsafe.String(unsafe.SliceData(b), int(n))
	return k, s, b[n:], true
}

func (d *decoder) finish() (*View, error) {
	d.page.finish()
	e := d.e
	e.v.Roster = placement.NewRoster(d.roster)
	if what := d.checkBlockedMembers(); what != "" {
		return nil, d.f.corrupt(what, nil)
	}
	v := e.Publish()
	v.oldestRemoval = d.oldest // the editor has not tracked the ended members
	if got, want := v.Digest(), Digest(d.header.Digest); got != want {
		return nil, d.f.corrupt(fmt.Sprintf("state has digest %v, but the header has %v", got, want), nil)
	}
	return v, nil
}
