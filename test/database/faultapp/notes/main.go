// Command notes keeps a list of notes for each key, in its own table of PostgreSQL or MariaDB. The flag
// -bug selects a mistake that berth fault app must find:
//
//	no-fence           the UPDATE does not check the epoch
//	check-then-write   one statement checks the epoch, and another updates by the row's ID, as with an ORM
//	load-before-claim  it reads the row, and then stores its epoch
//	rows-ignored       it does not notice that the fenced UPDATE has changed no row
//	small-epoch        the epoch's column has 32 bits
//	ack-before-write   it saves in the background
package main

import (
	"context"
	"flag"
	"io"
	"log"
	"net/http"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
)

var (
	listen = flag.String("listen", "", "HTTP address")
	source = flag.String("database", "", "URL of PostgreSQL, or data source name of MariaDB")
	bug    = flag.String("bug", "", "mistake to make")
	token  = flag.String("token", "", "value that the Authorization header must have")
)

// list is the state of an activation.
type list struct {
	notes string
	saved chan struct{} // closed when the last save in the background has ended
}

func main() {
	flag.Parse()
	db, err := openStore(*source)
	if err != nil {
		log.Fatal(err)
	}
	s := &service.Service{Listen: *listen}
	s.Host("notes", lookupclient.Kind{
		Serial: true,
		Activate: func(ctx context.Context, a *lookupclient.Activation) (err error) {
			l := &list{saved: make(chan struct{})}
			close(l.saved)
			a.Value = l
			l.notes, err = db.claim(ctx, a.Identity.Key, int64(a.Epoch))
			return err
		},
		Deactivate: func(a *lookupclient.Activation, _ lookupclient.Deactivation) { <-a.Value.(*list).saved },
	})
	s.Handle("POST /notes/{key}", "notes", func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
		if got := r.Header.Get("Authorization"); got != *token {
			http.Error(w, "<b>wrong token</b> "+got, http.StatusUnauthorized) // neither may reach a report as it is
			return
		}
		note, err := io.ReadAll(r.Body)
		if err == nil {
			err = add(db, a, string(note))
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	s.Handle("GET /notes/{key}", "notes", func(w http.ResponseWriter, _ *http.Request, a *lookupclient.Activation) {
		_, _ = io.WriteString(w, a.Value.(*list).notes)
	})
	if err := s.Run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func add(db *store, a *lookupclient.Activation, note string) error {
	l := a.Value.(*list)
	notes := l.notes + note + "\n"
	save := func() error {
		err := db.write(a.Identity.Key, int64(a.Epoch), notes)
		if err != nil {
			a.Stop()
		}
		return err
	}
	if *bug == "ack-before-write" {
		previous, done := l.saved, make(chan struct{})
		l.saved = done
		go func() {
			defer close(done)
			<-previous
			_ = save()
		}()
	} else if err := save(); err != nil {
		return err
	}
	l.notes = notes
	return nil
}
