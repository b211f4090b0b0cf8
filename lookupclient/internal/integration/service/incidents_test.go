package service_test

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The classes of requests. Each has a steady rate during an incident.
const (
	onSteady   = "w1"  // reads of the notes on a process that nothing happens to
	onVictim   = "w2"  // likewise, on the process that an incident may hit
	onReplaced = "w3"  // likewise, on the process that a deployment replaces
	busyNote   = "hot" // reads of one note on w2
	newNotes   = "new notes"
	newRooms   = "new rooms" // a kind that needs no database
)

const incidentLength = 20 * time.Second

type incident struct {
	name string
	// run causes the incident, and returns when it has been repaired, if it needs a repair.
	run func(f *fleet)
	// affected are the requests that need what has failed.
	affected []string
	// needsNoMove indicates that no note may stop, except for a deployment.
	needsNoMove bool
}

var incidents = []incident{
	{name: "full database", needsNoMove: true, run: func(f *fleet) { f.db.suffer(refusesConnections, incidentLength) }},
	{name: "table lock", needsNoMove: true, run: func(f *fleet) { f.db.suffer(locked, 13*time.Second) }},
	{
		name: "database outage", affected: []string{newNotes, onReplaced}, needsNoMove: true,
		run: func(f *fleet) { f.db.suffer(down, incidentLength) },
	},
	{
		name: "server outage", affected: []string{newNotes, newRooms, onReplaced},
		run: func(f *fleet) {
			server := f.cluster.Servers()[0]
			f.cluster.Pause(server)
			for range 5 * smallLimit { // these wait for a placement
				f.tasks.Go(func() { f.send(http.MethodGet, f.newPath("rooms"), nil) })
				time.Sleep(incidentLength / 2 / (5 * smallLimit))
			}
			f.cluster.Resume(server)
		},
	},
	{
		name: "lost process", affected: []string{onVictim, busyNote, newNotes, newRooms, onReplaced},
		run: func(f *fleet) { f.lose(onVictim) },
	},
	{
		name: "lost machine", affected: []string{onVictim, busyNote, newNotes, newRooms, onReplaced},
		run: func(f *fleet) {
			f.lose(onVictim)
			f.network.Isolate(onVictim, true, "w1", "w3", "w4") // so attempts to connect hang
		},
	},
	{
		name: "calls to a lost owner", affected: []string{onVictim, busyNote, newNotes, newRooms, onReplaced},
		run: func(f *fleet) {
			f.lose(onVictim)
			f.flood(20, incidentLength/2, func() string { return "/pages" + f.paths[onVictim][0] })
		},
	},
	{
		name: "one kind's loads hang", affected: []string{newNotes, onReplaced},
		run: func(f *fleet) {
			f.tasks.Go(func() { f.db.suffer(locked, 13*time.Second) })
			f.flood(20, 13*time.Second, func() string { return f.newPath("notes") })
		},
	},
	{
		name: "stuck key", affected: []string{busyNote},
		run: func(f *fleet) { f.send(http.MethodPost, f.paths[busyNote][0]+"?hang", nil) },
	},
	{
		name: "slow upload", needsNoMove: true,
		run: func(f *fleet) {
			body, client := io.Pipe()
			time.AfterFunc(incidentLength, func() { _ = client.Close() })
			f.send(http.MethodPut, f.quietNote, body)
		},
	},
	{name: "open stream", needsNoMove: true, run: func(f *fleet) { f.send(http.MethodGet, f.quietNote+"?events", nil) }},
	{
		name: "abandoned handlers",
		run: func(f *fleet) {
			for range 2 { // together, they would fill the limit
				for _, path := range f.placeOn(onSteady, smallLimit/2) {
					f.tasks.Go(func() { f.sendTo(onSteady, http.MethodPost, path+"?hang", nil) })
				}
				time.Sleep(smallTimeout + smallStopTimeout + fleetLease + time.Second)
			}
		},
	},
}

// damage is what an incident has cost.
type damage struct {
	failed    map[string]int // requests, by class
	lostEdits int
	stops     int // of notes, other than for a deployment
	work
}

