package watch

import (
	"context"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/snapshot"
)

// claimsPerRecord is how many claims one lock record holds. A lock with more takes several records.
const claimsPerRecord = 100

// reset sends a snapshot of the matching records and positions the stream after it. It starts over
// if the client is so slow that the view is dropped or the following events are lost.
func (w *watcher) reset(ctx context.Context, why apiv1.WatchReset_Why) error {
	// A watcher that starts over evicts no view. Otherwise slow readers could evict each other
	// forever.
	for evict := true; ; evict = false {
		w.out, w.count, w.lost = nil, 0, false
		if why != apiv1.WatchReset_BEGIN {
			w.service.resets.Add(1)
		}
		p, err := w.pin(ctx, evict)
		if err != nil {
			return err
		}
		complete, err := w.sendState(p, why)
		p.release()
		if err != nil {
			return err
		}
		var ok bool
		w.at, ok = w.ring.After(w.index)
		if complete && ok {
			return w.mark()
		}
		why = apiv1.WatchReset_BEHIND
	}
}

// sendState sends the records of a pinned view, page by page. complete is false if the view was
// dropped.
func (w *watcher) sendState(p *watchPin, why apiv1.WatchReset_Why) (complete bool, err error) {
	s := &stateScan{filter: w.filter, classes: w.filter.classes()}
	for begins := true; begins || len(s.classes) > 0; begins = false {
		m := &apiv1.WatchResponse{Partial: true}
		v := p.view.Load()
		if v == nil {
			return false, nil
		}
		w.index = v.Index
		if begins {
			m.Reset_ = &apiv1.WatchReset{Why: why, Index: v.Index}
		}
		m.Records = s.page(v)
		v = nil // do not retain the view while waiting for the client
		if err := w.stream.Send(m); err != nil {
			return false, err
		}
		p.touch()
	}
	return p.view.Load() != nil, nil
}

// stateScan is the position of a watcher's snapshot, and the page being built.
type stateScan struct {
	filter *watchFilter
	// one scan per record class; the first is the current one
	classes []func(*stateScan, *snapshot.View) (complete bool)
	list    []*apiv1.WatchRecord
	bytes   int

	// The position within the current class.
	cursor  snapshot.Cursor
	name    string
	session placement.SessionID
	live    map[string]uint32
}

// page returns the next records, and advances to the next class once the current one is complete.
func (s *stateScan) page(v *snapshot.View) []*apiv1.WatchRecord {
	s.list, s.bytes = nil, 0
	if len(s.classes) > 0 && s.classes[0](s, v) {
		s.classes, s.cursor, s.name = s.classes[1:], 0, ""
	}
	list := s.list
	s.list = nil
	return list
}

// full reports whether the page is full.
func (s *stateScan) full() bool {
	return len(s.list) >= messageItemsMax || s.bytes >= messageBytesTarget
}

func (s *stateScan) add(r *apiv1.WatchRecord) {
	s.list, s.bytes = append(s.list, r), s.bytes+proto.Size(r)
}

// classes returns the scans for the record classes whose events the filter includes.
func (f *watchFilter) classes() (list []func(*stateScan, *snapshot.View) bool) {
	identities, anybody := f.kind != "" || f.prefix != "", f.member == ""
	if !identities && f.wantsAny(apiv1.Event_MEMBER_JOINED, apiv1.Event_MEMBER_DRAINING,
		apiv1.Event_MEMBER_BLOCKED, apiv1.Event_MEMBER_SUPERSEDED,
		apiv1.Event_MEMBER_LIVE, apiv1.Event_MEMBER_LEFT, apiv1.Event_MEMBER_EXPIRED,
		apiv1.Event_MEMBER_CORDONED, apiv1.Event_MEMBER_UNCORDONED) {
		list = append(list, (*stateScan).members)
	}
	if f.prefix == "" && anybody && f.wantsAny(apiv1.Event_KIND_CHANGED) {
		list = append(list, (*stateScan).kinds)
	}
	if f.wantsAny(apiv1.Event_BLOCK_ADDED, apiv1.Event_BLOCK_REMOVED, apiv1.Event_RETRY_THROTTLED) {
		list = append(list, (*stateScan).blocks)
	}
	if f.wantsAny(apiv1.Event_PLACED, apiv1.Event_SETTLED, apiv1.Event_FAILED, apiv1.Event_STOPPING,
		apiv1.Event_UNSETTLED, apiv1.Event_REMOVED, apiv1.Event_MOVED) {
		list = append(list, (*stateScan).placements)
	}
	if !identities && anybody && f.wantsAny(apiv1.Event_SESSION_OPENED, apiv1.Event_SESSION_ENDED) {
		list = append(list, (*stateScan).sessions)
	}
	if !identities && anybody &&
		f.wantsAny(apiv1.Event_LOCK_QUEUED, apiv1.Event_LOCK_GRANTED, apiv1.Event_LOCK_RELEASED, apiv1.Event_LOCK_LOST) {
		list = append(list, (*stateScan).locks)
	}
	return list
}

