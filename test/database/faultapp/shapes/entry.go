package main

import (
	"cmp"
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
			log.Println("save:", e.save(*e.copy, func() {}))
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
	if err := e.ensureLoaded(int64(a.Epoch)); err != nil {
		return "", err
	}
	e.cached = new(e.copy.Items)
	return e.copy.Items, nil
}

// add returns when the write may be acknowledged. With some bugs, it is still in progress then.
func (e *entry) add(a *lookupclient.Activation, item string) error {
	result := make(chan error, 2)
	go func() { result <- e.write(a, item, func() { result <- nil }) }()
	return <-result
}

func (e *entry) write(a *lookupclient.Activation, item string, acknowledge func()) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	epoch := int64(a.Epoch)
	e.cached = nil
	if *bug == "stale-in-writes" && e.copy != nil {
		e.copy.Epoch = epoch
	}
	if err := e.ensureLoaded(epoch); err != nil {
		return err
	}
	next := *e.copy
	next.Items = extend(next.Items, item)

	var err error
	switch *bug {
	case "save-at-shutdown":
	case "no-queue":
		e.mu.Unlock()
		err = e.save(next, acknowledge)
		e.mu.Lock()
	default:
		err = e.save(next, acknowledge)
	}
	if err != nil {
		e.copy = nil
		if *bug != "no-order" {
			e.failedEpoch = epoch
			a.Stop()
		}
		return err
	}
	e.copy = &next
	return nil
}

func (e *entry) ensureLoaded(epoch int64) error {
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
	loaded, err := e.load(epoch)
	if err != nil {
		return err
	}
	if loaded.Epoch > epoch {
		return errStale
	}
	e.copy = &row{Epoch: epoch, Items: loaded.Items}
	return nil
}

func (e *entry) load(epoch int64) (loaded row, err error) {
	s, err := e.db.open()
	if err != nil {
		return row{}, err
	}
	defer s.close()
	claim := func() error { return s.claim(e.key, epoch) }
	find := func() (err error) {
		loaded, err = s.find(e.key)
		return err
	}
	steps := []func() error{claim, find, s.commit}
	switch *bug {
	case "load-before-claim":
		steps = []func() error{find, claim, s.commit}
	case "no-claim":
		epoch = 0 // only creates the row
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return row{}, err
		}
	}
	return loaded, nil
}

// save stores a row. It calls acknowledge only if a bug responds too early.
func (e *entry) save(next row, acknowledge func()) error {
	if *bug == "ack-before-write" {
		acknowledge()
	}
	s, err := e.db.open()
	if err != nil {
		return err
	}
	defer s.close()
	if *bug == "check-then-write" {
		if stored, err := s.find(e.key); err != nil || stored.Epoch > next.Epoch {
			return cmp.Or(err, errStale)
		}
	}
	fenced := *bug != "no-fence" && *bug != "check-then-write"
	changed, err := s.update(e.key, next, fenced)
	if err != nil {
		return err
	}
	if !changed && *bug != "rows-ignored" {
		return errStale
	}
	if *bug == "ack-before-commit" {
		acknowledge()
	}
	if err := s.commit(); err != nil && *bug != "commit-ignored" {
		return err
	}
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
