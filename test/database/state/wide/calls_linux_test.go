package wide

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file has the calls for one identity or lock. Their floor is an empty read, or an empty
// commit, through the same interface.

const (
	viaGo      = "Go"
	viaGRPC    = "gRPC"
	viaHTTP    = "HTTP"
	viaCommand = "command line"
)

// target is what one call acts on.
type target struct {
	placement.Identity
	other   placement.MemberID    // the member that does not own it
	session *lookupclient.Session // for a lock with the identity's name
}

type call func(s *site, t target) error

func httpCall(method, verb, body string) call {
	return func(s *site, t target) error {
		_, err := s.callAPI(method, "/v1/placements/"+t.String()+verb, body)
		return err
	}
}

func commandCall(name string) call {
	return func(s *site, t target) error { return succeed(s.command(name, t.String())) }
}

func errorOf[T any](_ T, err error) error { return err }

var removals = map[string]call{
	viaGo: func(s *site, t target) error { return s.Client.Remove(s.ctx, t.Identity, 0, nil) },
	viaGRPC: func(s *site, t target) error {
		return errorOf(s.placements.Remove(s.ctx, &apiv1.RemoveRequest{Kind: t.Kind, Key: t.Key}))
	},
	viaHTTP:    httpCall("POST", ":remove", "{}"),
	viaCommand: commandCall("remove"),
}

// commitNothing removes an identity that is not placed. That commits a command which changes nothing.
func commitNothing(via callInterface) call {
	return func(s *site, t target) error {
		if err := removals[via.name](s, t); err == nil || !strings.Contains(err.Error(), via.notPlaced) {
			return fmt.Errorf("remove %v: got %v, want %q", t, err, via.notPlaced)
		}
		return nil
	}
}

var singleCalls = []struct {
	feature  string
	isPlaced bool // the identities are placed beforehand
	calls    map[string]call
}{
	{"Lookup", true, map[string]call{
		viaGo: func(s *site, t target) error { return errorOf(s.Client.Lookup(s.ctx, t.Identity)) },
		viaGRPC: func(s *site, t target) error {
			return errorOf(s.placements.Lookup(s.ctx, &apiv1.LookupRequest{Kind: t.Kind, Key: t.Key}))
		},
		viaHTTP:    httpCall("GET", "", ""),
		viaCommand: commandCall("lookup"),
	}},
	{"Place", false, map[string]call{
		viaGo: func(s *site, t target) error { _, _, err := s.Client.Place(s.ctx, t.Identity); return err },
		viaGRPC: func(s *site, t target) error {
			return errorOf(s.placements.Place(s.ctx, &apiv1.PlaceRequest{Kind: t.Kind, Key: t.Key}))
		},
		viaHTTP:    httpCall("POST", ":place", "{}"),
		viaCommand: commandCall("place"),
	}},
	{"Remove", true, removals},
	{"Move", true, map[string]call{
		viaGo: func(s *site, t target) error {
			return errorOf(s.Client.Move(s.ctx, lookupclient.MoveRequest{Identity: t.Identity, To: t.other}))
		},
		viaGRPC: func(s *site, t target) error {
			return errorOf(s.placements.Move(s.ctx, &apiv1.MoveRequest{Kind: t.Kind, Key: t.Key, To: string(t.other)}))
		},
		viaHTTP: func(s *site, t target) error {
			return httpCall("POST", ":move", fmt.Sprintf(`{"to":%q}`, t.other))(s, t)
		},
		viaCommand: func(s *site, t target) error { return succeed(s.command("move", t.String(), "--to", string(t.other))) },
	}},
	{"Lock and release", false, map[string]call{viaGo: lockInGo, viaGRPC: lockByGRPC, viaHTTP: lockByHTTP, viaCommand: lockByCommand}},
}

func lockInGo(s *site, t target) error {
	lock, err := t.session.Acquire(s.ctx, t.String(), lookupclient.LockOptions{})
	if err != nil {
		return err
	}
	return lock.Release(s.ctx)
}

