package incident

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// recorder is a Journal and Processes that lists what happens.
type recorder struct {
	start time.Time
	mu    sync.Mutex
	lines []string
}

func (r *recorder) add(format string, args ...any) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, fmt.Sprintf(format, args...))
	return nil
}

func (r *recorder) Kill(m string) error  { return r.add("%v kill %s", time.Since(r.start), m) }
func (r *recorder) Start(m string) error { return r.add("%v start %s", time.Since(r.start), m) }

func (r *recorder) Record(e history.Event) {
	if w := e.Write; w != nil {
		_ = r.add("%s %d %t", w.Resource, w.Token, w.Accepted)
	}
}

// startedStage returns a stage of two members whose incident has begun. A broken member is m1.
func startedStage(x Incident) (*Stage, *recorder) {
	r := &recorder{start: time.Now()}
	s := NewStage(x, 0, []string{"m1", "m2"}, r)
	s.begin()
	return s, r
}

func TestStage_Rhythm(t *testing.T) {
	const s = time.Second
	for _, tt := range []struct {
		incident Incident
		loads    []string // on m1, at the start
		want     []string
	}{
		{Incident{Kind: RollingKill, Length: 5 * s, Up: 3 * s, Down: s, Stagger: 2 * s}, nil,
			[]string{"0s kill m1", "1s start m1", "2s kill m2", "3s start m2", "4s kill m1", "5s start m1"}},
		{Incident{Kind: BadRelease, Length: 2 * s, Up: s, Down: 3 * s}, nil, []string{"0s kill m1", "0s kill m2", "3s start m1", "3s start m2"}},
		{Incident{Kind: ColdStart, Length: 9 * s, Down: s}, nil, []string{"0s kill m1", "0s kill m2", "1s start m1", "1s start m2"}},
		{Incident{Kind: OutOfMemory, Length: 9 * s, Up: s, Down: s, Memory: 2}, []string{"job/1", "job/2"}, nil},
		{Incident{Kind: OutOfMemory, Length: 9 * s, Up: s, Down: s, Memory: 1}, []string{"job/1", "job/2"}, []string{"1s kill m1", "2s start m1"}},
		{Incident{Kind: FatalIdentity, Length: 9 * s, Up: s, Down: s}, []string{"job/1"}, nil},
		{Incident{Kind: FatalIdentity, Length: 9 * s, Up: s, Down: s}, []string{"job/culprit"}, []string{"1s kill m1", "2s start m1"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			stage, r := startedStage(tt.incident)
			for _, job := range tt.loads {
				if err := stage.Load(t.Context(), "m1", job); err != nil {
					t.Fatal(err)
				}
			}
			err := stage.sustain(t.Context(), r)
			if slices.Sort(r.lines); err != nil || !slices.Equal(r.lines, tt.want) {
				t.Errorf("%v: got %q and %v, want %q", tt.incident, r.lines, err, tt.want)
			}
		})
	}
}

func TestStage_BrokenMember(t *testing.T) {
	for symptom, want := range map[Symptom]error{LoadsFail: errUnreachable, LoadsHang: context.DeadlineExceeded, LoadsSucceed: nil} {
		synctest.Test(t, func(t *testing.T) {
			s, _ := startedStage(Incident{Kind: BrokenMember, Symptom: symptom})
			use := func(member string) [2]error {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				return [2]error{s.Load(ctx, member, "job/1"), s.Write(ctx, member, "job/1", 1)}
			}
			got := [3][2]error{use("m1"), use("m2")}
			s.end()
			got[2] = use("m1")
			if want := [3][2]error{{want, errUnreachable}}; got != want {
				t.Errorf("%s: load and write on m1, m2 and the repaired m1: got %v, want %v", symptom, got, want)
			}
		})
	}
}

// The checker's allowance for a cold start is the time that the database needs.
func TestStage_ColdStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := Draw(rand.New(rand.NewPCG(1, 1)), ColdStart, 10*time.Second, time.Second, 2)
		s, r := startedStage(x)
		var loads sync.WaitGroup
		for _, job := range jobs(x.Jobs) {
			loads.Go(func() { _ = s.Load(t.Context(), "m1", job.String()) })
		}
		loads.Wait()
		if got := time.Since(r.start); got != x.loading() {
			t.Errorf("%v: loading took %v, want %v", x, got, x.loading())
		}
	})
}

func TestRemote(t *testing.T) {
	s, r := startedStage(Incident{Kind: BrokenMember, Symptom: LoadsFail, Jobs: 1})
	t.Chdir(t.TempDir()) // a socket's path must be short
	const path = "jobs"
	stop, err := s.Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	db, ctx := NewRemote(path), t.Context()
	if err := db.Load(ctx, "m1", "job/1"); fmt.Sprint(err) != errUnreachable.Error() {
		t.Errorf("load on the broken member: got %v, want %v", err, errUnreachable)
	}
	if db.Load(ctx, "m3", "job/1") == nil {
		t.Error("load on an unknown member: got no error, want one")
	}
	write := func(epoch uint64) error { return db.Write(ctx, "m2", "job/1", epoch) }
	err = errors.Join(db.Load(ctx, "m2", "job/1"), write(2), write(2), write(1))
	s.expectWrites("the repair")
	if err := errors.Join(err, write(2), write(2), stop()); err != nil {
		t.Fatal(err)
	}
	if want := []string{"job/1 2 true", "job/1 1 false", "job/1 2 true"}; !slices.Equal(r.lines, want) {
		t.Errorf("recorded writes: got %q, want %q", r.lines, want)
	}
}
