package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// scriptedService is a service for berth agent whose requests say how long they take. It counts the
// writes to each key in memory, and loads the count from a file whenever the epoch changes.
type scriptedService struct {
	mu   sync.Mutex
	keys map[string]*scriptedKey
}

type scriptedKey struct {
	epoch                   string
	writes, wrongPINs, jobs int
}

// connKey is the context key for a request's connection.
type connKey struct{}

func init() {
	commands["scripted"] = func(args []string) {
		runScripted(args[0], must(time.ParseDuration(args[1])), must(time.ParseDuration(args[2])))
	}
}

// runScripted saves a key hookTime after its deactivate hook. It saves the remaining keys exitTime
// after SIGTERM, and then creates the file "flushed".
func runScripted(address string, hookTime, exitTime time.Duration) {
	s := &scriptedService{keys: map[string]*scriptedKey{}}
	http.HandleFunc("/", func(http.ResponseWriter, *http.Request) {})
	http.HandleFunc("/docs/{key}/{action}", s.serve)
	http.HandleFunc("/lobby/{action}", s.serve)
	http.HandleFunc("/berth/deactivate", func(_ http.ResponseWriter, r *http.Request) {
		var hook struct{ Key string }
		check(json.NewDecoder(r.Body).Decode(&hook))
		time.Sleep(hookTime)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.save(hook.Key)
	})
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	server := &http.Server{Addr: address, ConnContext: func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(ctx, connKey{}, c)
	}}
	go func() { check(server.ListenAndServe()) }()
	<-signals
	time.Sleep(exitTime)
	s.mu.Lock()
	for name := range s.keys {
		s.save(name)
	}
	check(os.WriteFile("flushed", nil, 0o600))
}

func (s *scriptedService) save(name string) {
	if k := s.keys[name]; k != nil {
		check(os.WriteFile("count-"+name, make([]byte, k.writes), 0o600))
		delete(s.keys, name)
	}
}

// update calls f with the key of a request.
func (s *scriptedService) update(r *http.Request, f func(*scriptedKey)) {
	name, epoch := path.Base(r.Header.Get("Berth-Identity")), r.Header.Get("Berth-Epoch")
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keys[name] == nil || s.keys[name].epoch != epoch {
		saved, _ := os.ReadFile("count-" + name) // absent for a new key
		s.keys[name] = &scriptedKey{epoch: epoch, writes: len(saved)}
	}
	f(s.keys[name])
}

func (s *scriptedService) serve(w http.ResponseWriter, r *http.Request) {
	wait := func() bool {
		check(os.WriteFile("began", nil, 0o600))
		select {
		case <-time.After(must(time.ParseDuration(r.URL.RawQuery))):
			return true
		case <-r.Context().Done():
			return false
		}
	}
	switch r.PathValue("action") {
	case "write":
		s.update(r, func(k *scriptedKey) {
			k.writes++
			fmt.Fprint(w, k.writes)
		})
	case "pin":
		s.update(r, func(k *scriptedKey) {
			k.wrongPINs++
			http.Error(w, strconv.Itoa(k.wrongPINs), must(strconv.Atoi(r.URL.RawQuery)))
		})
	case "job": // continues after its response
		s.update(r, func(k *scriptedKey) { w.Header().Set("Jobs", strconv.Itoa(k.jobs)) })
		w.Header().Set("Content-Length", "0")
		_ = http.NewResponseController(w).Flush()
		if wait() {
			s.update(r, func(k *scriptedKey) { k.jobs++ })
		}
	case "fail": // like uvicorn, it closes the connection if a task fails after the response
		conn := r.Context().Value(connKey{}).(net.Conn)
		time.AfterFunc(must(time.ParseDuration(r.URL.RawQuery)), func() { _ = conn.Close() })
	case "create":
		w.Header().Set("Id", r.URL.RawQuery)
	case "events":
		w.Header().Set("Content-Type", "text/event-stream")
		fallthrough
	case "download":
		_, _ = io.WriteString(w, "begin")
		_ = http.NewResponseController(w).Flush()
		fallthrough
	case "slow":
		wait()
	}
}
