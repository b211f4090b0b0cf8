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
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// This file implements the agent's part of a sweep. After a rollout or a restore, a State's sweep finds the
// rows that need a migration or an alarm. Only a key's owner may write its row or set its alarm, so the
// agent sends a visit to the owner of each such key. The owner's State loads the key, which runs and stores
// the missing steps of migrate. The owner then sets the alarm for the key's deadline or jobs.

const (
	// A visit is an HTTP request between agents. It has its own method, so that it cannot collide with a
	// route of the service. The owner marks its response with headerVisit. A response without that header
	// comes from something that does not know visits, and is no success, whatever its status.
	visitMethod, visitPath, headerVisit = "BERTH-VISIT", "/berth/visit", "Berth-Visit"

	visitBytesMax = 4 << 10
)

// sweep visits the given keys, and returns a reply with the number of visits that have failed. v describes
// the State that sweeps. A visit fails unless the owner's State has the same table, and at least v's steps
// and options.
func (f *frontend) sweep(ctx context.Context, v link.Hello, keys []string) (reply link.Frame) {
	outcome := sweep.WakeRequested(ctx, slices.Values(keys), func(ctx context.Context, key string) error {
		id := placement.Identity{Kind: v.Kind, Key: key}
		if err := f.sendVisit(ctx, id, v); err != nil {
			return fmt.Errorf("%v: %w", id, err)
		}
		return nil
	})
	if outcome.Failure != nil {
		reply.Failures, reply.Failure = outcome.Failures, outcome.Failure.Error()
	}
	return reply
}

func (f *frontend) sendVisit(ctx context.Context, id placement.Identity, v link.Hello) error {
	v.StepNames = nil // the owner compares only their number, and they could exceed visitBytesMax
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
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
		return fmt.Errorf("its owner has not taken the visit (status %d)", resp.StatusCode)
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

// serveVisit handles a request with visitMethod, on whichever port it has arrived. It accepts the request
// only on the port for peers, and with the header by which another agent has routed it to this one.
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

// visitOwned makes the State load a key that this member owns, and sets the key's alarm.
func (f *frontend) visitOwned(req *http.Request, a *lookupclient.Activation) error {
	f.keys.Admit(a)
	defer f.keys.EndIfUnused(a) // otherwise a sweep would leave every stored key active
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
		f.keys.ObserveAlarm(a) // keeps the key, because its release would abort the job
	}
	// The State has already tried to set the alarm during its load, but only logs a failure, and the sweep
	// must report one. If the State has succeeded, WakeBy makes no call to the cluster.
	return a.WakeBy(ctx, at)
}
