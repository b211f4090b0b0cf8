// Command cart keeps shopping carts. A job empties each cart ten seconds after its last item, and
// clients can watch a cart. Start any number of instances in one directory, each with its own $LISTEN.
// $BERTH_SERVER names the cluster. See docs/tutorial.md.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"time"

	_ "modernc.org/sqlite"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/lookupclient/sqlstate"
)

// Cart is the value that is stored for each identity of the kind cart.
type Cart struct {
	Items []string
}

// shop has the HTTP handlers.
type shop struct {
	carts *lookupclient.State[Cart]
}

func main() {
	db, err := sql.Open("sqlite", "carts.db") // on several machines, PostgreSQL or MySQL
	if err != nil {
		log.Fatal(err)
	}
	carts, err := sqlstate.Open[Cart](context.Background(), db)
	if err != nil {
		log.Fatal(err)
	}
	lookupclient.HandleJob(carts, "expire", expire)

	handlers := shop{carts: carts}
	s := service.Service{Listen: os.Getenv("LISTEN")}
	s.Host("cart", carts.Kind(lookupclient.Kind{}))
	s.Handle("GET /carts/{key}", "cart", handlers.showItems)
	s.Handle("POST /carts/{key}", "cart", handlers.addItem)
	s.Handle("GET /carts/{key}/events", "cart", handlers.streamItems)
	if err := s.Run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func (s shop) showItems(w http.ResponseWriter, _ *http.Request, a *lookupclient.Activation) {
	cart, err := s.carts.Get(a)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	fmt.Fprintf(w, "%q\n", cart.Items)
}

// addItem adds the request's body to the cart, and postpones the cart's expiry.
func (s shop) addItem(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
	item, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 100))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	cart, err := s.carts.Change(r.Context(), a, func(cart *Cart, key *lookupclient.Key) error {
		cart.Items = append(cart.Items, string(item))
		return key.Schedule("expire", lookupclient.JobOptions{ID: "expiry", At: time.Now().Add(10 * time.Second)})
	})
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	fmt.Fprintf(w, "%q\n", cart.Items)
}

// expire is the handler of the job that empties a cart. The job has no arguments.
func expire(_ context.Context, job *lookupclient.Job[Cart, struct{}]) (lookupclient.Change[Cart], error) {
	fmt.Printf("cart %s has expired\n", job.Key)
	return func(cart *Cart, _ *lookupclient.Key) error {
		cart.Items = nil
		return nil
	}, nil
}

// streamItems sends the cart's items as server-sent events: first the current ones, and then after each update.
func (s shop) streamItems(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
	w.Header().Set("Content-Type", "text/event-stream")
	for cart, err := range s.carts.Watch(r.Context(), a) {
		if r.Context().Err() != nil || errors.Is(err, lookupclient.ErrGone) {
			return // the client has disconnected, or the cart is moving to another instance
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Fprintf(w, "data: %q\n\n", cart.Items)
		if http.NewResponseController(w).Flush() != nil {
			return
		}
	}
}
