package runner

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/procs"
	"github.com/berth/berth/jepsen-lite/internal/workload"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

const (
	// restoreTimeout limits the restore and the checks of the new cluster, whose server first waits
	// for the old servers' leases to expire.
	restoreTimeout = 30*time.Second + history.RecoveryLimit
	// restoredTTL is the member TTL of the new cluster. It must be long enough that the old
	// members, which never reconnect, are still in the state when it is compared. It should be no
	// longer, because the server first waits for that long.
	restoredTTL = "5s"
	// restoredMember is the member that joins the new cluster. restoredBatch is the number of
	// placements requested at a time; it is large because some go to old members, which do not
	// respond. maxDifferences limits the differences reported.
	restoredMember = "m-restored"
	restoredBatch  = 30
	maxDifferences = 50
)

// restore stops the cluster, restores an exported snapshot into a new cluster with berth
// snapshot restore, and records how the new state compares.
func (r *run) restore(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	file := r.clients.Saved()
	if file == nil {
		return errors.New("restore: no snapshot was exported")
	}
	old, err := snapshot.Decode(bytes.NewReader(file))
	if err != nil {
		return err
	}
	if err := os.WriteFile(r.dir.Export(), file, 0o644); err != nil {
		return err
	}
	if err := r.stopCluster(); err != nil {
		return err
	}
	s, err := r.startRestored(ctx)
	if err != nil {
		return fmt.Errorf("start the restored cluster: %w", err)
	}
	x := &history.Restored{Index: old.Index, Digest: old.Digest().String(), From: old.Cluster.Generation}
	defer func() { r.rec.Record(history.Event{Restored: x}) }()
	if err := r.compareRestored(ctx, s, old, x); err != nil {
		return err
	}
	if err := r.placeRestored(ctx, s, old, x); err != nil {
		return err
	}
	return r.awaitRestoredAlarms(ctx, s, old, x)
}

// stopCluster stops the members and servers gracefully, as an operator must before a restore.
func (r *run) stopCluster() error {
	var servers []*worker
	for _, s := range r.currentServers() {
		servers = append(servers, s.worker)
	}
	return errors.Join(stopAll(r.members), stopAll(servers))
}

// startRestored creates a data directory from the snapshot, starts a server on it, and waits until
// that server is the leader.
func (r *run) startRestored(ctx context.Context) (*server, error) {
	r.mu.Lock()
	s, err := r.newServerLocked(nil, 0, false)
	if err == nil {
		s.kind = "restored" // the checkers must not treat it as a server of the old cluster
		r.mu.restored = append(r.mu.restored, s.worker)
	}
	r.mu.Unlock()
	if err != nil {
		return nil, err
	}
	if i := slices.Index(s.Args, "--member-ttl"); i >= 0 {
		s.Args[i+1] = restoredTTL
	}
	config := s.Config
	config.Log = filepath.Join(filepath.Dir(s.Log), "restore.log")
	config.Args = []string{
		r.config.Binary, "snapshot", "restore", r.dir.Export(),
		"--name", s.Name, "--data-dir", s.data, "--holders-ended",
	}
	command := &procs.Process{Config: config}
	if err := command.Start(); err != nil {
		return nil, err
	}
	select {
	case <-command.Done():
	case <-ctx.Done():
		return nil, errors.Join(ctx.Err(), command.Stop(stopTimeout))
	}
	if command.ExitStatus() != "exit status 0" {
		return nil, fmt.Errorf("berth snapshot restore: %s: %s", command.ExitStatus(), command.Tail(600))
	}
	if err := r.launch(s.worker); err != nil {
		return nil, err
	}
	if !r.await(ctx, func() bool { return !s.Runs() || r.isLeader(ctx, s) }) || !s.Runs() {
		return nil, fmt.Errorf("%s did not become the leader: %s: %s", s.Name, s.ExitStatus(), s.Tail(600))
	}
	return s, nil
}

// compareRestored compares the new cluster's settled placements, members, kind settings, alarms and
// block list with the snapshot.
func (r *run) compareRestored(ctx context.Context, s *server, old *snapshot.View, x *history.Restored) error {
	v, err := r.readRestored(ctx, s)
	if err != nil {
		return err
	}
	x.To = v.Cluster.Generation
	x.Settled, x.Differs = differences(old, v)
	return nil
}

