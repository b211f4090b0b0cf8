package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/berth/berth/lookupclient"
)

// eventTimeout limits the write of one event. It replaces the server's limit for a whole response.
const eventTimeout = 10 * time.Second

// feed notifies the subscribers of one cart. Use it only during the activation's turn.
type feed struct {
	changed chan struct{} // closed and replaced after each change
}

// openFeed gives a new activation its feed.
func openFeed(_ context.Context, a *lookupclient.Activation) error {
	a.Value = &feed{changed: make(chan struct{})}
	return nil
}

// notify wakes all subscribers, and waits for none of them.
func (f *feed) notify() {
	close(f.changed)
	f.changed = make(chan struct{})
}

// events streams the cart as server-sent events: first its current items, and then the items after
// each change. A slow client skips to the latest version.
func (s *shop) events(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
	w.Header().Set("Content-Type", "text/event-stream")
	for {
		var c cart
		var changed <-chan struct{}
		err := a.Do(r.Context(), func(context.Context, *lookupclient.Activation) (err error) {
			changed = a.Value.(*feed).changed // the next change closes this channel
			c, err = s.carts.Get(a)
			return err
		})
		if err != nil || sendEvent(w, c.items) != nil {
			return
		}
		select {
		case <-changed:
		case <-r.Context().Done(): // the client has left, or the cart is moving
			return
		}
	}
}

// sendEvent writes and flushes one event.
func sendEvent(w http.ResponseWriter, items []string) error {
	data, err := json.Marshal(items)
	if err != nil {
		return err
	}
	control := http.NewResponseController(w)
	if err := control.SetWriteDeadline(time.Now().Add(eventTimeout)); err != nil {
		return err
	}
	if _, err := fmt.Fprintf(w, "data: %s\n\n", data); err != nil {
		return err
	}
	if err := control.Flush(); err != nil {
		return err
	}
	return control.SetWriteDeadline(time.Time{})
}
