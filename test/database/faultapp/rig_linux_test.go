package faultapp

import (
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"flag"
	"io"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/lib/pq"

	"github.com/berth/berth/internal/proctest"
)

var account = flag.String("user", "", "run berth as this user, who must be able to read the repository")

// databases has the TCP addresses of the servers of a test.
type databases struct {
	postgres, mariadb, redis string
	postgresDB, mariaDB      *sql.DB
}

func startDatabases(t *testing.T) *databases {
	l := proctest.New(t)
	d := &databases{mariadb: l.Address(), redis: l.Address()}
	l.Command("redis", "redis-server", "--bind", "127.0.0.1", "--port", proctest.Port(d.redis), "--save", "").Start()
	mariadb := proctest.MySQLCommand(proctest.MariaDB, t.TempDir(), "--socket=socket", "--skip-grant-tables",
		"--bind-address=127.0.0.1", "--port="+proctest.Port(d.mariadb), "--skip-name-resolve", "--user=root",
		"--innodb-log-file-size=16M", "--innodb-flush-log-at-trx-commit=0", "--max-connections=500")
	l.Command("mariadb", mariadb...).Start()

	source := proctest.StartPostgres(t, "max_connections=500")
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	l.Must(err)
	socketDir := regexp.MustCompile(`host=(\S+)`).FindStringSubmatch(source)[1]
	d.postgres = relay(t, listener, "unix", filepath.Join(socketDir, ".s.PGSQL.5432"))

	open := func(driver, source string) *sql.DB {
		db, err := sql.Open(driver, source)
		l.Must(err)
		t.Cleanup(func() { _ = db.Close() })
		l.Await(driver, db.Ping)
		return db
	}
	d.postgresDB = open("postgres", source)
	d.mariaDB = open("mysql", "root@tcp("+d.mariadb+")/")
	l.AwaitListener("tcp", d.redis)
	return d
}

// relay forwards the connections of a listener, and returns its address.
func relay(t testing.TB, listener net.Listener, network, target string) string {
	t.Cleanup(func() { _ = listener.Close() })
	pipe := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			server, err := net.Dial(network, target)
			if err != nil {
				_ = client.Close()
				continue
			}
			go pipe(client, server)
			go pipe(server, client)
		}
	}()
	return listener.Addr().String()
}

// rig runs berth fault app once.
type rig struct {
	*proctest.Lab
	*databases
}

func (d *databases) newRig(t *testing.T) *rig { return &rig{proctest.New(t), d} }

// newSchema keeps concurrent runs from creating the same table.
func (r *rig) newSchema(db *sql.DB) string {
	name := "s" + strings.ToLower(rand.Text())
	_, err := db.Exec("CREATE SCHEMA " + name)
	r.Must(err)
	return name
}

// password is in each URL of PostgreSQL, which ignores it.
const password = "hunter2x"

func (r *rig) postgresURL() string {
	return "postgres://test:" + password + "@{database}/postgres?sslmode=disable&search_path=" + r.newSchema(r.postgresDB)
}

var builds sync.Map // of func() ([]byte, error), by directory

// build returns the path of a Go program. It stays in the cache, so that a later test links nothing.
func (r *rig) build(dir string) string {
	path := proctest.RepoPath(".ci/cache/faultapp/" + filepath.Base(dir))
	command := exec.Command("go", "-C", proctest.RepoPath(dir), "build", "-buildvcs=false", "-ldflags=-w", "-o", path, ".")
	once, _ := builds.LoadOrStore(dir, sync.OnceValues(command.CombinedOutput))
	if out, err := once.(func() ([]byte, error))(); err != nil {
		r.T.Fatalf("build %s: %v\n%s", dir, err, out)
	}
	return path
}

// command prepares berth fault app. Its environment names another cluster, which nothing may use.
func (r *rig) command(args ...string) *proctest.Process {
	p := r.Berth("fault", slices.Concat([]string{"fault", "app"}, args)...)
	p.Cmd.Env = append(p.Cmd.Env, "HOME="+r.Dir, "PYTHONDONTWRITEBYTECODE=1", "npm_config_update_notifier=false",
		"BERTH_SERVER="+r.Address(), "BERTH_CONTEXT=production", "BERTH_TLS_CA=missing.pem", "BERTH_DATABASE="+r.Address())
	if *account != "" {
		u, err := user.Lookup(*account)
		r.Must(err)
		uid, _ := strconv.Atoi(u.Uid)
		gid, _ := strconv.Atoi(u.Gid)
		r.Must(os.Chown(r.Dir, uid, gid))
		r.Must(os.Chmod(filepath.Dir(r.Dir), 0o755))
		p.Cmd.SysProcAttr.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	}
	return p
}

// wait returns the exit status, and fails the test if a process is left.
func (r *rig) wait(p *proctest.Process) int {
	select {
	case <-p.Done():
	case <-time.After(15 * time.Minute): // Status then fails
	}
	status := p.Status()
	if left := r.Running(); len(left) > 0 {
		r.T.Errorf("the processes %v are still running, want none", left)
	}
	return status
}

// result is the exit status and the JSON output of a run.
type result struct {
	Status      int
	Verdict     string
	Why         string
	NotTested   []string `json:"notTested"`
	Experiments []struct{ Name, Verdict, Detail string }
	Violation   struct {
		Experiment, Manual string
		Story              []struct{ Text string }
	}
}

func (r *rig) run(args ...string) (got result) {
	p := r.command(slices.Concat([]string{"-o", "json"}, args)...)
	var out strings.Builder
	p.Cmd.Stdout = &out
	got.Status = r.wait(p.Start())
	if err := json.Unmarshal([]byte(out.String()), &got); err != nil {
		r.T.Fatalf("exit status %d, output %q: %v", got.Status, out.String(), err)
	}
	r.T.Logf("%s%s", p.Log(), got.Why)
	return got
}
