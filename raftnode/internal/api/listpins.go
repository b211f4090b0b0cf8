package api

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/snapshot"
)

const (
	// pinTTL is how long a list keeps its view after a page. finishedPinTTL replaces it after the
	// last page, which a client requests again only if the response was lost.
	pinTTL         = time.Minute
	finishedPinTTL = 10 * time.Second
	// pinsMax bounds the number of lists. Lists of one view share its memory.
	pinsMax = 4096
	// A pinned view retains whatever has changed since, at worst a copy of the state. A server pins
	// pinnedViewsMin views of any size, and more only if all have at most pinnedEntriesMax entries.
	pinnedViewsMin   = 16
	pinnedEntriesMax = 1 << 20
	// viewEntriesMin is charged for the parts of a view that viewEntries does not count. It limits
	// a server to 256 views.
	viewEntriesMin = 4096
)

// listPins retains the views of lists that are being read, so that all pages of a list show the
// same state.
type listPins struct {
	saved *snapshot.View // the state of a file, which also serves the tokens of earlier processes

	mu      sync.Mutex
	next    uint64
	list    []*pin
	evicted []uint64    // numbers of the last pinsMax pins that were evicted, for the error message
	timer   *time.Timer // runs while there is a pin
}

// pin is the view of one list.
type pin struct {
	number  uint64
	view    *snapshot.View
	state   pinState
	expires time.Time
}

// pinState is the progress of a list. Lists are evicted in the order of their states.
type pinState uint8

const (
	// pinFinished: the last page was served.
	pinFinished pinState = iota
	// pinFirstPage: only the first page was served. Many callers want no more, so if these lists
	// could not be evicted, one dashboard would block all lists.
	pinFirstPage
	// pinReading: the caller has requested a later page. The list is never evicted.
	pinReading
)

// comparePins orders pins so that the best one to evict comes first.
func comparePins(a, b *pin) int {
	return cmp.Or(cmp.Compare(a.state, b.state), a.expires.Compare(b.expires))
}

// tokenHeaderBytes is the size of a page token's fixed part: the pin's number, the index of its
// view and the cursor, eight bytes each, and four bytes of filter hash. The name of the server that
// holds the pin follows, so that any server can forward a page request to it.
const tokenHeaderBytes = 28

// tokenServer returns the server named in a page token, or "" if there is none.
func tokenServer(token string) string {
	b, err := base64.RawURLEncoding.DecodeString(token)
	// server names follow the rules of member names
	if err != nil || len(b) <= tokenHeaderBytes || placement.MemberID(b[tokenHeaderBytes:]).Validate() != nil {
		return ""
	}
	return string(b[tokenHeaderBytes:])
}

// keep pins the view of a list, or extends its pin, and returns the token of the next page. It
// returns OVERLOADED if lists that are being read leave no room.
func (p *listPins) keep(server string, c cursor) (string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	x := p.findLocked(c.pin)
	if x == nil {
		if !p.makeRoomLocked(c.view) {
			return "", apiv1.Status(apiv1.ReasonOverloaded, fmt.Sprintf("cannot start a list: %d others are being read on %s; "+
				"retry later, or on another server", len(p.list), server), nil, time.Second).Err()
		}
		if p.next == 0 {
			p.next = rand.Uint64() >> 1 // so that tokens from before a restart match no pin
		}
		p.next++
		x = &pin{number: p.next, view: c.view, state: pinFirstPage}
		p.list = append(p.list, x)
	}
	x.expires = time.Now().Add(pinTTL)
	if p.timer == nil {
		p.timer = time.AfterFunc(pinTTL, p.expire)
	}
	b := make([]byte, tokenHeaderBytes, tokenHeaderBytes+len(server))
	binary.BigEndian.PutUint64(b[0:], x.number)
	binary.BigEndian.PutUint64(b[8:], c.view.Index)
	binary.BigEndian.PutUint64(b[16:], uint64(c.at))
	binary.BigEndian.PutUint32(b[24:], c.filter)
	return base64.RawURLEncoding.EncodeToString(append(b, server...)), nil
}

func (p *listPins) findLocked(number uint64) *pin {
	if i := slices.IndexFunc(p.list, func(x *pin) bool { return x.number == number }); i >= 0 {
		return p.list[i]
	}
	return nil
}

