package service_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/internal/servicenet"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// The manual's settings at a small scale. As there, MaxQueued equals MaxInFlight.
const (
	smallLimit       = 30
	smallTimeout     = 3 * time.Second
	smallStopTimeout = 2 * time.Second
	fleetLease       = 20 * time.Second
)

// shed is the result of a request that got status 503 with Retry-After.
const shed = "shed"

// The faults of a database.
const (
	refusesConnections int32 = iota + 1
	locked
	down
)

type database struct {
	fault atomic.Int32
	notes sync.Map
	pool  atomic.Pointer[pool] // nil if statements take no time
}

// pool limits a database's rate: each statement holds a connection for queryTime.
type pool struct {
	connections chan struct{}
	queryTime   time.Duration
}

func newPool(connections int, queryTime time.Duration) *pool {
	return &pool{make(chan struct{}, connections), queryTime}
}

func (db *database) suffer(fault int32, length time.Duration) {
	db.fault.Store(fault)
	time.Sleep(length)
	db.fault.Store(0)
}

// query stands for a statement on an open connection.
func (db *database) query(ctx context.Context) error {
	for db.fault.Load() == locked && ctx.Err() == nil {
		ctxtime.Sleep(ctx, 100*time.Millisecond)
	}
	if db.fault.Load() == down {
		return errors.New("the database is down")
	}
	if p := db.pool.Load(); p != nil {
		p.connections <- struct{}{}
		time.Sleep(p.queryTime)
		<-p.connections
	}
	return ctx.Err()
}

// newCheck returns a check like the manual's, which reconnects every 5s.
func (db *database) newCheck() func(context.Context) error {
	var connectedAt atomic.Int64
	return func(ctx context.Context) error {
		if time.Since(time.Unix(0, connectedAt.Load())) > 5*time.Second {
			if db.fault.Load() == refusesConnections {
				return errors.New("too many connections")
			}
			connectedAt.Store(time.Now().UnixNano())
		}
		return db.query(ctx)
	}
}

// fleet is the processes of a service behind a load balancer, in virtual time. A note counts its edits
// in memory, and is saved when it stops.
type fleet struct {
	t           *testing.T
	hasSettings bool
	cluster     *lookuptest.Cluster
	network     *raftnodetest.Network
	users       *http.Client
	db          database
	tasks       sync.WaitGroup
	configure   func(*service.Service) // changes the processes that start later; may be nil
	work        workLog

	paths       map[string][]string // of the notes of each class
	quietNote   string              // which gets no load
	keys, turns atomic.Int64
	stops       atomic.Int64

	mu      sync.Mutex
	serving []string
	cancels map[string]context.CancelFunc
}

func newFleet(t *testing.T, hasSettings bool, names ...string) *fleet {
	f := &fleet{t: t, hasSettings: hasSettings, network: raftnodetest.NewNetwork(), cancels: map[string]context.CancelFunc{}}
	f.cluster = lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: fleetLease})
	f.users = &http.Client{Transport: f.newTransport("users"), Timeout: 30 * time.Second}
	t.Cleanup(func() {
		f.cluster.Heal()
		f.tasks.Wait()
		for name := range f.cancels {
			f.network.Reset(name)
		}
		time.Sleep(3 * time.Second) // attempts to connect time out
	})
	for _, name := range names {
		f.start(name)
		time.Sleep(1700 * time.Millisecond) // so that their checks reconnect at different times
	}
	return f
}

func (f *fleet) newTransport(host string) *http.Transport {
	transport := httproute.NewTransport(nil)
	transport.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		return f.network.Host(host).Dial(ctx, address)
	}
	return transport
}