// differences lists how the restored state v differs from the snapshot old, and counts the
// snapshot's settled placements. It ignores unsettled placements and those being removed, which a
// restore need not preserve.
func differences(old, v *snapshot.View) (settled int, differs []string) {
	record := func(format string, args ...any) {
		if len(differs) < maxDifferences {
			differs = append(differs, fmt.Sprintf(format, args...))
		}
	}
	if v.Cluster.ID == old.Cluster.ID {
		record("the cluster kept its old ID %s", v.Cluster.ID)
	}
	for p := range old.Placements() {
		if p.Entry.Phase != placement.Settled {
			continue
		}
		settled++
		e, owner := v.Lookup(p.Identity)
		if owner == nil || e.Phase != placement.Settled || e.Epoch != p.Entry.Epoch || owner.ID != p.Owner.ID || e.Owner != p.Entry.Owner {
			record("%v was settled on %s at epoch %d, and is %v at epoch %d", p.Identity, p.Owner.ID, p.Entry.Epoch, e.Phase, e.Epoch)
		}
	}
	for p := range v.Placements() {
		if before, _ := old.Lookup(p.Identity); p.Entry.Phase == placement.Settled && before.Epoch != p.Entry.Epoch {
			record("%v is settled at epoch %d, and was %v at epoch %d", p.Identity, p.Entry.Epoch, before.Phase, before.Epoch)
		}
	}
	for m := range old.Members() {
		if !m.State.Alive() {
			continue // it disappears when the barrier passes its end
		}
		if now := v.Incarnation(m.Incarnation); now == nil || now.ID != m.ID {
			record("member %s (incarnation %d) is missing", m.ID, m.Incarnation)
		}
	}
	for kind := range old.Kinds() {
		if before, now := old.KindSettings(kind), v.KindSettings(kind); now != before {
			record("kind %s has settings %+v, and had %+v", kind, now, before)
		}
	}
	for b := range old.Blocks() {
		if _, there := v.Block(b.Subject); !there && b.Until == 0 {
			record("%+v is missing from the block list", b.Subject)
		}
	}
	for a := range old.Alarms() {
		if now, _ := v.Alarm(a.Identity); now.Due != a.Due {
			record("the alarm of %v is due at %d, and was due at %d", a.Identity, now.Due, a.Due)
		}
	}
	if n := v.SessionCount(); n > 0 {
		record("%d sessions survived the restore", n)
	}
	return settled, differs
}

// placeRestored joins a member to the new cluster, places new identities, and records their epochs.
// It also places identities that were active in old, as an operator does to recover their alarms. An
// old epoch then shows that the call has activated nothing.
func (r *run) placeRestored(ctx context.Context, s *server, old *snapshot.View, x *history.Restored) error {
	args := []string{"--kinds", identityKind, "--servers", s.grpc}
	if r.config.timers {
		args = append(args, timersFlag)
	}
	m, err := r.newWorker(restoredMember, "member", args...)
	if err != nil {
		return err
	}
	m.Site, x.Member = r.site(s.Name), restoredMember
	r.mu.Lock()
	r.mu.restored = append(r.mu.restored, m)
	r.mu.Unlock()
	if err := r.launch(m); err != nil {
		return err
	}
	c, err := r.client(s)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	for round := 1; len(x.Epochs) == 0; round++ {
		var ids []placement.Identity
		for p := range old.Placements() {
			if p.Identity.Kind == identityKind && len(ids) < restoredBatch {
				ids = append(ids, p.Identity)
			}
		}
		for i := range restoredBatch {
			ids = append(ids, placement.Identity{Kind: identityKind, Key: fmt.Sprintf("restored-%d-%d", round, i+1)})
		}
		callCtx, cancel := context.WithTimeout(ctx, operateTimeout)
		results, err := c.PlaceAll(callCtx, ids)
		cancel()
		for _, p := range results {
			if p.Err == nil {
				x.Epochs = append(x.Epochs, uint64(p.Placement.Epoch))
			}
		}
		if ctx.Err() != nil {
			return fmt.Errorf("no placement succeeded in the restored cluster: %w", errors.Join(err, ctx.Err()))
		}
	}
	return nil
}

// awaitRestoredAlarms records the saved alarms that the new cluster does not call in time. It has
// just served a placement, and the timers' deadlines have passed, so each call ends its alarm.
func (r *run) awaitRestoredAlarms(ctx context.Context, s *server, old *snapshot.View, x *history.Restored) (err error) {
	v, limit := old, time.Now().Add(history.RecoveryLimit)
	for v.AlarmCount() > 0 && time.Now().Before(limit) {
		ctxtime.Sleep(ctx, 250*time.Millisecond)
		if v, err = r.readRestored(ctx, s); err != nil {
			return err
		}
	}
	if n := v.AlarmCount(); n > 0 {
		x.Differs = append(x.Differs, fmt.Sprintf("%d of %d due alarms were not called within %v of the first placement",
			n, old.AlarmCount(), history.RecoveryLimit))
	}
	return nil
}

// readRestored returns the state of the new cluster.
func (r *run) readRestored(ctx context.Context, s *server) (*snapshot.View, error) {
	c, err := r.client(s)
	if err != nil {
		return nil, err
	}
	file, err := workload.Save(ctx, c.Conn())
	if err := errors.Join(err, c.Close()); err != nil {
		return nil, fmt.Errorf("read the restored state: %w", err)
	}
	return snapshot.Decode(bytes.NewReader(file))
}
