package main

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"

	"github.com/berth/berth/lookupclient"
)

// streamOrder sends the order as a server-sent event, now and after each update.
func (s *Shop) streamOrder(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
	w.Header().Set("Content-Type", "text/event-stream")
	for order, err := range s.orders.Watch(r.Context(), a) {
		if r.Context().Err() != nil || errors.Is(err, lookupclient.ErrGone) {
			return // the client has left, or the order is moving and the client must reconnect
		}
		if err != nil {
			fail(w, err)
			return
		}
		data, err := json.Marshal(order.summary())
		if err != nil {
			return
		}
		fmt.Fprintf(w, "data: %s\n\n", data)
		if http.NewResponseController(w).Flush() != nil {
			return
		}
	}
}
