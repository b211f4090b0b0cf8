//go:build linux

package bench

import (
	"flag"
	"log"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/slowdisk"
)

var (
	role    = flag.String("role", "", "set by package slowdisk for its own process")
	lease   = flag.Duration("lease", 30*time.Second, "the members' lease")
	usesTLS = flag.Bool("tls", true, "use TLS for the cluster, and between the processes on berth")
)

func TestMain(m *testing.M) {
	flag.Parse()
	if *role != slowdisk.Role {
		m.Run()
	} else if err := slowdisk.Serve(int32(syscall.Stdin)); err != nil {
		log.Fatal(err)
	}
}

type syncSpeed int

const (
	fastSyncs syncSpeed = iota
	slowSyncs
)

// site is what all services share: a database and berth's servers.
type site struct {
	database
	servers  []string
	tlsFlags []string        // for all processes of berth; nil without TLS
	programs map[bool]string // the paths of the application, by whether it has the last release's library
}

// newSite returns a site with PostgreSQL.
func newSite(b testing.TB, speed syncSpeed, lease time.Duration) *site {
	return newSiteWith(b, startPostgres, speed, lease)
}

func newSiteWith(b testing.TB, startDatabase func(*proctest.Lab) database, speed syncSpeed, lease time.Duration) *site {
	s := &site{}
	s.build(b) // first, because the builds need no slow disk
	if speed == slowSyncs {
		runtime.LockOSThread() // for ever
		delayer, err := slowdisk.Start()
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = delayer.Kill() })
	}
	lab := proctest.New(b)
	s.database = startDatabase(lab)
	if *usesTLS {
		s.tlsFlags = lab.IssueForAll()
	}
	for _, server := range lab.NewServers(3, append([]string{"--member-ttl=" + lease.String()}, s.tlsFlags...)...) {
		lab.Must(server.StartOnThisThread())
	}
	s.servers = lab.Servers
	return s
}

func (s *site) build(b testing.TB) {
	proctest.Binary(b)
	program := proctest.RepoPath(".ci/cache/carts")
	output(b, "go", "-C", "test/database", "build", "-buildvcs=false", "-o", program, "./bench/carts")
	s.programs = map[bool]string{false: program, true: program + "-released"}

	files, _ := filepath.Glob(proctest.RepoPath("test/database/bench/carts/*.go")) // the pattern is valid
	module := filepath.Join(output(b, ".ci/scripts/earlier-source"), "test/database")
	output(b, append([]string{"go", "-C", module, "build", "-o", s.programs[true]}, files...)...)
}

// output runs a command in the root of the repository.
func output(b testing.TB, args ...string) string {
	cmd := exec.Command(args[0], args[1:]...)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = proctest.RepoPath("."), &stderr
	out, err := cmd.Output()
	if err != nil {
		b.Fatalf("%q: %v\n%s", args, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}