func (s *stateScan) placements(v *snapshot.View) (complete bool) {
	filter := snapshot.Filter{Kind: s.filter.kind, Prefix: s.filter.prefix, Member: s.filter.member}
	s.cursor, complete = v.Scan(filter, s.cursor, scanMax, func(p snapshot.Placement) bool {
		if !s.filter.caller.MayUse(p.Identity.Kind) {
			return true
		}
		if s.full() {
			return false
		}
		s.add(&apiv1.WatchRecord{Placement: apimsg.Placement(p.Identity, p.Entry, p.Owner)})
		return true
	})
	return complete
}

// members uses a count as its cursor, because members are not sorted.
func (s *stateScan) members(v *snapshot.View) (complete bool) {
	n := snapshot.Cursor(0)
	for m, load := range v.Members() {
		n++
		otherMember := s.filter.member != "" && m.ID != s.filter.member
		if n <= s.cursor || otherMember {
			continue
		}
		if s.full() {
			return false
		}
		s.cursor = n
		s.add(&apiv1.WatchRecord{Member: apimsg.Member(m, load)})
	}
	return true
}

func (s *stateScan) kinds(v *snapshot.View) (complete bool) {
	if s.live == nil {
		s.live = apimsg.LiveMembers(v)
	}
	for name := range v.Kinds() {
		otherKind := s.filter.kind != "" && name != s.filter.kind
		if name <= s.name || otherKind || !s.filter.caller.MayUse(name) {
			continue
		}
		if s.full() {
			return false
		}
		s.name = name
		s.add(&apiv1.WatchRecord{Kind: apimsg.Kind(v, name, s.live[name])})
	}
	return true
}

// blocks also includes crash-loop blocks if the filter includes RETRY_THROTTLED, because they
// represent the retries that are currently throttled.
func (s *stateScan) blocks(v *snapshot.View) (complete bool) {
	for b := range v.BlocksAfter(s.name) {
		if s.full() {
			return false
		}
		s.name = b.Key()
		if s.filter.wants(apiv1.Event_BLOCK_ADDED, b.Identity, b.Member) ||
			s.filter.wants(apiv1.Event_BLOCK_REMOVED, b.Identity, b.Member) ||
			(b.By == fsm.BlockedByCrashes && b.Member == "" && s.filter.wants(apiv1.Event_RETRY_THROTTLED, b.Identity, "")) {
			s.add(&apiv1.WatchRecord{Block: apimsg.Block(&b)})
		}
	}
	return true
}

func (s *stateScan) sessions(v *snapshot.View) (complete bool) {
	for x := range v.Sessions(s.session) {
		if s.full() {
			return false
		}
		s.session = x.ID
		s.add(&apiv1.WatchRecord{Session: &apiv1.Session{
			Id: uint64(x.ID), Ttl: durationpb.New(x.TTL), Holder: x.Holder, Owner: x.Owner, Claims: uint32(v.SessionClaimCount(x.ID)),
		}})
	}
	return true
}

// locks can end a page within a lock, because the claims of one lock may exceed a message. s.cursor
// counts the claims of that lock that earlier pages included.
func (s *stateScan) locks(v *snapshot.View) (complete bool) {
	for l := range v.Locks(s.name) {
		var claims []*apiv1.LockClaim
		flush := func() {
			s.add(&apiv1.WatchRecord{Lock: &apiv1.Lock{
				Name:    l.Name,
				Permits: l.Use.Permits,
				Held:    uint32(l.Use.Held),
				Waiting: uint32(l.Use.Waiting),
				Claims:  claims,
			}})
			s.cursor, claims = s.cursor+snapshot.Cursor(len(claims)), nil
		}
		n := snapshot.Cursor(0)
		for c, held := range l.Claims() {
			n++
			if n <= s.cursor {
				continue
			}
			if s.full() {
				return false
			}
			holder, _ := v.Session(c.Session)
			claims = append(claims, &apiv1.LockClaim{
				Token:   uint64(c.Token),
				Session: uint64(c.Session),
				Holder:  holder.Holder,
				Mode:    apiv1.LockMode_Name(c.Mode),
				Held:    held,
				Lost:    apiv1.LockClaim_Loss(c.Lost),
			})
			if len(claims) == claimsPerRecord {
				flush()
			}
		}
		if len(claims) > 0 {
			flush()
		}
		s.name, s.cursor = l.Name, 0
	}
	return true
}