func (f *fleet) newService(name string) *service.Service {
	s := &service.Service{Listen: name + ":80", PeerListen: name + ":81", AdminListen: name + ":82", ShutdownDelay: 2 * time.Second}
	s.Server = &http.Server{ErrorLog: log.New(io.Discard, "", 0)}
	s.Client = f.cluster.Config(name)
	s.Client.Logger = slog.New(slog.DiscardHandler)
	s.Member = lookupclient.MemberConfig{Name: placement.MemberID(name), Address: s.PeerListen, Now: f.cluster.Now}

	note := lookupclient.Kind{Serial: true, MaxQueued: smallLimit, Activate: f.loadNote, Deactivate: f.saveNote}
	note.StopTimeout, note.DeactivateTimeout = smallStopTimeout, 10*time.Second
	if f.hasSettings {
		s.HealthCheck, s.MaxInFlight, note.HandlerTimeout = f.db.newCheck(), smallLimit, smallTimeout
	}
	s.Host("note", note)
	s.Handle("/notes/{key}", "note", f.serveNote)
	s.Host("room", lookupclient.Kind{})
	s.Handle("/rooms/{key}", "room", func(http.ResponseWriter, *http.Request, *lookupclient.Activation) {})
	s.Handler = func(routes *http.ServeMux) http.Handler {
		routes.HandleFunc("/pages/notes/{key}", func(w http.ResponseWriter, req *http.Request) { servePage(s.Router(), w, req) })
		return routes
	}
	if f.configure != nil {
		f.configure(s)
	}
	return s
}

// servePage is an ordinary handler. It calls a note, and then as many more as make the query's parts.
func servePage(router *httproute.Router, w http.ResponseWriter, req *http.Request) {
	note := "/notes/" + req.PathValue("key")
	parts, _ := strconv.Atoi(req.URL.Query().Get("parts"))
	err := callNote(req.Context(), router, note)
	for part := 1; part < parts && err == nil; part++ {
		err = callNote(req.Context(), router, fmt.Sprint(note, ".", part))
	}
	if err != nil {
		http.Error(w, err.Error(), httproute.Status(err))
	}
}

