//go:build linux

package database

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

// databasePaths maps each database name to its path.
var databasePaths = map[string]string{}

// servers has the SQL servers, by the names of databasePaths.
var servers = map[string]*server{}

// server is a database process that a test can restart.
type server struct {
	command    func() *exec.Cmd
	stopSignal syscall.Signal
	process    *exec.Cmd
	terminate  func()
}

func (s *server) start() (err error) {
	s.process = s.command()
	s.terminate, err = start(s.process, s.stopSignal)
	return err
}

func (s *server) stop() {
	if s.terminate != nil {
		s.terminate()
	}
}

// restart shuts a server down cleanly, and waits until it responds again.
func restart(name string, shutdown syscall.Signal) error {
	s := servers[name]
	if err := errors.Join(s.process.Process.Signal(shutdown), s.process.Wait()); err != nil {
		return fmt.Errorf("stop %s: %w", name, err)
	}
	if err := s.start(); err != nil {
		return err
	}
	return awaitDatabase(name)
}

func TestMain(m *testing.M) {
	if where := os.Getenv("FENCE_WRITER"); where != "" {
		writer(where)
		return
	}
	code, err := withServers(m.Run)
	if err != nil {
		fmt.Fprintln(os.Stderr, "fence: ", err)
		code = 1
	}
	os.Exit(code)
}

// withServers starts PostgreSQL, MariaDB and Redis, calls run, and stops them.
func withServers(run func() int) (code int, err error) {
	dir, err := os.MkdirTemp("", "fence-")
	if err != nil {
		return 1, err
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil { // the database runs as another user
		return 1, err
	}
	databasePaths["sqlite"] = filepath.Join(dir, "fence.sqlite")
	databasePaths["redis"] = filepath.Join(dir, "redis.sock")
	redis, err := start(exec.Command("redis-server", "--port", "0", "--unixsocket", databasePaths["redis"], "--save", "", "--dir", dir), syscall.SIGINT)
	if err != nil {
		return 1, err
	}
	defer redis()
	databasePaths["postgres"] = filepath.Join(dir, "postgres")
	postgres, err := newPostgres(databasePaths["postgres"])
	if err != nil {
		return 1, err
	}
	servers["postgres"] = postgres
	defer postgres.stop()
	databasePaths["mysql"] = filepath.Join(dir, "mariadb", "socket")
	mariadb, err := newMariaDB(databasePaths["mysql"])
	if err != nil {
		return 1, err
	}
	servers["mysql"] = mariadb
	defer mariadb.stop()
	if err := errors.Join(postgres.start(), mariadb.start()); err != nil {
		return 1, err
	}
	for _, name := range []string{"redis", "postgres", "mysql"} {
		if err := awaitDatabase(name); err != nil {
			return 1, err
		}
	}
	return run(), nil
}

// start starts a process that exits with the test binary. stop terminates it and waits.
func start(c *exec.Cmd, stopSignal syscall.Signal) (stop func(), err error) {
	var out strings.Builder
	c.Stdout, c.Stderr = &out, &out
	if c.SysProcAttr == nil {
		c.SysProcAttr = &syscall.SysProcAttr{}
	}
	c.SysProcAttr.Pdeathsig = stopSignal
	if err := c.Start(); err != nil {
		return nil, fmt.Errorf("%w; `make databases` installs what is missing", err)
	}
	return func() {
		_ = c.Process.Signal(stopSignal)
		_ = c.Wait()
	}, nil
}

// newPostgres creates a database in dir. Its synchronous standby is down, but only a session with
// synchronous_commit=on waits for it.
func newPostgres(dir string) (*server, error) {
	postgres, err := proctest.InitPostgres(dir, "fence")
	if err != nil {
		return nil, err
	}
	command := func() *exec.Cmd {
		return postgres.Server("max_connections=500", "synchronous_standby_names=absent", "synchronous_commit=local")
	}
	return &server{stopSignal: syscall.SIGINT, command: command}, nil
}

// newMariaDB returns a server without accounts in the directory of its socket. Its default
// collation ignores case, accents and trailing spaces, and its character set lacks most of Unicode.
func newMariaDB(socket string) (*server, error) {
	dir := filepath.Dir(socket)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	args := proctest.MySQLCommand(proctest.MariaDB, dir, "--socket="+socket, "--skip-networking", "--skip-grant-tables", "--user=root",
		"--character-set-server=latin1", "--innodb-log-file-size=16M", "--innodb-flush-log-at-trx-commit=0", "--max-connections=500")
	command := func() *exec.Cmd { return exec.Command(args[0], args[1:]...) }
	return &server{stopSignal: syscall.SIGKILL, command: command}, nil
}

// ping returns nil if a database responds.
func ping(ctx context.Context, name string) error {
	if name == "mysql" {
		db, err := sql.Open(name, "root@unix("+databasePaths[name]+")/")
		if err != nil {
			return err
		}
		defer db.Close()
		return db.PingContext(ctx)
	}
	s, err := open(name + "=" + databasePaths[name])
	if err != nil {
		return err
	}
	return s.reset(ctx)
}

// awaitDatabase polls a database for up to 30 s until it responds. It runs in another process, so
// there is no event to wait for.
func awaitDatabase(name string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	for {
		err := ping(ctx, name)
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%s does not respond: %w", name, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}
