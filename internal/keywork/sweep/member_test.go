package sweep

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/placement"
)

const (
	testKeys, testPageRows = 2000, 64
	wakeTime               = 100 * time.Millisecond
)

// site is a table in which each key needs an alarm, and the members of its kind.
type site struct {
	t       *testing.T
	members sync.WaitGroup

	mu          sync.Mutex
	keys        []string
	row         Row
	available   map[placement.Incarnation]bool
	wakes       map[string]int // that have succeeded
	sweepers    map[placement.Incarnation]bool
	broken      string // a key that fails
	open, most  int    // concurrent wakes
	isTableDown bool
	needOf      func(key string) Need
	alarms      map[string]time.Time
}

func runSite(t *testing.T, stored string, test func(s *site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t, row: Row{Value: stored}, wakes: map[string]int{}}
		s.available, s.sweepers = map[placement.Incarnation]bool{}, map[placement.Incarnation]bool{}
		s.needOf = func(key string) Need { return Need{Key: key, At: SomeTime} }
		for i := range testKeys {
			s.keys = append(s.keys, fmt.Sprintf("%04d", i))
		}
		test(s)
	})
}

func (s *site) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *site) ReadMark(context.Context, string) (row Row, _ error) {
	s.locked(func() { row = s.row })
	time.Sleep(time.Millisecond) // members that start together read the same version
	return row, nil
}

func (s *site) WriteMark(_ context.Context, _ string, row Row) (isWritten bool, _ error) {
	s.locked(func() {
		if isWritten = row.Version == s.row.Version; isWritten {
			s.row = Row{Version: row.Version + 1, Value: row.Value}
		}
	})
	return isWritten, nil
}

func (s *site) scan(after string) (Page, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isTableDown {
		return Page{}, errors.New("the database is down")
	}
	start, _ := slices.BinarySearch(s.keys, after+"\x00")
	keys := slices.Clone(s.keys[start:min(start+testPageRows, len(s.keys))])
	page := Page{Rows: len(keys)}
	for _, key := range keys {
		page.Needs = append(page.Needs, s.needOf(key))
	}
	if len(keys) == testPageRows {
		page.Next = keys[len(keys)-1]
	}
	return page, nil
}

func (s *site) wake(ctx context.Context, by placement.Incarnation, key string) (err error) {
	s.locked(func() { s.open++; s.most = max(s.most, s.open); s.sweepers[by] = true })
	time.Sleep(wakeTime)
	s.locked(func() {
		s.open--
		if err = ctx.Err(); key == s.broken {
			err = errors.New("a broken row")
		}
		if err == nil {
			s.wakes[key]++
		}
	})
	return err
}

// join starts a member of the cluster "new".
func (s *site) join(generation uint16, index uint64) (self placement.Incarnation, kill func()) {
	return s.joinAnd(generation, index, func(m *Member, ctx context.Context) { m.Continue(ctx) })
}

func (s *site) joinAnd(generation uint16, index uint64, run func(*Member, context.Context)) (self placement.Incarnation, kill func()) {
	self = placement.Incarnation(placement.MakeEpoch(generation, index, 0))
	s.locked(func() { s.available[self] = true })
	m := &Member{
		Kind: "order", Cluster: "new", Marks: s, Info: func(string, ...any) {}, Warn: func(string, ...any) {},
		Incarnation: func() placement.Incarnation { return self },
		Available: func(context.Context) (all []placement.Incarnation, _ error) {
			s.locked(func() { all = slices.Collect(maps.Keys(s.available)) })
			return all, nil
		},
		Scan: func(_ context.Context, after string) (Page, error) {
			page, err := s.scan(after)
			page.Wake = func(ctx context.Context, key string) error { return s.wake(ctx, self, key) }
			return page, err
		},
		Alarms: func(_ context.Context, visit func(string, time.Time)) error {
			for key, due := range s.alarms {
				visit(key, due)
			}
			return nil
		},
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), 24*time.Hour)
	s.members.Go(func() { run(m, ctx) })
	return self, func() { cancel(); s.cordon(self) }
}

func (s *site) cordon(m placement.Incarnation) { s.locked(func() { delete(s.available, m) }) }

