package main

import (
	"cmp"
	"context"
	"errors"
	"log"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/berth/berth/lookupclient"
)

var errStale = errors.New("the key has a newer owner")

// entries has the keys that this instance has served.
type entries struct {
	db *store

	mu    sync.Mutex
	byKey map[string]*entry
}

func (all *entries) get(key string) *entry {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byKey[key] == nil {
		all.byKey[key] = &entry{db: all.db, key: key}
	}
	return all.byKey[key]
}

func (all *entries) saveAll() {
	for _, e := range all.byKey {
		if e.copy != nil {
			log.Println("save:", e.overwrite(context.Background(), *e.copy, guard{fenced: true}))
		}
	}
}

// entry is the state of one key.
type entry struct {
	db      *store
	key     string
	loading atomic.Bool

	mu          sync.Mutex
	copy        *row    // nil unless the key is loaded
	cached      *string // the last read's result, if no write has followed
	failedEpoch int64   // a write under this epoch has failed, and may still arrive
	created     bool    // it has tried to create the row
}

func (e *entry) read(a *lookupclient.Activation) (items string, err error) {
	if *bug == "read-during-load" && e.loading.Load() {
		return "", nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if *bug == "stale-reads" && e.cached != nil {
		return *e.cached, nil
	}
	old := e.copy
	if *bug == "read-unlocked" && (old == nil || old.Epoch != int64(a.Epoch)) {
		return e.readUnlocked(a)
	}
	if err := e.ensureLoaded(a); err != nil {
		if *bug == "old-copy-after-error" && old != nil && !errors.Is(err, errStale) {
			return old.Items, nil
		}
		return "", err
	}
	if *bug == "read-saves" {
		if err := e.overwrite(a.Context(), *e.copy, guard{}); err != nil {
			return "", err
		}
	}
	e.cached = new(e.copy.Items)
	return e.copy.Items, nil
}

// readUnlocked releases the lock while it loads.
func (e *entry) readUnlocked(a *lookupclient.Activation) (items string, err error) {
	e.mu.Unlock()
	loaded, err := e.load(a.Context(), int64(a.Epoch))
	e.mu.Lock()
	if err != nil || loaded.Epoch > int64(a.Epoch) {
		return "", cmp.Or(err, errStale)
	}
	e.copy = &loaded
	return loaded.Items, nil
}

// add returns when the write may be acknowledged. With some bugs, it is still in progress then.
func (e *entry) add(a *lookupclient.Activation, item string) error {
	result := make(chan error, 2)
	go func() { result <- e.write(a, item, func() { result <- nil }) }()
	return <-result
}

func (e *entry) write(a *lookupclient.Activation, item string, acknowledge func()) error {
	waited := !e.mu.TryLock()
	if waited {
		e.mu.Lock()
	}
	defer e.mu.Unlock()
	e.cached = nil
	if *bug == "stale-in-writes" && e.copy != nil {
		e.copy.Epoch = int64(a.Epoch)
	}
	if *bug == "waiter-skips-load" && waited {
		e.copy = cmp.Or(e.copy, &row{Epoch: int64(a.Epoch)})
	} else if err := e.ensureLoaded(a); err != nil {
		return err
	}
	repeats := *bug == "repeat-change" || (*bug == "repeat-first-change" && e.copy.Items == "")
	err := e.change(a, item, acknowledge)
	if err != nil && repeats && e.ensureLoaded(a) == nil {
		return e.change(a, item, acknowledge)
	}
	return err
}

// change adds an item to the loaded copy, and stores it.
func (e *entry) change(a *lookupclient.Activation, item string, acknowledge func()) (err error) {
	previous := *e.copy
	next := row{Epoch: previous.Epoch, Items: extend(previous.Items, item), version: previous.version + 1}
	switch *bug {
	case "save-at-shutdown":
	case "no-queue":
		e.mu.Unlock()
		err = e.save(a.Context(), previous, next, acknowledge)
		e.mu.Lock()
	default:
		err = e.save(a.Context(), previous, next, acknowledge)
	}
	retries := *bug == "retry-unchecked" || (*bug == "first-retry-unchecked" && previous.Items == "")
	if retries && err != nil && !errors.Is(err, errStale) {
		err = e.overwrite(a.Context(), next, guard{})
	}
	if err == nil || (*bug == "create-error-ignored" && previous.Items == "") {
		e.copy = &next
		return nil
	}
	if *bug != "conflict-ignored" {
		e.copy = nil
	}
	if !e.db.versioned && *bug != "no-order" {
		a.Stop()
		if *bug != "stop-only" {
			e.failedEpoch = int64(a.Epoch)
		}
	}
	return err
}

// deactivate saves the copy once more, and drops it.
func (e *entry) deactivate(a *lookupclient.Activation) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.copy != nil && e.copy.Epoch == int64(a.Epoch) {
		_ = e.overwrite(context.Background(), *e.copy, guard{fenced: *bug != "hook-unfenced"}) // each write is already stored
	}
	e.copy = nil
}

func (e *entry) ensureLoaded(a *lookupclient.Activation) error {
	epoch := int64(a.Epoch)
	if epoch <= e.failedEpoch {
		return errStale
	}
	current := e.copy != nil && (e.copy.Epoch == epoch || *bug == "stale-cache")
	if current && !e.db.stateless {
		return nil
	}
	e.loading.Store(true)
	defer e.loading.Store(false)
	e.copy = nil
	if *bug == "blank-copy" {
		e.copy = &row{Epoch: epoch}
	}
	loaded, err := e.load(a.Context(), epoch)
	if err != nil {
		return err
	}
	if loaded.Epoch > epoch {
		return errStale
	}
	if *bug == "load-saves" {
		if err := e.overwrite(a.Context(), loaded, guard{}); err != nil {
			return err
		}
	}
	e.copy = &row{Epoch: epoch, Items: loaded.Items}
	return nil
}

// extend adds an item to a set. Without an item it adds one to a counter.
func extend(items, item string) string {
	if item != "" {
		return items + " " + item
	}
	count, _ := strconv.Atoi(items) // a new key has no count
	return strconv.Itoa(count + 1)
}

// show returns a text that is valid for a set and for a counter.
func show(items string) string { return cmp.Or(items, "0") }
