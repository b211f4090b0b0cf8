// Command shapes keeps a copy of each key in memory, and writes it through. The flag -shape selects how
// it talks to its database (see store.go), and -bug a mistake that berth fault app must find in any shape:
//
//	no-fence           the UPDATE does not check the epoch
//	check-then-write   one statement checks the epoch, and another updates
//	no-claim           a load does not store the epoch
//	load-before-claim  it reads the row, and then stores its epoch
//	rows-ignored       it does not notice that the fenced UPDATE has changed no row
//	no-order           it keeps its epoch after a failed write, and checks no version
//	no-queue           two writes of one key can interleave
//	save-at-shutdown   it stores the keys only on SIGTERM
//	ack-before-write   it responds, and then writes
//	ack-before-commit  it responds, and then commits
//	commit-ignored     it ignores the error of a write's COMMIT
//	stale-cache        it keeps its copy when the epoch changes
//	stale-in-writes    only a read notices that the epoch has changed
//	stale-reads        only a write at the same instance clears a cache of reads
//	blank-copy         a failed load leaves an empty copy
//	read-during-load   a read does not wait for the load, and shows an empty copy
//
// Each of these mistakes needs one fault, and a shape with PostgreSQL and without an ORM:
//
//	waiter-skips-load      a write that has waited for the lock assumes that the key is still loaded
//	stop-only              it stops the activation after a failed write, but the waiting writes still run
//	conflict-ignored       it keeps its copy after an error, and takes a version conflict for a resent write
//	resend-assumed         it loads again after an error, but takes a conflict under its own epoch for a resent write
//	first-resend-assumed   the same, but only in a key's first write
//	repeat-change          after an error, it loads again and repeats the change
//	repeat-first-change    the same, but only in a key's first write
//	retry-unchecked        after a broken connection, it repeats the UPDATE without its checks
//	first-retry-unchecked  the same, but only in a key's first write
//	claim-resets-version   a claim sets the row's version to zero
//	read-unlocked          a read loads without the lock
//	old-copy-after-error   a read whose load fails shows the copy of an earlier epoch
//	later-write-unfenced   only a key's first write checks the epoch
//	create-error-ignored   it ignores the error of a key's first write
//	first-write-unfenced   a key's first write does not check the epoch
//	new-key-unclaimed      only the first write creates the row, so a load may store no epoch
//	exists-assumed         the same, and it assumes that the row exists once it has tried to create it
//	strict-claim           a second claim with the same epoch returns no row, which it takes for a new key
//	load-saves             a load saves the row that it has read
//	create-overwrites      a load that finds no row creates one, and overwrites any other
//	read-saves             a read saves the copy without a check
//	hook-unfenced          a deactivation saves the copy without a check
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
	listen    = flag.String("listen", "", "HTTP address")
	source    = flag.String("database", "", "URL of PostgreSQL, or data source name of MariaDB for a shape with the driver mysql")
	shapeName = flag.String("shape", "", "how to talk to the database")
	bug       = flag.String("bug", "", "mistake to make")
)

func main() {
	flag.Parse()
	db, err := openStore()
	if err != nil {
		log.Fatal(err)
	}
	db.startBackground()
	all := &entries{db: db, byKey: map[string]*entry{}}

	s := &service.Service{Listen: *listen}
	s.Host("lists", lookupclient.Kind{Deactivate: func(a *lookupclient.Activation, d lookupclient.Deactivation) {
		if d.MaySave && (db.hook || *bug == "hook-unfenced") {
			all.get(a.Identity.Key).deactivate(a)
		}
	}})
	s.Handle("POST /lists/{key}", "lists", func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
		item, err := io.ReadAll(r.Body)
		if err == nil {
			err = all.get(a.Identity.Key).add(a, string(item))
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	s.Handle("GET /lists/{key}", "lists", func(w http.ResponseWriter, _ *http.Request, a *lookupclient.Activation) {
		items, err := all.get(a.Identity.Key).read(a)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		_, _ = io.WriteString(w, show(items))
	})
	if err := s.Run(context.Background()); err != nil {
		log.Fatal(err)
	}
	if *bug == "save-at-shutdown" {
		all.saveAll()
	}
}
