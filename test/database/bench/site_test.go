//go:build linux

package bench

import (
	"database/sql"
	"flag"
	"log"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/slowdisk"
)

var (
	role  = flag.String("role", "", "set by package slowdisk for its own process")
	lease = flag.Duration("lease", 30*time.Second, "the members' lease")
	// The variants that are not for production still reach each other without TLS.
	usesTLS = flag.Bool("tls", true, "use TLS for the cluster, and between the processes of production and between agents")
)

func TestMain(m *testing.M) {
	flag.Parse()
	if *role != slowdisk.Role {
		m.Run()
	} else if err := slowdisk.Serve(int32(syscall.Stdin)); err != nil {
		log.Fatal(err)
	}
}

const statelessSchema = `
	CREATE TABLE documents (identity text COLLATE "C" PRIMARY KEY, value text);
	CREATE TABLE counts (identity text COLLATE "C" PRIMARY KEY, count bigint, items text)`

type syncSpeed int

const (
	fastSyncs syncSpeed = iota
	slowSyncs
)

// site is what all services share: PostgreSQL and berth's servers.
type site struct {
	database string
	db       *sql.DB
	servers  []string
	tlsFlags []string        // for all processes of berth; nil without TLS
	programs map[bool]string // the paths of the application, by whether it has the last release's library
}

func newSite(b testing.TB, speed syncSpeed, lease time.Duration) *site {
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
	s.database = proctest.StartPostgres(b, "fsync=on", "max_connections=900")
	lab := proctest.New(b)
	if *usesTLS {
		s.tlsFlags = lab.IssueForAll()
	}
	for _, server := range lab.NewServers(3, append([]string{"--member-ttl=" + lease.String()}, s.tlsFlags...)...) {
		lab.Must(server.StartOnThisThread())
	}
	s.servers = lab.Servers

	db, err := sql.Open("pgx", s.database)
	lab.Must(err)
	b.Cleanup(func() { _ = db.Close() })
	_, err = db.Exec(statelessSchema)
	lab.Must(err)
	s.db = db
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
