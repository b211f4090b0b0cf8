//go:build linux

package agent

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/cmd/internal/agent/link"
)

func withSteps(names string) link.Hello {
	hello := docState
	hello.StepNames = strings.Fields(names)
	hello.Steps = len(hello.StepNames)
	return hello
}

func TestLink_StepsOfReleases(t *testing.T) {
	for name, c := range map[string]struct {
		releases []string
		isMoved  bool // in the last release
	}{
		"appended":                 {[]string{"first", "first second"}, false},
		"rolled back":              {[]string{"first second", "first"}, false},
		"renamed":                  {[]string{"first second", "other second"}, false},
		"minified":                 {[]string{"a b", "b a"}, false},
		"from one factory":         {[]string{"step step", "named step step"}, false},
		"swapped":                  {[]string{"first second", "second first"}, true},
		"removed":                  {[]string{"first second", "second"}, true},
		"inserted":                 {[]string{"first second", "first between second"}, true},
		"inserted after rollback":  {[]string{"first second", "first", "first between second"}, true},
		"removed after a renaming": {[]string{"first second", "first other", "other"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				for i, release := range c.releases {
					a := l.newLinkAgent(fmt.Sprint("a", i), new(sync.Map))
					a.startWithState(withSteps(release), noDeadline)
					time.Sleep(15 * time.Second)
					isReady := a.isReady()
					a.shutDown()
					wantMoved := c.isMoved && i == len(c.releases)-1
					if err := a.wait(); isReady == wantMoved || errors.Is(err, link.ErrStepMoved) != wantMoved {
						t.Errorf("%s: got ready %t and the error %v", release, isReady, err)
					}
				}
			})
		})
	}
}

func TestLink_LateStateWithMovedStep(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newLinkAgent("a1", new(sync.Map)).start()
		first := a.openState("first", withSteps("first second"), noDeadline)
		first.want("", link.OpServe, forRequest)
		_ = first.conn.Close()
		a.openState("second", withSteps("second"), noDeadline).want("second was step 2, and is now step 1", link.OpServe, forRequest)
	})
}
