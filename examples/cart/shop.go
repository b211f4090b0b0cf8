package main

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/berth/berth/lookupclient"
)

const (
	itemBytesMax = 256
	itemsMax     = 1000
)

// shop is the service in one process.
type shop struct {
	name     string
	db       *sql.DB
	carts    *lookupclient.State[cart]
	lifetime time.Duration // of an unchanged cart; zero means no limit
}

// cartView is the response to every successful request.
type cartView struct {
	Cart  string   `json:"cart"`
	Items []string `json:"items"`
	Owner string   `json:"owner"`
	Epoch uint64   `json:"epoch,string"`
}

// serve handles a request on the cart's owner. It responds only after a change has been saved.
func (s *shop) serve(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
	saved, err := s.carts.Get(a)
	if err != nil {
		http.Error(w, "the cart is not loaded", http.StatusInternalServerError)
		return
	}
	items := saved.items
	switch r.Method {
	case http.MethodPost:
		item, ok := readItem(r.Body)
		if !ok {
			http.Error(w, fmt.Sprintf("the body must be an item: 1 to %d bytes of UTF-8", itemBytesMax), http.StatusBadRequest)
			return
		}
		if len(items) >= itemsMax {
			http.Error(w, fmt.Sprintf("the cart is full: it has %d items", itemsMax), http.StatusConflict)
			return
		}
		items = append(slices.Clip(items), item)
	case http.MethodDelete:
		items = []string{}
	}
	if len(items) != len(saved.items) {
		if err := s.save(r.Context(), a, items); err != nil {
			log.Printf("save %q: %v", a.Identity.Key, err)
			http.Error(w, "the change may not have been saved", http.StatusInternalServerError)
			return
		}
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(cartView{a.Identity.Key, items, s.name, uint64(a.Epoch)}) // fails only if the client has left
}

// readItem returns the item in a request's body, and reports whether it is valid.
func readItem(body io.Reader) (string, bool) {
	b, err := io.ReadAll(io.LimitReader(body, itemBytesMax+1))
	item := strings.TrimSpace(string(b))
	return item, err == nil && len(b) <= itemBytesMax && item != "" && utf8.ValidString(item)
}