// With HealthCheck, HandlerTimeout and MaxInFlight, an incident loses no more data, wastes no more
// loads, and fails no more requests of unaffected keys, than without them.
func TestSettingsMakeNoIncidentWorse(t *testing.T) {
	for i, x := range incidents {
		for _, deploys := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/deployment=%t", x.name, deploys), func(t *testing.T) {
				if testing.Short() && (i > 0 || !deploys) {
					t.Skip("slow")
				}
				with, without := x.measure(t, true, deploys), x.measure(t, false, deploys)
				t.Logf("with the settings: %+v; without: %+v", with, without)
				for class, got := range with.failed {
					isAffected := slices.Contains(x.affected, class) && (class != onReplaced || deploys)
					if want := without.failed[class]; !isAffected && got > want {
						t.Errorf("%s: got %d failed requests, want at most %d", class, got, want)
					}
				}
				if with.lostEdits > without.lostEdits {
					t.Errorf("got %d lost edits, want at most %d", with.lostEdits, without.lostEdits)
				}
				if with.wastedLoads > without.wastedLoads {
					t.Errorf("got %d wasted loads, want at most %d", with.wastedLoads, without.wastedLoads)
				}
				if x.needsNoMove && with.stops > without.stops {
					t.Errorf("got %d stopped notes, want at most %d", with.stops, without.stops)
				}
			})
		}
	}
}

func (x incident) measure(t *testing.T, hasSettings, deploys bool) (d damage) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, hasSettings, onSteady, onVictim, onReplaced)
		edited := f.editNotes()
		f.work.reset()
		stopLoad := f.startLoad()
		time.Sleep(time.Second + 13*time.Millisecond) // between two requests

		ended := make(chan struct{})
		go func() {
			defer close(ended)
			x.run(f)
		}()
		minimum := time.After(incidentLength)
		if deploys {
			time.Sleep(8 * time.Second)
			f.start("w4")
			f.stop(onReplaced)
		}
		<-minimum
		<-ended

		d.failed = stopLoad()
		time.Sleep(10 * time.Second) // the blocks of failed identities end
		for _, path := range edited {
			if f.send(http.MethodGet, path, nil) != "200 1" {
				d.lostEdits++
			}
		}
		d.stops, d.work = int(f.stops.Load()), f.work.total()
	})
	return d
}

// One process has no others that share the queue of a stuck key, which can so fill its whole limit.
func TestMaxInFlight_ShedsTheQueueOfAStuckKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, true, "w1")
		paths := f.placeOn("w1", 2)
		f.tasks.Go(func() { f.send(http.MethodPost, paths[0]+"?hang", nil) })
		results := make(chan string, 4*smallLimit)
		for range cap(results) {
			time.Sleep(200 * time.Millisecond)
			go func() { results <- f.send(http.MethodPost, paths[0], nil) }()
			if got := f.send(http.MethodGet, paths[1], nil); got != "200 0" {
				t.Errorf("another key: got %q, want 200", got)
			}
		}
		counts := map[string]int{}
		for range cap(results) {
			counts[strings.Fields(<-results)[0]]++
		}
		if counts["200"] == 0 || counts[shed] == 0 || len(counts) != 2 {
			t.Errorf("got %v, want only served and shed requests", counts)
		}
		if got, want := f.send(http.MethodGet, paths[0], nil), fmt.Sprint("200 ", counts["200"]); got != want {
			t.Errorf("got %q, want %q: a shed request must have no effect", got, want)
		}
	})
}

func TestMaxInFlight_KeepsRequestsThatReachedAHandler(t *testing.T) {
	for _, owner := range []string{"w1", "w2"} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t, true, "w1", "w2")
			for _, path := range f.placeOn(owner, smallLimit) {
				f.tasks.Go(func() { f.sendTo("w1", http.MethodPost, path+"?hang", nil) })
				time.Sleep(10 * time.Millisecond) // a burst of lookups would not get the reserve
			}
			time.Sleep(smallTimeout + time.Second)
			if got := f.sendTo("w1", http.MethodGet, "/rooms/a", nil); got != shed {
				t.Errorf("with handlers on %s: got %q, want a rejection", owner, got)
			}
		})
	}
}