func (p *listPins) expireLocked() {
	now := time.Now()
	p.list = slices.DeleteFunc(p.list, func(x *pin) bool { return !now.Before(x.expires) })
}

// makeRoomLocked evicts lists until there is room for another one with view v, and reports whether
// it succeeded.
func (p *listPins) makeRoomLocked(v *snapshot.View) bool {
	p.expireLocked()
	// A view is as valuable as the most valuable of its lists.
	var views []*pin
	position := map[*snapshot.View]int{}
	entries := viewEntries(v)
	for _, x := range p.list {
		switch i, seen := position[x.view]; {
		case x.view == v:
		case !seen:
			position[x.view], views = len(views), append(views, x)
			entries += viewEntries(x.view)
		case comparePins(x, views[i]) > 0:
			views[i] = x
		}
	}
	slices.SortStableFunc(views, comparePins)
	for ; len(views) >= pinnedViewsMin && entries > pinnedEntriesMax; views = views[1:] {
		victim := views[0]
		if victim.state == pinReading {
			return false
		}
		entries -= viewEntries(victim.view)
		p.evictLocked(func(x *pin) bool { return x.view == victim.view })
	}
	if len(p.list) >= pinsMax {
		victim := slices.MinFunc(p.list, comparePins)
		if victim.state == pinReading {
			return false
		}
		p.evictLocked(func(x *pin) bool { return x == victim })
	}
	return true
}

// viewEntries estimates the size of a view.
func viewEntries(v *snapshot.View) int {
	return viewEntriesMin + v.RecordCount() + v.Roster.Len() + v.SessionCount() + v.ClaimCount() + v.BlockCount() + v.CrashCount()
}

func (p *listPins) evictLocked(evict func(*pin) bool) {
	for _, x := range p.list {
		if evict(x) {
			p.evicted = append(p.evicted[max(0, len(p.evicted)-pinsMax+1):], x.number)
		}
	}
	p.list = slices.DeleteFunc(p.list, evict)
}

// expire drops expired pins. It runs on a timer, so views are freed even if no other list starts.
func (p *listPins) expire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expireLocked()
	p.timer = nil
	if len(p.list) > 0 {
		p.timer = time.AfterFunc(pinTTL, p.expire)
	}
}

// close drops all pins.
func (p *listPins) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.list = nil
	if p.timer != nil {
		p.timer.Stop()
	}
}

// markFinished records that the last page of a list was served.
func (p *listPins) markFinished(number uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if x := p.findLocked(number); x != nil {
		x.state, x.expires = pinFinished, time.Now().Add(finishedPinTTL)
	}
}

func (p *listPins) find(token string) (cursor, error) {
	b, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || len(b) < tokenHeaderBytes || (len(b) > tokenHeaderBytes && tokenServer(token) == "") {
		return cursor{}, apimsg.Invalid("invalid page token: must be the next_page_token of List")
	}
	number, index := binary.BigEndian.Uint64(b[0:]), binary.BigEndian.Uint64(b[8:])
	c := cursor{pin: number, view: p.saved, at: snapshot.Cursor(binary.BigEndian.Uint64(b[16:])), filter: binary.BigEndian.Uint32(b[24:])}
	if p.saved != nil && p.saved.Index == index {
		return c, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	x := p.findLocked(number)
	if x == nil || x.view.Index != index || time.Now().After(x.expires) {
		data := map[string]string{"index": fmt.Sprint(index), "server": tokenServer(token)}
		if !slices.Contains(p.evicted, number) {
			return cursor{}, apimsg.Errorf(apiv1.ReasonIndexCompacted, data,
				"the list as of index %d has expired on this server; restart from the first page", index)
		}
		data["evicted"] = "true"
		return cursor{}, apiv1.Status(apiv1.ReasonIndexCompacted, fmt.Sprintf("the list as of index %d was evicted, because other callers "+
			"started too many lists; retry from the first page", index), data, apimsg.RetrySoon).Err()
	}
	x.state, x.expires = pinReading, time.Now().Add(pinTTL)
	c.view = x.view
	return c, nil
}
