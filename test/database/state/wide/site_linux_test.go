package wide

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// site is one server with TLS, and a client for each of its interfaces.
type site struct {
	*proctest.Lab
	ctx        context.Context
	server     *proctest.Server
	tlsFlags   []string
	tlsConfig  *tls.Config
	conn       *grpc.ClientConn // without berth's library
	placements apiv1.PlacementsClient
	http       *http.Client
	random     *rand.Rand

	stopAfterMeasurement []*proctest.Process // the commands that watch
}

func newSite(b *testing.B) *site {
	s := &site{Lab: proctest.New(b), ctx: b.Context(), random: rand.New(rand.NewPCG(1, 2))}
	s.tlsFlags = s.IssueForAll()
	s.server = s.StartServers(1, append([]string{"--member-ttl=60s"}, s.tlsFlags...)...)[0]

	certificate, err := tls.LoadX509KeyPair(s.TLS.Cert, s.TLS.Key)
	s.Must(err)
	authority, err := os.ReadFile(s.TLS.CA)
	s.Must(err)
	s.tlsConfig = &tls.Config{Certificates: []tls.Certificate{certificate}, RootCAs: x509.NewCertPool()}
	s.tlsConfig.RootCAs.AppendCertsFromPEM(authority)
	s.http = &http.Client{Timeout: proctest.Timeout, Transport: &http.Transport{TLSClientConfig: s.tlsConfig, MaxIdleConnsPerHost: 64}}
	b.Cleanup(s.http.CloseIdleConnections)
	s.awaitServer()
	s.conn = s.dial(b)
	s.placements = apiv1.NewPlacementsClient(s.conn)
	return s
}

// lazySite returns a function that starts a site with two members at its first call. They host the kinds
// invoice, and one for each further name.
func lazySite(b *testing.B, kinds ...string) func() *site {
	return lazily(func() *site {
		s := newSite(b)
		for _, name := range members {
			s.command("host", "--name", name, "--kinds", strings.Join(append(kinds, "invoice"), ",")).Start()
		}
		s.Await("the members", func() error {
			joined, err := s.Client.Members(s.ctx, lookupclient.MemberFilter{})
			if err == nil && len(joined) < len(members) {
				return fmt.Errorf("%d have joined", len(joined))
			}
			return err
		})
		return s
	})
}

var members = []string{"east", "west"}

func (s *site) awaitServer() {
	s.Await("the server", func() error { _, err := s.callAPI("GET", "/readyz", ""); return err })
}

func (s *site) dial(t testing.TB) *grpc.ClientConn {
	conn, err := grpc.NewClient(s.server.GRPC, grpc.WithTransportCredentials(credentials.NewTLS(s.tlsConfig)))
	s.Must(err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// command prepares a command that calls the server.
func (s *site) command(args ...string) *proctest.Process {
	return s.Berth(args[0], slices.Concat(args, []string{"--server", s.server.GRPC}, s.tlsFlags)...)
}

// run runs a command with identities as its input and a pipe as its output. It must succeed.
func (s *site) run(p *proctest.Process, input []placement.Identity) {
	var lines bytes.Buffer
	for _, id := range input {
		fmt.Fprintln(&lines, id)
	}
	p.Cmd.Stdin, p.Cmd.Stdout = &lines, io.Discard
	s.Must(succeed(p))
}

func succeed(p *proctest.Process) error {
	if status := p.Start().Status(); status != 0 {
		return fmt.Errorf("%q: got status %d, want 0", p.Cmd.Args, status)
	}
	return nil
}

// request returns the body of a response with status 200.
func (s *site) request(method, url, body string) ([]byte, error) {
	req, err := http.NewRequestWithContext(s.ctx, method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := s.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s %.200s: %s: %.500s", method, url, resp.Status, text)
	}
	return text, err
}

func (s *site) callAPI(method, path, body string) ([]byte, error) {
	return s.request(method, "https://"+s.server.Admin+path, body)
}

// usualKeyBytes is the length of the keys, unless a row names another.
const usualKeyBytes = 13

// newIdentities returns identities with random keys.
func (s *site) newIdentities(kind string, n, keyBytes int) []placement.Identity {
	const letters = "0123456789abcdefghijklmnopqrstuvwxyz"
	ids, key := make([]placement.Identity, n), make([]byte, keyBytes)
	for i := range ids {
		for k := range key {
			key[k] = letters[s.random.IntN(len(letters))]
		}
		ids[i] = placement.Identity{Kind: kind, Key: string(key)}
	}
	return ids
}

// place places identities, and returns their placements.
func (s *site) place(ids []placement.Identity) []lookupclient.Result {
	results, err := s.Client.PlaceAll(s.ctx, ids)
	s.Must(err)
	for _, r := range results {
		s.Must(r.Err)
	}
	return results
}
