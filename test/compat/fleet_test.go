package compat

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// This file keeps two instances of a ledger service under load, as behind a load balancer.

const (
	// fleetUsers is the number of concurrent users of a fleet, and keysPerUser how many keys each of them has.
	// With this many keys, each instance owns some of them.
	fleetUsers, keysPerUser = 2, 8
	// userPause is the time between a user's requests. The load of all checks shares the machine.
	userPause = 40 * time.Millisecond
	// jobInterval is the number of requests from one that schedules a job to the next. It shares no factor
	// with keysPerUser, so all keys get jobs.
	jobInterval = 5
)

// fleet is the instances of one kind. No request is retried, so any failure fails the test.
type fleet struct {
	site      *ledgerSite
	instances []*instance
	// entrances has a lock for each instance. A request holds it for reading, and a restart for writing.
	entrances []sync.RWMutex

	users      sync.WaitGroup
	isStopping atomic.Bool
	requests   atomic.Int64

	mu           sync.Mutex
	acknowledged map[string][]string // the lines that each identity must get
}

// startFleet starts two instances and their users.
func (s *ledgerSite) startFleet(v *version, kind string) *fleet {
	f := &fleet{site: s, entrances: make([]sync.RWMutex, 2), acknowledged: map[string][]string{}}
	f.instances = []*instance{s.newInstance(kind+"-1", kind), s.newInstance(kind+"-2", kind)}
	s.run(v, f.instances...)
	for user := range fleetUsers {
		f.users.Go(func() { f.runUser(user) })
	}
	s.t.Cleanup(f.stopUsers)
	return f
}

func (f *fleet) kind() string { return f.instances[0].kind }

func (f *fleet) stopUsers() {
	f.isStopping.Store(true)
	f.users.Wait()
}

// runUser appends lines to the user's keys in turn. Some lines pass through a job and a message.
func (f *fleet) runUser(user int) {
	for n := 0; !f.isStopping.Load(); n++ {
		key := fmt.Sprintf("user%d-%d", user, n%keysPerUser)
		o, receivers := order{Line: fmt.Sprint(n)}, []string{key}
		if n%jobInterval == 0 {
			o.At, o.To = time.Now().UnixMilli(), key+"-inbox"
			receivers = append(receivers, o.To)
		}
		// Each round of the keys goes to the other instance, so half of a key's requests are forwarded.
		if err := f.send(n/keysPerUser, key, o); err != nil {
			f.site.t.Errorf("a request failed: %v", err)
			return
		}
		f.requests.Add(1)
		f.mu.Lock()
		for _, receiver := range receivers {
			identity := f.kind() + "/" + receiver
			f.acknowledged[identity] = append(f.acknowledged[identity], o.Line)
		}
		f.mu.Unlock()
		time.Sleep(userPause)
	}
}

// send passes an order to the instance whose turn it is, or to the other if that one is restarting.
func (f *fleet) send(turn int, key string, o order) error {
	for !f.entrances[turn%len(f.instances)].TryRLock() {
		turn++
	}
	i := turn % len(f.instances)
	defer f.entrances[i].RUnlock()
	return f.site.order(f.instances[i], key, o)
}

// restart takes an instance out of the rotation, and replaces it with a version. Until it has released its
// keys, it still gets their requests from the other instance.
func (f *fleet) restart(v *version, index int) {
	f.entrances[index].Lock()
	defer f.entrances[index].Unlock()
	i := f.instances[index]
	i.shutDown()
	f.site.run(v, i)
	// The other instance has all keys now. Both versions must own some, or only one would be tested.
	f.site.call(v, "rebalance", "--kind", f.kind())
}

// awaitRounds returns once the users have had time to reach each key through each instance. It checks that
// each instance owns some of the keys. v is the version of the command line.
func (f *fleet) awaitRounds(v *version) {
	target := f.requests.Load() + int64(fleetUsers*keysPerUser*len(f.instances))
	eventually(f.site.t, "requests for "+f.kind(), func() error {
		if f.site.t.Failed() {
			f.site.t.Fatalf("%s:\n%s\n%s", f.kind(), f.instances[0].logTail(), f.instances[1].logTail())
		}
		if got := f.requests.Load(); got < target {
			return fmt.Errorf("got %d, want %d", got, target)
		}
		return nil
	})
	placements := f.site.call(v, "list", "--all", "--kind", f.kind())
	for _, i := range f.instances {
		if !bytes.Contains(placements, []byte(i.peerListen)) {
			f.site.t.Fatalf("%s owns no key: %s", i.name, placements)
		}
	}
}

// verify stops the users, and checks that each identity has each acknowledged line exactly once.
func (f *fleet) verify() {
	f.stopUsers()
	t := f.site.t
	eventually(t, "the jobs and messages of "+f.kind(), func() error {
		rows := f.site.rows()
		for identity := range f.acknowledged {
			for _, job := range rows[identity].header.Jobs {
				if !job.Sent {
					return fmt.Errorf("%s still has %+v", identity, job)
				}
			}
		}
		return nil
	})
	rows, lines := f.site.rows(), 0
	for identity, want := range f.acknowledged {
		got := rows[identity].value.Lines
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("%s: got the lines %q, want %q", identity, got, want)
		}
		lines += len(want)
	}
	requests := int(f.requests.Load())
	t.Logf("%s: %d requests, of which %d had a job and a message", f.kind(), requests, lines-requests)
}
