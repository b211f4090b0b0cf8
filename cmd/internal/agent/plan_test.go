//go:build linux

package agent

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// allowance is how long each step of a stop may take, if the others are quick.
type allowance struct{ request, saves, exit, forwarded time.Duration }

// releasedAllowances returns those of 0.3.0 and 0.4.0. A timeout is zero if it is not set.
func releasedAllowances(stop, leave time.Duration, savesOnExit bool) []allowance {
	s, l := cmp.Or(stop, 10*time.Second), cmp.Or(leave, 30*time.Second)
	v3 := allowance{request: min(s, l), saves: l, exit: s, forwarded: s}
	if leave == 0 {
		l = max(l, 2*s+10*time.Second)
	}
	saveStart := min(max(s, l-s), l-min(5*time.Second, l/2))
	v4 := allowance{request: min(min(s, l/3)+s, saveStart), saves: l, exit: min(s, l), forwarded: min(s, l)}
	if stop == 0 {
		v4.request, v4.forwarded = saveStart, l
		if savesOnExit {
			v4.exit = max(v4.exit, l-3*time.Second)
		}
	}
	return []allowance{v3, v4}
}

func TestStopPlan_NoStepGetsLessThanInARelease(t *testing.T) {
	timeouts := []time.Duration{0, 1, 2, 5, 9, 10, 11, 15, 20, 29, 30, 31, 60, 600}
	for _, stop := range timeouts {
		for _, leave := range timeouts {
			for _, hooks := range []string{"", "/berth"} {
				c := Config{Hooks: hooks, StopTimeout: cmp.Or(stop, 10) * time.Second, LeaveTimeout: cmp.Or(leave, 30) * time.Second}
				p := c.StopPlan()
				got := allowance{min(p.Serve+p.Requests, p.Save), p.Release, max(p.Step, p.Exit), p.forwardTime(0)}
				for _, want := range releasedAllowances(stop*time.Second, leave*time.Second, hooks == "") {
					if got.request < want.request || got.saves < want.saves || got.exit < want.exit || got.forwarded < want.forwarded {
						t.Errorf("stop %ds, leave %ds, hooks %q: got %+v, want at least %+v", stop, leave, hooks, got, want)
					}
				}
			}
		}
	}
}

// A request and the exit each use nearly all the time that the plan gives them.
func TestStopPlan_RunFollowsIt(t *testing.T) {
	for name, edit := range map[string]func(*Config){
		"defaults":    func(*Config) {},
		"short leave": func(c *Config) { c.LeaveTimeout = 5 * time.Second },
		"short stop":  func(c *Config) { c.StopTimeout = 2 * time.Second },
		"long stop":   func(c *Config) { c.StopTimeout = 15 * time.Second },
		"linger":      func(c *Config) { c.Member.Linger = 3 * time.Second },
		"leave rate":  func(c *Config) { c.Member.LeaveRate = 100 },
	} {
		for _, hooks := range []string{"", "/berth"} {
			t.Run(name+hooks, func(t *testing.T) {
				runLab(t, func(l *lab) {
					a := l.newScriptedAgent("a1")
					a.config.Hooks = hooks
					edit(&a.config)
					p := a.config.StopPlan()
					a.exitTime = p.Step - time.Millisecond
					a.start().placeKeys(1)
					time.AfterFunc(100*time.Millisecond, a.shutDown)
					a.want(200, "GET", fmt.Sprint("/docs/0?wait=", a.config.Member.Linger+min(p.Serve+p.Requests, p.Save)))
					a.stop()
					l.wantCount("a1 SIGKILL", 0)
				})
			})
		}
	}
}

func TestStopPlan_InManual(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/agent.md")
	if err != nil {
		t.Fatal(err)
	}
	for hooks, format := range map[string]string{"": "%s | %s |", "/berth": "%[2]s |\n"} {
		c := Config{Command: []string{"service"}, Hooks: hooks, StopTimeout: StopTimeoutDefault, LeaveTimeout: LeaveTimeoutDefault, ShutdownDelay: 5 * time.Second}
		for _, s := range c.StopSteps() {
			found := false
			for row := range strings.Lines(string(manual)) {
				found = found || (strings.HasPrefix(row, "| "+s.Step) && strings.Contains(row, "| "+fmt.Sprintf(format, s.Step, s.Limit)))
			}
			if !found {
				t.Errorf("hooks %q: the manual's table lacks %+v", hooks, s)
			}
		}
	}
}
