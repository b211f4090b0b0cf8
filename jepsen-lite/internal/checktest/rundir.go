package checktest

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
)

// WriteRun creates a run directory with a history and one server's log. The history is valid if defect is "".
// The defects are "two-owners" and "broken-off".
func WriteRun(dir, defect string) error {
	w := Make(Config{Seed: 1, Ops: 300, Unknown: 5})
	switch defect {
	case "":
	case "broken-off":
		w.Events = w.Events[:len(w.Events)-1]
	case "two-owners":
		overlapHolds(w.Events, "cart/0")
	default:
		return fmt.Errorf("unknown defect %q", defect)
	}

	var events []byte
	for i := range w.Events {
		var err error
		if events, err = history.Append(events, &w.Events[i]); err != nil {
			return err
		}
	}
	var log bytes.Buffer
	if err := replay.Write(&log, w.Log); err != nil {
		return err
	}
	server := filepath.Join(dir, "servers", "s1")
	if err := os.MkdirAll(server, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "history.jsonl"), events, 0o644); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(server, "log.jsonl"), log.Bytes(), 0o644)
}

// overlapHolds extends every other hold of an identity into the next hold.
func overlapHolds(events []history.Event, identity string) {
	var previous *history.Hold
	for i := range events {
		switch hold := events[i].Hold; {
		case hold == nil || hold.Identity != identity:
		case previous != nil && hold.From < hold.To:
			previous.To = hold.From + 1
			previous = nil
		default:
			previous = hold
		}
	}
}