// wantFinished waits for all members, and returns the number of wakes.
func (s *site) wantFinished(wantKeys, wantSweepers int) (wakes int) {
	s.t.Helper()
	s.members.Wait()
	if want := `{"cluster":"new"}`; s.row.Value != want || len(s.wakes) != wantKeys || len(s.sweepers) != wantSweepers {
		s.t.Errorf("got the mark %s, %d woken keys and %d sweepers; want %s, %d and %d",
			s.row.Value, len(s.wakes), len(s.sweepers), want, wantKeys, wantSweepers)
	}
	for _, n := range s.wakes {
		wakes += n
	}
	return wakes
}

func TestContinue_OneMemberSweepsIfNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		stored     string
		generation uint16
		sweeps     int
	}{
		"the same cluster":             {`{"cluster":"new"}`, 1, 0},
		"a restore":                    {`{"cluster":"old"}`, 1, 1},
		"a restore during a sweep":     {mark{Cluster: "old", Sweeper: 7, After: []byte("1000")}.String(), 1, 1},
		"a new table in a fault test":  {``, placement.TestGeneration, 0},
		"an upgrade":                   {`{}`, 0, 0},
		"an upgrade after a restore":   {``, 1, 1},
		"a trigger has set the column": {`["a default"]`, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			runSite(t, c.stored, func(s *site) {
				for i := range uint64(3) {
					s.join(c.generation, 1+i)
				}
				if got := s.wantFinished(c.sweeps*testKeys, c.sweeps); got != c.sweeps*testKeys {
					s.t.Errorf("got %d wakes, want %d", got, c.sweeps*testKeys)
				}
			})
		})
	}
}

func TestContinue_Pace(t *testing.T) {
	runSite(t, `{"cluster":"old"}`, func(s *site) {
		began := time.Now()
		s.join(1, 1)
		s.wantFinished(testKeys, 1)
		if busy, took := testKeys/wakesMax*wakeTime, time.Since(began); s.most != wakesMax || took < 2*busy {
			s.t.Errorf("got up to %d wakes at a time in %v, want %d and at least %v", s.most, took, wakesMax, 2*busy)
		}
	})
}

func TestContinue_AnotherMemberContinues(t *testing.T) {
	for _, fate := range []string{"dies", "is cordoned"} {
		t.Run(fate, func(t *testing.T) {
			runSite(t, `{"cluster":"old"}`, func(s *site) {
				first, kill := s.join(1, 1)
				time.Sleep(time.Second)
				s.join(1, 2)
				time.Sleep(30 * time.Second)
				if fate == "dies" {
					kill()
				}
				s.cordon(first)
				if repeated := s.wantFinished(testKeys, 2) - testKeys; repeated > 8*testPageRows {
					s.t.Errorf("got %d repeated wakes, want only those since the last stored progress", repeated)
				}
			})
		})
	}
}

func TestContinue_OutlastsOutage(t *testing.T) {
	runSite(t, `{"cluster":"old"}`, func(s *site) {
		s.join(1, 1)
		time.Sleep(10 * time.Second)
		s.locked(func() { s.isTableDown = true })
		time.Sleep(time.Hour)
		s.locked(func() { s.isTableDown = false })
		s.wantFinished(testKeys, 1)
	})
}

func TestContinue_RetriesFailedKey(t *testing.T) {
	for _, sweepers := range []int{1, 2} {
		runSite(t, `{"cluster":"old"}`, func(s *site) {
			s.broken = "0100"
			_, kill := s.join(1, 1)
			time.Sleep(time.Hour)
			s.locked(func() {
				if len(s.wakes) != testKeys-1 || s.wakes["1000"] != 1 || parseMark(s.row.Value).Sweeper == 0 {
					s.t.Errorf("got %d woken keys, %d wakes of another page, and the mark %s", len(s.wakes), s.wakes["1000"], s.row.Value)
				}
				// New rows push the key out of the page in which it has failed.
				for i := range testPageRows {
					s.keys = append(s.keys, fmt.Sprint("0099-", i))
				}
				slices.Sort(s.keys)
				s.broken = ""
			})
			if sweepers == 2 {
				kill()
				s.join(1, 2)
			}
			s.wantFinished(testKeys+testPageRows, sweepers)
		})
	}
}

func TestContinue_NextSweeperRepeatsFailedKey(t *testing.T) {
	runSite(t, `{"cluster":"old"}`, func(s *site) {
		s.broken = "0100"
		_, kill := s.join(1, 1)
		time.Sleep(4 * checkInterval) // the sweeper has stored its progress, and is still in its first round
		kill()
		s.locked(func() { s.broken = "" })
		s.join(1, 2)
		s.wantFinished(testKeys, 2)
	})
}