func lockByGRPC(s *site, t target) error {
	locks := apiv1.NewLocksClient(s.conn)
	held, err := locks.AcquireLock(s.ctx, &apiv1.AcquireLockRequest{Name: t.String(), Session: uint64(t.session.ID()), Wait: durationpb.New(0)})
	if err != nil {
		return err
	}
	return errorOf(locks.ReleaseLock(s.ctx, &apiv1.ReleaseLockRequest{Name: held.Name, Session: held.Session, Token: held.Token}))
}

func lockByHTTP(s *site, t target) error {
	path := "/v1/locks/" + t.String()
	text, err := s.callAPI("POST", path+":acquire", fmt.Sprintf(`{"session":"%d"}`, t.session.ID()))
	if err != nil {
		return err
	}
	var held struct{ Session, Token string }
	if err := json.Unmarshal(text, &held); err != nil {
		return err
	}
	return errorOf(s.callAPI("POST", path+":release", fmt.Sprintf(`{"session":%q,"token":%q}`, held.Session, held.Token)))
}

func lockByCommand(s *site, t target) error {
	p := s.command("lock", "run", t.String())
	p.Cmd.Args = append(p.Cmd.Args, "--", "true")
	return succeed(p)
}

func discover(s *site, _ target) error {
	return errorOf(apiv1.NewClusterClient(s.conn).Discover(s.ctx, &apiv1.DiscoverRequest{}))
}

// callInterface is a way to make single calls.
type callInterface struct {
	name           string
	callers, calls int
	emptyReadName  string
	emptyRead      call
	notPlaced      string // a part of that error
}

var callInterfaces = []callInterface{
	{viaGo, 16, 320, "gRPC's `Discover`", discover, "NOT_PLACED"},
	{viaGRPC, 16, 320, "`Discover`", discover, "NotFound"},
	{viaHTTP, 16, 320, "`/livez`", func(s *site, _ target) error { return errorOf(s.callAPI("GET", "/livez", "")) }, "NOT_PLACED"},
	{viaCommand, 1, 2, "`version`", func(s *site, _ target) error { return succeed(s.Berth("version", "version")) }, "got status 3,"},
}

func interfaceNamed(name string) callInterface {
	return callInterfaces[slices.IndexFunc(callInterfaces, func(via callInterface) bool { return via.name == name })]
}

func callRows(b *testing.B) (rows []row) {
	site := lazySite(b)
	for _, feature := range singleCalls {
		for _, via := range callInterfaces {
			floorName, floor := "an empty commit", commitNothing(via)
			if feature.feature == "Lookup" {
				floorName, floor = via.emptyReadName, via.emptyRead
			}
			for _, keyBytes := range []int{usualKeyBytes, 360} {
				rows = append(rows, row{
					feature: feature.feature, via: via.name, input: "a key of " + sizeText(keyBytes),
					cost: func() time.Duration {
						return site().timeCalls(via, feature.calls[via.name], keyBytes, feature.isPlaced)
					},
					floorName: floorName,
					floor:     func() time.Duration { return site().timeCalls(via, floor, keyBytes, false) },
				})
			}
		}
	}
	return rows
}

func (s *site) timeCalls(via callInterface, f call, keyBytes int, isPlaced bool) time.Duration {
	session, err := s.Client.OpenSession(s.ctx, lookupclient.SessionConfig{Holder: "benchmark", TTL: time.Minute})
	s.Must(err)
	defer func() { s.Must(session.Close(s.ctx)) }()
	ids := s.newIdentities("invoice", via.calls, keyBytes)
	targets := make([]target, len(ids))
	for i, id := range ids {
		targets[i] = target{Identity: id, session: session, other: placement.MemberID(members[0])}
	}
	if isPlaced {
		for i, r := range s.place(ids) {
			if r.Placement.Member == targets[i].other {
				targets[i].other = placement.MemberID(members[1])
			}
		}
	}
	if via.name == viaCommand { // it reports errors on the benchmark's goroutine
		return s.timeOf(s.counted(false), len(targets), func() {
			for _, t := range targets {
				s.Must(f(s, t))
			}
		})
	}
	return s.timeOf(s.counted(via.name == viaGo), len(targets), func() {
		s.Must(inParallel(via.callers, len(targets), func(i int) error { return f(s, targets[i]) }))
	})
}
