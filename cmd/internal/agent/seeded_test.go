//go:build linux

package agent

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/cmd/internal/agent/keys"
	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// ownership checks A1 to A4 from what the services see.
type ownership struct {
	*lab
	failsHooks atomic.Bool

	mu     sync.Mutex
	copies map[string]keyCopy // the one that has served the latest request, until it is deactivated
	epochs map[string]uint64
	served int
}

type keyCopy struct {
	process *fakeProcess
	epoch   uint64
}

func (o *ownership) startAgent(name, hooks string) *labAgent {
	a := o.newAgent(name)
	a.config.Hooks, a.config.StopTimeout = hooks, 2*time.Second
	a.exitTime, a.killTime = time.Second, 100*time.Millisecond
	a.serve = func(_ http.ResponseWriter, req *http.Request) {
		o.mu.Lock()
		defer o.mu.Unlock()
		key := path.Base(req.URL.Path)
		epoch, err := strconv.ParseUint(req.Header.Get(headerEpoch), 10, 64)
		if err != nil || epoch < o.epochs[key] || fmt.Sprint(req.Header[headerIdentity]) != "[doc/"+key+"]" {
			o.Errorf("%s got doc/%s with %v after epoch %d", name, key, req.Header, o.epochs[key])
		}
		current := keyCopy{a.process.Load(), epoch}
		if previous, ok := o.copies[key]; ok && previous != current && previous.process.ctx.Err() == nil {
			o.Errorf("%s serves doc/%s while %s still has it", name, key, previous.process.agent.name)
		}
		o.copies[key], o.epochs[key] = current, epoch
		o.served++
	}
	a.hook = func(w http.ResponseWriter, name string, body hookRequest) {
		o.mu.Lock()
		defer o.mu.Unlock()
		switch {
		case body.Epoch == 0:
			o.Errorf("a client has reached the hook %s", name)
		case o.failsHooks.Load() && body.Key == "0":
			w.WriteHeader(http.StatusInternalServerError)
		case name == "deactivate" && o.copies[body.Key].epoch == body.Epoch:
			delete(o.copies, body.Key)
		}
	}
	return a.start()
}

func TestSeeded_OneCopyOfEachKey(t *testing.T) {
	for i, hooks := range []string{"", "/berth", "/berth"} {
		random := rand.New(rand.NewPCG(testseed.Get(t), uint64(i)))
		runLab(t, func(l *lab) {
			o := &ownership{lab: l, copies: map[string]keyCopy{}, epochs: map[string]uint64{}}
			all := []*labAgent{o.startAgent("a0", hooks), o.startAgent("a1", hooks)}
			live := [2]*labAgent(all)
			var clients sync.WaitGroup
			for range 16 {
				for key := range 4 {
					base, delay := "http://"+live[random.IntN(2)].config.Listen, time.Duration(random.IntN(3000))*time.Millisecond
					clients.Go(func() {
						l.request("POST", base+"/berth/deactivate")
						for range 2 {
							l.request("PUT", fmt.Sprint(base, "/docs/", key), headerIdentity, "doc/forged", headerEpoch, "1")
							time.Sleep(delay)
						}
					})
				}
				time.Sleep(time.Duration(random.IntN(3000)) * time.Millisecond)
				o.failsHooks.Store(random.IntN(3) == 0)
				n := random.IntN(2)
				switch a := live[n]; random.IntN(5) {
				case 0:
					a.shutDown()
					live[n] = o.startAgent(fmt.Sprint("a", len(all)), hooks)
					all = append(all, live[n])
				case 1:
					a.process.Load().crash()
				case 2:
					l.cluster.Cut(a.name, "s1")
					time.Sleep(8 * time.Second)
					l.cluster.Heal()
				default:
					if hooks != "" { // only a hook tells a service of a move
						ctx, cancel := context.WithTimeout(l.Context(), 5*time.Second)
						id := placement.Identity{Kind: "doc", Key: fmt.Sprint(random.IntN(2))}
						_, _ = l.cluster.Client().Move(ctx, lookupclient.MoveRequest{Identity: id, To: a.config.Member.Name})
						cancel()
					}
				}
			}
			clients.Wait()
			for _, a := range all {
				a.shutDown()
				_ = a.wait() // a fault can coincide with the stop
				if got := a.keys.Counts(); got != (keys.Counts{}) {
					l.Errorf("%s: got the records %+v after its exit, want none", a.name, got)
				}
			}
			if o.served < 8 {
				l.Errorf("the services got %d requests, want at least 8", o.served)
			}
		})
	}
}
