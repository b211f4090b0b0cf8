package api

import (
	"context"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// reset sends a snapshot of what is wanted, and goes on behind it. When the reader is so slow that the view is let go of, or
// events behind it are lost, it begins again.
func (w *watcher) reset(ctx context.Context, why apiv1.WatchReset_Why) error {
	// A watcher that starts over evicts no view. Otherwise slow readers could evict each other forever.
	for evict := true; ; evict = false {
		w.out, w.count, w.lost = nil, 0, false
		if why != apiv1.WatchReset_BEGIN {
			w.server.watching.resets.Add(1)
		}
		p, err := w.pin(ctx, evict)
		if err != nil {
			return err
		}
		whole, err := w.sendState(p, why)
		p.release()
		if err != nil {
			return err
		}
		var ok bool
		if w.at, ok = w.ring.After(w.index); whole && ok {
			return w.mark()
		}
		why = apiv1.WatchReset_BEHIND
	}
}

// sendState sends the records of a pinned view, page by page. whole is false when the view was let go of.
func (w *watcher) sendState(p *watchPin, why apiv1.WatchReset_Why) (whole bool, err error) {
	s := &stateScan{filter: w.filter, classes: w.filter.classes()}
	for begins := true; begins || len(s.classes) > 0; begins = false {
		m := &apiv1.WatchResponse{Partial: true}
		v := p.view.Load()
		if v == nil {
			return false, nil
		}
		if w.index = v.Index; begins {
			m.Reset_ = &apiv1.WatchReset{Why: why, Index: v.Index}
		}
		m.Records = s.page(v)
		v = nil // not kept while the reader is waited for
		if err := w.stream.Send(m); err != nil {
			return false, err
		}
		p.touch()
	}
	return p.view.Load() != nil, nil
}

// stateScan is where a snapshot for a watcher goes on, and the records of the page at hand.
type stateScan struct {
	filter  *watchFilter
	classes []func(*stateScan, *snapshot.View) (whole bool) // from the one at hand on
	list    []*apiv1.WatchRecord
	bytes   int

	// Where the class at hand goes on.
	cursor  snapshot.Cursor
	name    string
	session placement.SessionID
	live    map[string]uint32
}

// page is the next records; a class that is through makes room for the next one.
func (s *stateScan) page(v *snapshot.View) []*apiv1.WatchRecord {
	s.list, s.bytes = nil, 0
	if len(s.classes) > 0 && s.classes[0](s, v) {
		s.classes, s.cursor, s.name = s.classes[1:], 0, ""
	}
	list := s.list
	s.list = nil
	return list
}

// full says that the page takes no more.
func (s *stateScan) full() bool { return len(s.list) >= watchSend || s.bytes >= watchBytes }

func (s *stateScan) add(r *apiv1.WatchRecord) {
	s.list, s.bytes = append(s.list, r), s.bytes+proto.Size(r)
}

// classes are those of the records of which some event is wanted.
func (f *watchFilter) classes() (list []func(*stateScan, *snapshot.View) bool) {
	identities, anybody := f.kind != "" || f.prefix != "", f.member == ""
	if !identities && f.wantsAny(apiv1.Event_MEMBER_JOINED, apiv1.Event_MEMBER_DRAINING, apiv1.Event_MEMBER_BLOCKED, apiv1.Event_MEMBER_SUPERSEDED,
		apiv1.Event_MEMBER_LIVE, apiv1.Event_MEMBER_LEFT, apiv1.Event_MEMBER_EXPIRED) {
		list = append(list, (*stateScan).members)
	}
	if f.prefix == "" && anybody && f.wantsAny(apiv1.Event_KIND_CHANGED) {
		list = append(list, (*stateScan).kinds)
	}
	if f.wantsAny(apiv1.Event_BLOCK_ADDED, apiv1.Event_BLOCK_REMOVED, apiv1.Event_RETRY_THROTTLED) {
		list = append(list, (*stateScan).blocks)
	}
	if f.wantsAny(apiv1.Event_PLACED, apiv1.Event_SETTLED, apiv1.Event_FAILED, apiv1.Event_STOPPING, apiv1.Event_UNSETTLED, apiv1.Event_REMOVED, apiv1.Event_MOVED) {
		list = append(list, (*stateScan).placements)
	}
	if !identities && anybody && f.wantsAny(apiv1.Event_SESSION_OPENED, apiv1.Event_SESSION_ENDED) {
		list = append(list, (*stateScan).sessions)
	}
	if !identities && anybody && f.wantsAny(apiv1.Event_LOCK_QUEUED, apiv1.Event_LOCK_GRANTED, apiv1.Event_LOCK_RELEASED, apiv1.Event_LOCK_LOST) {
		list = append(list, (*stateScan).locks)
	}
	return list
}

func (s *stateScan) placements(v *snapshot.View) (whole bool) {
	s.cursor, whole = v.Scan(snapshot.Filter{Kind: s.filter.kind, Prefix: s.filter.prefix, Member: s.filter.member}, s.cursor, listScanMax, func(p snapshot.Placement) bool {
		if s.full() {
			return false
		}
		s.add(&apiv1.WatchRecord{Placement: placementMessage(p.Identity, p.Entry, p.Owner)})
		return true
	})
	return whole
}

// members are in no order, so a place among them is their number.
func (s *stateScan) members(v *snapshot.View) (whole bool) {
	n := snapshot.Cursor(0)
	for m, load := range v.Members() {
		if n++; n <= s.cursor || s.filter.member != "" && m.ID != s.filter.member {
			continue
		}
		if s.full() {
			return false
		}
		s.cursor = n
		s.add(&apiv1.WatchRecord{Member: memberMessage(m, load)})
	}
	return true
}

func (s *stateScan) kinds(v *snapshot.View) (whole bool) {
	if s.live == nil {
		s.live = liveMembers(v)
	}
	for name := range v.Kinds() {
		if name <= s.name || s.filter.kind != "" && name != s.filter.kind {
			continue
		}
		if s.full() {
			return false
		}
		s.name = name
		s.add(&apiv1.WatchRecord{Kind: kindMessage(v, name, s.live[name])})
	}
	return true
}

// blocks has those of crash loops also for who wants to know of retries that are held back: they stand for those that are.
func (s *stateScan) blocks(v *snapshot.View) (whole bool) {
	for b := range v.BlocksAfter(s.name) {
		if s.full() {
			return false
		}
		s.name = b.Key()
		if s.filter.wants(apiv1.Event_BLOCK_ADDED, b.Identity, b.Member) || s.filter.wants(apiv1.Event_BLOCK_REMOVED, b.Identity, b.Member) ||
			b.By == fsm.BlockedByCrashes && b.Member == "" && s.filter.wants(apiv1.Event_RETRY_THROTTLED, b.Identity, "") {
			s.add(&apiv1.WatchRecord{Block: blockMessage(&b)})
		}
	}
	return true
}

func (s *stateScan) sessions(v *snapshot.View) (whole bool) {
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

// locks can end a page within a lock, whose claims alone may exceed a message. s.cursor counts the
// claims of that lock that earlier pages have.
func (s *stateScan) locks(v *snapshot.View) (whole bool) {
	for l := range v.Locks(s.name) {
		var claims []*apiv1.LockClaim
		flush := func() {
			s.add(&apiv1.WatchRecord{Lock: &apiv1.Lock{Name: l.Name, Permits: l.Use.Permits, Held: uint32(l.Use.Held), Waiting: uint32(l.Use.Waiting), Claims: claims}})
			s.cursor, claims = s.cursor+snapshot.Cursor(len(claims)), nil
		}
		n := snapshot.Cursor(0)
		for c, held := range l.Claims() {
			if n++; n <= s.cursor {
				continue
			}
			if s.full() {
				return false
			}
			holder, _ := v.Session(c.Session)
			claims = append(claims, &apiv1.LockClaim{
				Token: uint64(c.Token), Session: uint64(c.Session), Holder: holder.Holder, Mode: apiv1.LockMode_Name(c.Mode), Held: held, Lost: apiv1.LockClaim_Loss(c.Lost),
			})
			if len(claims) == claimsShown {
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
