//go:build linux

package database

import (
	"database/sql"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

// stallLibrary makes a sync wait while the file $STALL exists. As with a real disk, no signal ends the wait.
const stallLibrary = `
#include <stdlib.h>
#include <unistd.h>
int fsync(int fd) {
	while (access(getenv("STALL"), F_OK) == 0) usleep(50000);
	return 0;
}
int fdatasync(int fd) { return fsync(fd); }
`

// faultServer is a database server that has one fault to itself.
type faultServer struct {
	*server
	isMySQL           bool
	socket, stallFile string
	admin             *sql.DB
	held              map[string]int // the most connections of each schema
}

func startFaultServer(t *testing.T, isMySQL bool) *faultServer {
	dir, err := os.MkdirTemp("", "fault-")
	check(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	check(t, os.Chmod(dir, 0o755)) // the database runs as another user
	s := &faultServer{isMySQL: isMySQL, stallFile: filepath.Join(dir, "stall"), held: map[string]int{}}
	home := filepath.Join(dir, "server")
	var admin machine
	var settings []string
	if isMySQL {
		s.socket = filepath.Join(home, "socket")
		s.server, err = newMariaDB(s.socket)
		admin = machine{driver: "mysql", source: "root@unix(" + s.socket + ")/"}
		settings = []string{"--innodb-flush-log-at-trx-commit=1", "--innodb-flush-method=fsync"}
	} else {
		s.socket = filepath.Join(home, ".s.PGSQL.5432")
		s.server, err = newPostgres(home)
		admin = machine{driver: "postgres", source: postgresSource(home) + " default_transaction_read_only=off"}
		settings = []string{"--fsync=on", "--max_connections=900"}
	}
	check(t, err)

	library := filepath.Join(dir, "stall.so")
	compile := exec.Command("cc", "-shared", "-fPIC", "-o", library, "-x", "c", "-")
	compile.Stdin = strings.NewReader(stallLibrary)
	outputOf(t, compile)
	plainCommand := s.command
	s.command = func() *exec.Cmd {
		c := plainCommand()
		c.Args = append(c.Args, settings...)
		c.Env = append(os.Environ(), "LD_PRELOAD="+library, "STALL="+s.stallFile)
		return c
	}
	check(t, s.start())
	t.Cleanup(s.stop)
	s.admin = admin.db(t)
	proctest.Await(t, "the database", func() bool { return s.admin.Ping() == nil })
	return s
}

func (s *faultServer) exec(statements ...string) error {
	for _, statement := range statements {
		if _, err := s.admin.Exec(statement); err != nil {
			return err
		}
	}
	return nil
}

// sessions returns the IDs of the connections of each cell's schema.
func (s *faultServer) sessions() (map[string][]string, error) {
	query := "SELECT application_name, pid FROM pg_stat_activity WHERE application_name LIKE 'cell%'"
	if s.isMySQL {
		query = "SELECT db, id FROM information_schema.processlist WHERE db LIKE 'cell%'"
	}
	rows, err := s.admin.Query(query)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	sessions := map[string][]string{}
	for rows.Next() {
		var schema, id string
		if err := rows.Scan(&schema, &id); err != nil {
			return nil, err
		}
		sessions[schema] = append(sessions[schema], id)
	}
	return sessions, rows.Err()
}

// sampleConnections asks the server, because it may keep a connection that its client has closed.
func (s *faultServer) sampleConnections(duration time.Duration) {
	for begin := time.Now(); time.Since(begin) < duration; time.Sleep(sampleInterval) {
		sessions, _ := s.sessions() // a server that is down has none
		for schema, ids := range sessions {
			s.held[schema] = max(s.held[schema], len(ids))
		}
	}
}

func (s *faultServer) stallDisk() error  { return os.WriteFile(s.stallFile, nil, 0o644) }
func (s *faultServer) resumeDisk() error { return os.Remove(s.stallFile) }

func (s *faultServer) shutDown() error {
	signal := syscall.SIGINT
	if s.isMySQL {
		signal = syscall.SIGTERM
	}
	return errors.Join(s.process.Process.Signal(signal), s.process.Wait())
}

// forbidWrites and allowWrites also apply to the open connections.
func (s *faultServer) forbidWrites() error {
	return s.exec("ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()")
}

func (s *faultServer) allowWrites() error {
	return s.exec("ALTER SYSTEM RESET default_transaction_read_only", "SELECT pg_reload_conf()")
}

// allowNewWriters lets new connections write, whatever the open ones may do.
func (s *faultServer) allowNewWriters() error {
	if s.isMySQL {
		return s.exec("SET GLOBAL tx_read_only = 0")
	}
	return s.exec("ALTER ROLE fence SET default_transaction_read_only = off")
}

// switchOver makes only the open connections read-only.
func (s *faultServer) switchOver() error { return errors.Join(s.allowNewWriters(), s.forbidWrites()) }

// reconnectReadOnly closes the connections, and makes new ones read-only, as at a standby.
func (s *faultServer) reconnectReadOnly() error {
	if !s.isMySQL {
		return s.exec("ALTER ROLE fence SET default_transaction_read_only = on",
			"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name LIKE 'cell%'")
	}
	if err := s.exec("SET GLOBAL tx_read_only = 1"); err != nil {
		return err
	}
	sessions, err := s.sessions()
	for _, ids := range sessions {
		for _, id := range ids {
			_ = s.exec("KILL " + id) // its client may have closed it
		}
	}
	return err
}