// callNote reads a note as an ordinary handler does.
func callNote(ctx context.Context, router *httproute.Router, notePath string) error {
	id := placement.Identity{Kind: "note", Key: path.Base(notePath)}
	resp, err := router.Do(id, must(http.NewRequestWithContext(ctx, http.MethodGet, notePath, nil)))
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

func (f *fleet) loadNote(ctx context.Context, a *lookupclient.Activation) error {
	err := f.db.query(ctx)
	edits, _ := f.db.notes.LoadOrStore(a.Identity, 0)
	a.Value = new(edits.(int))
	if err == nil {
		f.work.countLoad(a.Identity.Key)
	}
	return err
}

func (f *fleet) saveNote(a *lookupclient.Activation, d lookupclient.Deactivation) {
	if d.Cause == lookupclient.ErrStopRequested || errors.Is(d.Cause, lookupclient.ErrHandlerTimeout) {
		f.stops.Add(1)
	}
	if d.MaySave && f.db.query(d.Context()) == nil {
		f.db.notes.Store(a.Identity, *a.Value.(*int))
	}
}

func (f *fleet) serveNote(w http.ResponseWriter, req *http.Request, a *lookupclient.Activation) {
	switch req.URL.RawQuery {
	case "hang":
		<-f.t.Context().Done()
	case "events":
		w.Header().Set("Content-Type", "text/event-stream")
		_ = http.NewResponseController(w).Flush()
		ctxtime.Sleep(req.Context(), incidentLength)
	case "query":
		_ = f.db.query(req.Context())
	default:
		_, _ = io.Copy(io.Discard, req.Body)
		edits := a.Value.(*int)
		if req.Method == http.MethodPost {
			*edits++
		}
		fmt.Fprint(w, *edits)
	}
}

// start starts a process, which gets requests while it is ready.
func (f *fleet) start(name string) {
	s := f.newService(name)
	host := f.network.Host(name)
	network := servicenet.Network{Listen: host.Listen, Dial: host.Dial, Transport: f.newTransport(name)}
	running, cancel := context.WithCancel(f.t.Context())
	f.mu.Lock()
	f.cancels[name] = cancel
	f.mu.Unlock()
	f.tasks.Go(func() { _ = private.Of(s).RunOn(running, cancel, network) }) // it fails if the process is lost
	f.tasks.Go(func() {
		for ctxtime.Wait(running, 500*time.Millisecond) {
			isReady := f.request(http.MethodGet, s.AdminListen+"/readyz", nil) == "200 ok\n"
			f.setServing(name, isReady)
		}
		f.setServing(name, false)
	})
	time.Sleep(time.Second + time.Millisecond)
}

func (f *fleet) setServing(name string, isServing bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.serving = slices.DeleteFunc(f.serving, func(other string) bool { return other == name })
	if isServing {
		f.serving = append(f.serving, name)
		slices.Sort(f.serving)
	}
}

// stop begins the graceful shutdown of a process.
func (f *fleet) stop(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cancels[name]()
}

// lose makes a process vanish, so that its identities wait for the end of its lease.
func (f *fleet) lose(name string) {
	f.cluster.CutMember(name)
	f.network.Reset(name)
}

// send sends a request through the load balancer.
func (f *fleet) send(method, path string, body io.Reader) string {
	f.mu.Lock()
	serving := slices.Clone(f.serving)
	f.mu.Unlock()
	if len(serving) == 0 {
		return "no process is ready"
	}
	return f.sendTo(serving[int(f.turns.Add(1))%len(serving)], method, path, body)
}

func (f *fleet) sendTo(name, method, path string, body io.Reader) string {
	result := f.request(method, name+":80"+path, body)
	f.work.countResult(path, result)
	return result
}

// request returns the status and the body, or shed, or an error's text.
func (f *fleet) request(method, target string, body io.Reader) string {
	resp, err := f.users.Do(must(http.NewRequest(method, "http://"+target, body)))
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	if resp.StatusCode == http.StatusServiceUnavailable && resp.Header.Get("Retry-After") != "" {
		return shed
	}
	return fmt.Sprintf("%d %s", resp.StatusCode, text)
}

func (f *fleet) newPath(collection string) string {
	return fmt.Sprintf("/%s/%d", collection, f.keys.Add(1))
}

// placeOn returns the paths of n new notes that a process owns.
func (f *fleet) placeOn(name string, n int) (paths []string) {
	for len(paths) < n {
		next := f.newPath("notes")
		p := must(f.cluster.Client().Resolve(f.t.Context(), placement.Identity{Kind: "note", Key: path.Base(next)}))
		if string(p.Member) == name {
			paths = append(paths, next)
		}
	}
	time.Sleep(100 * time.Millisecond) // the owner learns of the confirmations
	return paths
}

// editNotes creates the notes of each class, with one unsaved edit. It returns their paths.
func (f *fleet) editNotes() (edited []string) {
	f.quietNote = f.placeOn(onSteady, 1)[0]
	f.paths = map[string][]string{busyNote: f.placeOn(onVictim, 1)}
	edited = []string{f.quietNote, f.paths[busyNote][0]}
	for _, name := range []string{onSteady, onVictim, onReplaced} {
		f.paths[name] = f.placeOn(name, 3)
		edited = append(edited, f.paths[name]...)
	}
	for _, path := range edited {
		f.send(http.MethodPost, path, nil)
		for _, name := range []string{onSteady, onVictim, onReplaced} { // each learns the owner
			if got := f.sendTo(name, http.MethodGet, path, nil); got != "200 1" {
				f.t.Fatalf("%s at %s: got %q, want one edit", path, name, got)
			}
		}
	}
	return edited
}

// startLoad sends requests until stop is called, which returns the failures of each class.
func (f *fleet) startLoad() (stop func() map[string]int) {
	// A prime number of requests, so that each class arrives at all processes.
	round := append(slices.Repeat([]string{busyNote}, 7), onSteady, onSteady, onVictim, onReplaced, newNotes, newRooms)
	ctx, cancel := context.WithCancel(f.t.Context())
	var requests sync.WaitGroup
	var mu sync.Mutex
	failed := map[string]int{}
	requests.Go(func() {
		for i := 0; ctxtime.Wait(ctx, 60*time.Millisecond); i++ {
			class := round[i%len(round)]
			requests.Go(func() {
				if got := f.send(http.MethodGet, f.pathOf(class, i), nil); !strings.HasPrefix(got, "200 ") {
					mu.Lock()
					defer mu.Unlock()
					failed[class]++
				}
			})
		}
	})
	return func() map[string]int {
		cancel()
		requests.Wait()
		return failed
	}
}

func (f *fleet) pathOf(class string, i int) string {
	switch class {
	case newNotes:
		return f.newPath("notes")
	case newRooms:
		return f.newPath("rooms")
	}
	return f.paths[class][i%len(f.paths[class])]
}
