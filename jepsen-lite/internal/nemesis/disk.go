package nemesis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"
)

// beginDiskFault starts a fault of the targets' disks.
func beginDiskFault(w World, s Step, targets []string) (*Begun, error) {
	rng := rand.New(rand.NewPCG(s.Draw, 5))
	b := &Begun{Targets: targets}
	var fault DiskFault
	restart := false // whether to kill the targets and restart them on the faulty disk
	switch s.Kind {
	case PowerLoss, TornLoss:
		keep := 0
		if s.Kind == TornLoss {
			keep = 10 + rng.IntN(80)
		}
		b.Detail = fmt.Sprintf("%d%% of unsynced data survives", keep)
		b.End = forEach(targets, w.Start)
		return b, w.PowerLoss(targets, keep, s.Draw)
	case FullDisk:
		fault.Full, b.Detail = true, "no space left"
		if rng.IntN(2) == 0 { // the log mostly overwrites preallocated space
			fault.Copies, b.Detail = true, b.Detail+", even for overwrites"
		}
	case BadDisk:
		fault.BadSyncs, b.Detail = true, "every sync fails"
		if rng.IntN(2) == 0 {
			fault.BadSyncs, fault.BadWrites, b.Detail = false, true, "every write fails"
		}
	case SlowDisk:
		fault.Sync = 5*time.Millisecond + time.Duration(rng.Int64N(int64(200*time.Millisecond)))
		b.Detail = fmt.Sprintf("each sync takes %v", fault.Sync.Round(time.Millisecond))
	case BadReads:
		fault.BadReads, fault.Files = true, readFiles[rng.IntN(len(readFiles))]
		b.Detail = fmt.Sprintf("every read of %s fails", cmp.Or(fault.Files, "all files"))
		restart = rng.IntN(4) > 0
		if restart { // a server does most of its reads at startup
			b.Detail += ", and the server restarts"
		}
	}
	var undos []func() error
	b.End = func(ctx context.Context) error {
		var errs []error
		for _, undo := range undos {
			errs = append(errs, undo())
		}
		return errors.Join(append(errs, forEach(targets, w.Revive)(ctx))...)
	}
	return b, forEach(targets, func(name string) error {
		if restart {
			if err := w.Kill(name); err != nil {
				return err
			}
		}
		undo, err := w.Disk(name, fault)
		undos = append(undos, undo)
		if err != nil || !restart {
			return err
		}
		return w.Start(name)
	})(context.Background())
}

// readFiles are the file patterns for BadReads; the empty pattern matches all files. Failing one
// file at a time matters: if all reads fail, a starting server never gets past its first file.
var readFiles = []string{"", "server.json", "log.db", "log.journal", "vote.db", "meta.json", "meta.crc", "state.bin", "founding-level"}

// forEach returns a function that calls do for every name in list and joins the errors.
func forEach(list []string, do func(string) error) func(context.Context) error {
	return func(context.Context) error {
		var errs []error
		for _, name := range list {
			errs = append(errs, do(name))
		}
		return errors.Join(errs...)
	}
}