func TestContinue_CordonedMemberStops(t *testing.T) {
	runSite(t, `{"cluster":"old"}`, func(s *site) {
		first, _ := s.join(1, 1)
		time.Sleep(checkInterval)
		s.cordon(first)
		time.Sleep(2 * checkInterval)
		var before, after int
		s.locked(func() { before = len(s.wakes) })
		time.Sleep(time.Hour)
		s.locked(func() { after = len(s.wakes) })
		if after != before {
			s.t.Errorf("a cordoned member has woken %d further keys, want none", after-before)
		}
		s.join(1, 2)
		s.wantFinished(testKeys, 2)
	})
}

func TestSweep_LeavesCopyAlone(t *testing.T) {
	for _, run := range []func(*Member, context.Context){(*Member).SweepQuickly, (*Member).SweepAgain} {
		runSite(t, `{"cluster":"old"}`, func(s *site) {
			s.joinAnd(0, 1, run)
			s.members.Wait()
			if s.row.Version != 0 || len(s.wakes) > 0 {
				s.t.Errorf("got the mark %v and %d woken keys, want neither a write nor a wake", s.row, len(s.wakes))
			}
		})
	}
}

func TestSweep_WakesOnlyKeysWithoutTheirAlarms(t *testing.T) {
	for want, run := range map[string]func(*Member, context.Context){
		"[later none untimed-none]":                        (*Member).SweepQuickly,
		"[hidden later none untimed-covered untimed-none]": (*Member).SweepAgain,
	} {
		runSite(t, `{"cluster":"new"}`, func(s *site) {
			now := time.Now()
			at := now.Add(time.Hour)
			needs := map[string]Need{
				"covered": {At: at.UnixMilli()}, "later": {At: at.UnixMilli()}, "none": {At: at.UnixMilli()},
				"overdue": {At: now.Add(-time.Hour).UnixMilli()}, "hidden": {IsUncertain: true},
				"untimed-covered": {At: SomeTime, IsUncertain: true}, "untimed-none": {At: SomeTime, IsUncertain: true},
			}
			s.alarms = map[string]time.Time{"covered": at, "later": at.Add(time.Millisecond), "overdue": now.Add(time.Second), "untimed-covered": at}
			s.keys = slices.Sorted(maps.Keys(needs))
			s.needOf = func(key string) Need { return Need{key, needs[key].At, needs[key].IsUncertain} }
			s.joinAnd(0, 1, run)
			s.members.Wait()
			if got := fmt.Sprint(slices.Sorted(maps.Keys(s.wakes))); got != want {
				s.t.Errorf("got the woken keys %s, want %s", got, want)
			}
		})
	}
}

// The loss may include writes of the mark, so that the new sweeper's write has a version that the old one knows.
func TestSweepAgain_DiscardsEarlierProgress(t *testing.T) {
	for lostWrites := range int64(3) {
		runSite(t, `{"cluster":"old"}`, func(s *site) {
			s.join(1, 1)
			time.Sleep(4*checkInterval + time.Second)
			s.locked(func() {
				s.row.Version -= lostWrites
				clear(s.wakes)
			})
			s.joinAnd(1, 2, (*Member).SweepAgain)
			s.wantFinished(testKeys, 2)
		})
	}
}

func TestSweepQuickly_BeginsAgainAfterStop(t *testing.T) {
	runSite(t, `{"cluster":"new"}`, func(s *site) {
		_, kill := s.joinAnd(0, 1, (*Member).SweepQuickly)
		time.Sleep(2 * checkInterval)
		kill()
		s.members.Wait()
		clear(s.wakes)
		s.join(0, 2)
		s.wantFinished(testKeys, 2)
	})
}

func TestSweepQuickly_DoesNotRestAfterWakes(t *testing.T) {
	runSite(t, `{"cluster":"new"}`, func(s *site) {
		began := time.Now()
		s.joinAnd(0, 1, (*Member).SweepQuickly)
		s.wantFinished(testKeys, 1)
		if busy, took := testKeys/urgentWakesMax*wakeTime, time.Since(began); took > busy+time.Second {
			s.t.Errorf("got a sweep of %v, want about %v", took, busy)
		}
	})
}
