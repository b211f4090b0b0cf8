package connpool

import "time"

// longIdle leaves half of [idleTimeout] as a margin, for a busy service that reads a request late.
const longIdle = idleTimeout / 2

// keepAlive learns how long a connection may have been idle, if it is to carry a request that the
// pool cannot repeat, such as a POST. That request fails if the service closes the connection just
// then: after its keep-alive timeout, when a worker exits, or when work that followed the last
// response fails.
//
// The limit begins at [shortIdle], and rises to [longIdle] once the service has left a connection
// open for the whole [idleTimeout]. That needs no pause in the load: the pool prefers the most
// recent connection, so those that POSTs have passed over stay idle until they expire. If the
// service seems to lack threads, one of them stays as a probe; see [Pool.chooseProbe].
//
// The longer limit applies only to connections whose responses have arrived together, as those of a
// shared statement do. At such a load, POSTs already follow each other on a connection. A lighter load
// gains little from the longer limit, and would only get its risk.
//
// The pool's mutex guards all fields.
type keepAlive struct {
	isLong bool // a connection has stayed open for idleTimeout
	// isUnreliable means that the service has closed a connection without notice. That holds for the
	// rest of its run, because the cause may recur, however many other connections stay open.
	isUnreliable bool
	// announcedClose is the time of the latest response with Connection: close. A worker that is about
	// to exit sends that header, and may no longer read its idle connections.
	announcedClose time.Time
	// probe is the oldest idle connection, if no request may take or close it.
	probe *conn
}

// recordCheck learns from a connection that was idle for some time. err is nil if it was still usable.
func (k *keepAlive) recordCheck(idle time.Duration, err error) {
	if err != nil {
		k.isUnreliable = true
	} else if idle >= idleTimeout {
		k.isLong = true
	}
}

// idleLimit returns the limit for an idle connection.
func (k *keepAlive) idleLimit(c *conn) time.Duration {
	keepsConnections := k.isLong && !k.isUnreliable
	if keepsConnections && c.isInRush && c.lastRead.After(k.announcedClose) {
		return longIdle
	}
	return shortIdle
}

// chooseProbe decides whether the oldest idle connection stays open, although a new connection seems to
// wait for a thread. A busy event loop often looks like that, so under load, no connection would ever
// show that the service keeps it for a second. The caller holds mu.
func (p *Pool) chooseProbe(now time.Time) {
	k, b := &p.keepAlive, &p.backlog
	k.probe = nil
	if k.isLong || k.isUnreliable || !p.reuses(now) || len(p.idle) == 0 {
		return
	}
	oldest := p.idle[0]
	if oldest.rest == forever || now.Sub(oldest.freed) >= idleTimeout {
		return
	}
	// The probe must not hold a thread that a request needs. So the service must have served more
	// connections at once than will stay open, and must still be serving new ones.
	staying := b.capacity.held.Load() - int64(len(p.idle)) + 1
	hasRoom := staying < b.capacity.peak && !b.capacity.lacksRoom(b.waiting)
	if hasRoom && now.Sub(b.responded) < roundTimeMax {
		k.probe = oldest
	}
}
