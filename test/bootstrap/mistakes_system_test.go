//go:build system

package bootstrap

import (
	"maps"
	"os"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/berth/berth/internal/proctest"
)

// A mistake changes one server before it starts.
type mistake func(*cluster, *server)

func set(flag, value string) mistake { return func(_ *cluster, s *server) { s.flags[flag] = value } }

func omit(names ...string) mistake {
	return func(_ *cluster, s *server) {
		for _, name := range names {
			delete(s.flags, name)
		}
	}
}

// closePort binds a port to another address than the advertised one, as omitting its flag does.
func closePort(flag string) mistake {
	return func(_ *cluster, s *server) { s.flags[flag] = "127.0.0.2:" + proctest.Port(s.flags[flag]) }
}

func join(host, flag string) mistake {
	return func(c *cluster, s *server) { s.flags["join"] = c.addresses(host, flag) }
}

// ownCA issues the server's certificate from a new CA, as running berth certs on its machine does.
func ownCA(c *cluster, s *server) {
	dir := "certs-" + s.flags["name"]
	c.issue(s.flags["name"], "--host", "localhost", "--dir", dir)
	for _, flag := range []string{"tls-cert", "tls-key", "tls-ca"} {
		s.flags[flag] = strings.Replace(s.flags[flag], "certs", dir, 1)
	}
}

// replaceDir adds to a mistake that the correction needs a new data directory, except on the first server.
func replaceDir(m mistake) mistake {
	return func(c *cluster, s *server) {
		m(c, s)
		if s != c.servers[0] {
			s.correct["data-dir"] += "-new"
		}
	}
}

func startAlone(c *cluster, s *server) {
	alone := &server{flags: maps.Clone(s.correct), correct: s.correct}
	omit("join", "expect")(c, alone)
	c.start(alone)
	if out, status := c.status("localhost:"+proctest.Port(s.flags["grpc-addr"]), "--wait=50s"); status != 0 {
		c.T.Fatal(out)
	}
	alone.Kill()
}

// copyDir gives a server the directory of the first, as cloning a machine does.
func copyDir(c *cluster, s *server) {
	if first := c.servers[0]; s != first {
		startAlone(c, first)
		c.Must(os.CopyFS(c.Path(s.flags["data-dir"]), os.DirFS(c.Path(first.flags["data-dir"]))))
	}
}

// harmless marks a mistake despite which the servers form a healthy cluster.
const harmless = ""

// mistakes holds the diagnosis if one server has the mistake, and if all have it.
var mistakes = map[string]struct {
	make     mistake
	one, all string
}{
	"no name":             {omit("name"), `exited: .*--name`, `exited: .*--name`},
	"same name":           {replaceDir(set("name", "s1")), `exited: .*its own --name`, `exited: .*its own --name`},
	"no directory":        {omit("data-dir"), `exited: .*--data-dir`, `exited: .*--data-dir`},
	"file as directory":   {set("data-dir", "certs/ca.crt"), `exited: .*--data-dir`, `exited: .*--data-dir`},
	"copied directory":    {replaceDir(copyDir), `exited: .*s1.*--data-dir`, `exited: .*s1.*--data-dir`},
	"closed Raft port":    {closePort("raft-addr"), `cannot reach .*--raft-addr`, `connection refused.*open its Raft port`},
	"closed gRPC port":    {closePort("grpc-addr"), `connection refused.*--grpc-addr`, `nothing is listening`},
	"invalid HTTP port":   {set("http-addr", "127.0.0.1"), `exited: .*--http-addr`, `exited: .*--http-addr`},
	"no advertise":        {omit("advertise"), `127.0.0.1.*--advertise`, `127.0.0.1.*--advertise`},
	"wrong advertise":     {set("advertise", "127.0.0.2"), `127.0.0.2.*--advertise`, `127.0.0.2.*--advertise`},
	"no join":             {omit("join"), `exited: .*requires --join`, `exited: .*requires --join`},
	"gRPC ports in join":  {join("localhost", "grpc-addr"), harmless, `--join leads to a Raft port`},
	"wrong hosts in join": {join("127.0.0.2", "raft-addr"), harmless, `127.0.0.2:\d+: connection refused.*--join`},
	"IPs in join":         {join("127.0.0.1", "raft-addr"), harmless, `--join must name a host in that server's certificate`},
	"no expect":           {omit("expect"), `s3 has no --expect`, `s1 has no --expect`},
	"high expect":         {set("expect", "5"), harmless, `sees 3 of the 5 servers.*--expect`},
	"no TLS":              {omit("tls-cert", "tls-key", "tls-ca"), `all servers use TLS or none`, `neither uses TLS`},
	"no certificate":      {omit("tls-cert"), `exited: .*--tls-cert`, `exited: .*--tls-cert`},
	"no key":              {omit("tls-key"), `exited: .*--tls-key`, `exited: .*--tls-key`},
	"wrong key":           {set("tls-key", "certs/alice.key"), `exited: .*--tls-`, `exited: .*--tls-`},
	"no CA":               {omit("tls-ca"), `exited: .*--tls-ca`, `exited: .*--tls-ca`},
	"second CA":           {ownCA, `unknown authority.*same CA`, `(?s)unknown authority.*--tls-ca`},
	"no roles":            {set("require-roles", "false"), `exited: .*remove this setting`, `exited: .*remove this setting`},
	"alone":               {replaceDir(omit("join", "expect")), harmless, `3 separate clusters.*empty --data-dir`},
	"earlier start alone": {replaceDir(startAlone), harmless, `(?s)3 separate clusters.*once started alone`},
}

func TestMistakes(t *testing.T) {
	var cases errgroup.Group
	cases.SetLimit(6) // they mostly wait, so -parallel would be too low
	for name, tt := range mistakes {
		cases.Go(func() error {
			t.Run(name+" on one", func(t *testing.T) { checkMistake(t, tt.make, 1, tt.one) })
			t.Run(name+" on all", func(t *testing.T) { checkMistake(t, tt.make, 3, tt.all) })
			return nil
		})
	}
	_ = cases.Wait()
}

// checkMistake makes a mistake on the last n servers.
func checkMistake(t *testing.T, m mistake, n int, want string) {
	c := newCluster(t)
	for _, s := range c.servers[len(c.servers)-n:] {
		m(c, s)
	}
	for _, s := range c.servers {
		c.start(s)
	}
	if want != harmless {
		c.awaitDiagnosis(want)
		c.correctAll()
	}
	c.awaitHealthy()
}
