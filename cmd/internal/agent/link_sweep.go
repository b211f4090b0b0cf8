package agent

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// This file carries a State's sweep to the owner of each key, because only the owner may write a row
// or set its alarm. A visit loads the key, which stores the new steps of migrate, and sets the alarm
// for its deadline or jobs.

const (
	// A visit is a request between agents. Its method keeps it apart from every route of a service, and
	// the response's header from whatever an older agent or its service responds.
	visitMethod, visitPath, headerVisit = "BERTH-VISIT", "/berth/visit", "Berth-Visit"

	visitsMax     = 16 // concurrent ones, for each call of a sweep
	visitTimeout  = 30 * time.Second
	visitBytesMax = 4 << 10
)

// sweep visits some keys, and returns how many visits have failed. v describes the State that sweeps.
// The owner's must have all that it has.
func (f *frontend) sweep(ctx context.Context, v link.Hello, keys []string) (reply link.Frame) {
	var mu sync.Mutex
	var visits errgroup.Group
	visits.SetLimit(visitsMax)
	for _, key := range keys {
		visits.Go(func() error {
			id := placement.Identity{Kind: v.Kind, Key: key}
			if err := f.sendVisit(ctx, id, v); err != nil {
				mu.Lock()
				defer mu.Unlock()
				reply.Failures++
				reply.Failure = fmt.Sprintf("%v: %v", id, err)
			}
			return nil
		})
	}
	_ = visits.Wait() // one bad row must not keep the others from their visits
	return reply
}

func (f *frontend) sendVisit(ctx context.Context, id placement.Identity, v link.Hello) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, visitTimeout)
	defer cancel()
	query := url.Values{"kind": {id.Kind}, "key": {id.Key}}
	req, err := http.NewRequestWithContext(ctx, visitMethod, visitPath+"?"+query.Encode(), bytes.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := f.router.Do(id, req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, visitBytesMax)) // it only explains the status
	switch {
	case resp.Header.Get(headerVisit) == "":
		return fmt.Errorf("its owner takes no visit (status %d): finish the upgrade of the agents first", resp.StatusCode)
	case resp.StatusCode != http.StatusNoContent:
		return errors.New(strings.TrimSpace(string(text)))
	}
	return nil
}

func isVisit(req *http.Request) bool { return req.Method == visitMethod }

func visitedIdentity(req *http.Request) placement.Identity {
	query := req.URL.Query()
	return placement.Identity{Kind: query.Get("kind"), Key: query.Get("key")}
}

// serveVisit handles a visit on any port. Only an agent that has placed the key here can send one.
func (f *frontend) serveVisit(w http.ResponseWriter, req *http.Request, forPeers bool) {
	if !forPeers || req.Header[headerRoute] == nil {
		f.report.respond(w, http.StatusNotImplemented, "only agents send "+visitMethod)
		return
	}
	w.Header().Set(headerVisit, "1")
	if !f.trust.Admit(w, req, visitedIdentity(req).Kind) {
		return
	}
	f.serveOnOwner(w, req, visitedIdentity, func(w http.ResponseWriter, req *http.Request, a *lookupclient.Activation) {
		if err := f.visitOwned(req, a); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	})
}

var errOtherState = errors.New("its owner has no State with this table and these options: finish the rollout first")

func (f *frontend) visitOwned(req *http.Request, a *lookupclient.Activation) error {
	f.keys.Admit(a)
	defer f.keys.EndIfUnused(a) // or a sweep would fill the cluster
	var v link.Hello
	if err := json.NewDecoder(io.LimitReader(req.Body, visitBytesMax)).Decode(&v); err != nil {
		return fmt.Errorf("invalid visit: %w", err)
	}

	ctx := req.Context()
	links := f.links.Load()
	l, finish, err := links.Use(ctx, link.Wanted{
		Kind: a.Identity.Kind, HasDeadline: v.HasDeadline, HasJobs: v.HasJobs, Table: v.Table, TableID: v.TableID,
	}, link.OpVisit)
	if errors.Is(err, link.ErrNoState) {
		return errOtherState
	}
	if err != nil {
		return err
	}
	defer finish()
	if id, err := links.TableOf(ctx, l); err != nil || id != v.TableID {
		return cmp.Or(err, errOtherState)
	}
	if l.Steps < v.Steps {
		return fmt.Errorf("its owner has %d of %d steps: finish the rollout first", l.Steps, v.Steps)
	}

	reply, err := l.Call(ctx, link.Frame{Op: link.OpVisit, Key: a.Identity.Key, Epoch: a.Epoch})
	at := alarmTimeOf(reply)
	if err != nil || at.IsZero() {
		return err
	}
	if hasDueJob := reply.JobsAt != 0 && reply.JobsAt <= time.Now().UnixMilli(); hasDueJob {
		f.keys.ObserveAlarm(a) // a release would abort it
	}
	// A read only warns if it cannot set the alarm. If it has set it, this makes no call to the cluster.
	return a.WakeBy(ctx, at)
}
