package runner

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/risk"
)

// recentHistory is what the test process has recorded since the start of one witnessed step.
type recentHistory struct {
	file    *os.File
	unread  bytes.Buffer // the start of a line whose end is not written yet
	events  []history.Event
	invoked map[uint64]bool
	now     func() int64
	err     error // the first failure to read
}

// followOwnHistory returns a recentHistory that starts now.
func (r *run) followOwnHistory() (*recentHistory, error) {
	file, err := os.Open(r.ownHistory())
	if err != nil {
		return nil, err
	}
	if _, err := file.Seek(0, io.SeekEnd); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &recentHistory{file: file, events: []history.Event{{Run: r.header()}}, invoked: map[uint64]bool{}, now: r.rec.Now}, nil
}

func (h *recentHistory) close() { _ = h.file.Close() }

// update reads the new events that [risk.Measure] needs.
func (h *recentHistory) update() {
	_, readErr := h.unread.ReadFrom(h.file)
	lines := h.unread.Next(bytes.LastIndexByte(h.unread.Bytes(), '\n') + 1)
	err := scanEvents(bytes.NewReader(lines), []string{"invoke", "ok", "write", "server", "fault"}, func(e *history.Event) error {
		if e.Invoke != nil {
			h.invoked[e.Invoke.Op] = true
		}
		if e.OK == nil || h.invoked[e.OK.Op] {
			h.events = append(h.events, *e)
		}
		return nil
	})
	h.err = cmp.Or(h.err, readErr, err)
}

// exposure returns what the step's fault has put at risk so far.
func (h *recentHistory) exposure() *risk.Exposure {
	h.update()
	loaded, err := history.FromEvents(h.events)
	if err != nil {
		h.err = cmp.Or(h.err, err)
		return &risk.Exposure{}
	}
	list := risk.Measure(loaded)
	if len(list) == 0 { // a fault for the leader has hit another server
		return &risk.Exposure{}
	}
	return &list[len(list)-1]
}

// awaitGoal waits until the fault has reached its goal, for at most extensionMax.
func (h *recentHistory) awaitGoal(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, extensionMax)
	defer cancel()
	for ctx.Err() == nil && !h.exposure().Reached() {
		ctxtime.Sleep(ctx, measureInterval)
	}
}

// writeAgeMax is how old an owner's last write may be. An owner writes every 20 ms.
const writeAgeMax = int64(150 * time.Millisecond)

// holdPinned reports whether each of the processes holds the identity or lock that is pinned to it.
func (h *recentHistory) holdPinned(processes []string) bool {
	since := h.now() - writeAgeMax
	h.update()
	for _, process := range processes {
		holds := slices.ContainsFunc(h.events, func(e history.Event) bool {
			if e.Write == nil || e.At < since {
				return false
			}
			return risk.ProcessOf(e.Write.Writer) == process && strings.HasSuffix(e.Write.Resource, risk.PinnedPrefix+process)
		})
		if !holds {
			return false
		}
	}
	return true
}
