package peer

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/raftnode/internal/peers/peerv1"
)

const (
	revocationsInterval = time.Second
	// revocationsTimeout is also how long an unresponsive server delays the lists of the others.
	revocationsTimeout = 3 * time.Second
)

// Revocations returns the certificate revocation lists that this server applies, unless the caller
// has them.
func (s *Service) Revocations(_ context.Context, req *peerv1.RevocationsRequest) (*peerv1.RevocationsResponse, error) {
	lists, digest := s.Keys.CRLs()
	if digest == req.Digest {
		lists = nil
	}
	return &peerv1.RevocationsResponse{Digest: digest, Lists: lists}, nil
}

// serverLists holds the last lists of each other server. A value is nil until the server sends some.
type serverLists map[string]*peerv1.RevocationsResponse

// AdoptRevocations applies the other servers' lists until ctx is done, so that this server rejects a
// revoked caller even if its own file is old. The Raft group must be open.
func (s *Service) AdoptRevocations(ctx context.Context) {
	if s.Keys == nil {
		return
	}
	var known serverLists
	for running := true; running; running = ctxtime.Wait(ctx, revocationsInterval) {
		fetched := s.fetchAllLists(ctx, known)
		if maps.Equal(fetched, known) {
			continue
		}
		known = fetched
		var lists [][]byte
		for _, resp := range known {
			lists = append(lists, resp.GetLists()...)
		}
		s.Keys.AdoptCRLs(lists)
	}
}

func (s *Service) fetchAllLists(ctx context.Context, known serverLists) serverLists {
	ctx, cancel := context.WithTimeout(ctx, revocationsTimeout)
	defer cancel()
	fetched := serverLists{}
	var mu sync.Mutex
	var calls sync.WaitGroup
	for _, server := range s.Server.Group().Servers() {
		if server.Name == s.Name {
			continue
		}
		calls.Go(func() {
			resp := s.fetchLists(ctx, server.Name, known[server.Name])
			mu.Lock()
			defer mu.Unlock()
			fetched[server.Name] = resp
		})
	}
	calls.Wait()
	return fetched
}

// fetchLists returns known if a server's lists are unchanged, or if it is unreachable or too old.
func (s *Service) fetchLists(ctx context.Context, server string, known *peerv1.RevocationsResponse) *peerv1.RevocationsResponse {
	conn, err := s.Pool.Conn(server)
	if err != nil {
		return known
	}
	resp, err := peerv1.NewPeerClient(conn).Revocations(ctx, &peerv1.RevocationsRequest{Digest: known.GetDigest()})
	if err != nil || resp.Digest == known.GetDigest() {
		return known
	}
	return resp
}
