package link

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/internal/keywork/sweep"
)

// This file notices that a release has reordered or removed a step of the option migrate. A row records only how many
// steps it has had, so it would then skip or repeat the wrong ones.
//
// The table has a row with the names of the kind's steps, which are those of their functions. A step may be renamed,
// and a rollback lacks the last steps. So only one thing is an error: a known name at another position.

const (
	// stepNameBytesMin excludes the names that a minifier chooses, which can change places between two builds.
	stepNameBytesMin = 4
	// stepsTimeout limits how long a State waits for the check.
	stepsTimeout = 5 * time.Second
)

// ErrStepMoved indicates that a step of migrate had another position in an earlier release.
var ErrStepMoved = errors.New("a step of migrate has moved")

// stepsRow returns the identity column of the row with the names. It has no slash, so it is no identity.
func stepsRow(kind string) string { return "berth-steps-" + kind }

// storedSteps is the value of that row.
type storedSteps struct {
	Names []string `json:"steps"`
}

// CheckSteps returns [ErrStepMoved] if the steps of a kind's newest State contradict its table. A State that opens
// later is checked when it asks for the right to serve.
func (s *Server) CheckSteps(ctx context.Context, kind string) error {
	newest := s.take(Wanted{Kind: kind}, true)
	if newest == nil {
		return nil
	}
	defer s.putBack(newest)
	return s.checkSteps(ctx, newest)
}

// checkSteps only warns if the row cannot be read or written, because an application's constraint or trigger may reject
// that row.
func (s *Server) checkSteps(ctx context.Context, l *Link) error {
	if len(l.StepNames) == 0 || l.hasCheckedSteps.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stepsTimeout)
	defer cancel()
	err := recordSteps(ctx, l)
	if errors.Is(err, ErrStepMoved) {
		return err
	}
	if err != nil {
		s.config.Warn("cannot check the order of the steps of migrate", "kind", l.Kind, "error", err)
	}
	l.hasCheckedSteps.Store(true)
	return nil
}

// recordSteps compares the names of a State's steps with the stored ones, and stores those that are new.
func recordSteps(ctx context.Context, l *Link) error {
	read, err := l.Call(ctx, Frame{Op: OpReadMark, Identity: stepsRow(l.Kind)})
	if err != nil {
		return err
	}
	var stored storedSteps
	_ = json.Unmarshal([]byte(read.Mark.Value), &stored) // a new row has no names
	if err := compareSteps(stored.Names, l.StepNames); err != nil {
		return fmt.Errorf("kind %s: %w", l.Kind, err)
	}
	ofLaterReleases := stored.Names[min(len(l.StepNames), len(stored.Names)):]
	next := storedSteps{slices.Concat(l.StepNames, ofLaterReleases)}
	if slices.Equal(next.Names, stored.Names) {
		return nil
	}
	// If another instance has written the row meanwhile, that is almost always one of the same release.
	value, _ := json.Marshal(next) // strings cannot fail
	row := sweep.Row{Version: read.Mark.Version, Value: string(value)}
	_, err = l.Call(ctx, Frame{Op: OpWriteMark, Identity: stepsRow(l.Kind), Mark: row})
	return err
}

// compareSteps returns [ErrStepMoved] if both lists have a name at different positions.
func compareSteps(stored, own []string) error {
	for _, name := range own {
		before, now := positionOf(name, stored), positionOf(name, own)
		if before != 0 && now != 0 && before != now {
			return fmt.Errorf("%w: %.80s was step %d, and is now step %d, so stored values would skip or repeat a step; "+
				"put it back, and add new steps only at the end; if no value has had that step, rename its function",
				ErrStepMoved, name, before, now)
		}
	}
	return nil
}

// positionOf returns the position of a step, counted from 1, or zero if the name does not identify one. Several steps
// have the same name if they are lambdas, or come from one factory or decorator.
func positionOf(name string, names []string) int {
	i := slices.Index(names, name)
	if len(name) < stepNameBytesMin || slices.Contains(names[i+1:], name) {
		return 0
	}
	return i + 1
}
