package bench

import (
	"database/sql"
	"flag"
	"fmt"
	"log"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	_ "github.com/lib/pq"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/slowdisk"
)

var role = flag.String("role", "", "set by package slowdisk for its own process")

var ownDisk = flag.Bool("own-disk", false, "syncs take the time of the machine's disk, instead of 2 ms")

func TestMain(m *testing.M) {
	flag.Parse()
	if *role != slowdisk.Role {
		m.Run()
	} else if err := slowdisk.Serve(int32(syscall.Stdin)); err != nil {
		log.Fatal(err)
	}
}

const instances = 3

// site is PostgreSQL and berth's servers, whose syncs take 2 ms.
type site struct {
	lab *proctest.Lab
	db  *sql.DB
	url string

	version
	diskPID int             // of the process that delays the syncs
	isWarm  map[string]bool // by the address of an instance that has had a load
}

func newSite(b *testing.B) *site { return startSite(b, current(b), slowDownDisk(b)) }

// slowDownDisk delays the syncs of the sites that the calling goroutine starts. It returns the ID of the
// process that does so.
func slowDownDisk(b *testing.B) (pid int) {
	runtime.LockOSThread() // for ever, because only this thread's children get the slow disk
	if *ownDisk {
		return 0
	}
	delayer, err := slowdisk.Start()
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = delayer.Kill() })
	return delayer.PID()
}

func startSite(b *testing.B, v version, diskPID int) *site {
	l := proctest.New(b)
	l.Binary = v.berth
	s := &site{lab: l, version: v, diskPID: diskPID, isWarm: map[string]bool{}}
	source := proctest.StartPostgres(b, "fsync=on", "max_connections=300")
	for _, server := range l.NewServers(3, "--member-ttl=30s") {
		server.Cmd.Args = append(server.Cmd.Args, s.issue(server.Name, "--host=127.0.0.1")...)
		l.Must(server.StartOnThisThread())
	}

	s.url = "postgres://test@/postgres?" + strings.Fields(source)[0] // host=DIRECTORY
	var err error
	s.db, err = sql.Open("postgres", source)
	l.Must(err)
	b.Cleanup(func() { _ = s.db.Close() })
	_, err = s.db.Exec(`CREATE TABLE documents (identity text COLLATE "C" PRIMARY KEY, value text)`)
	l.Must(err)
	return s
}

// issue issues a certificate, and returns its flags.
func (s *site) issue(name string, flags ...string) []string {
	if p := s.lab.Berth("certs", append([]string{"certs", name}, flags...)...).Start(); p.Status() != 0 {
		s.lab.T.Fatalf("berth certs: %s", p.Log())
	}
	prefix := s.lab.Path("certs/")
	return []string{"--tls-cert", prefix + "/" + name + ".crt", "--tls-key", prefix + "/" + name + ".key", "--tls-ca", prefix + "/ca.crt"}
}

// storedWrites returns the sum of the counts of the carts whose key contains a text.
func (s *site) storedWrites(text string) (sum int64) {
	const query = `SELECT coalesce(sum((value::json ->> 'count')::bigint), 0)
		FROM (SELECT identity, value FROM documents UNION ALL SELECT identity, value FROM berth_state) AS carts
		WHERE strpos(identity, $1) > 0`
	s.lab.Must(s.db.QueryRow(query, text).Scan(&sum))
	return sum
}

// framework is one of the two services.
type framework struct {
	name    string
	program []string
}

func (f framework) command(storage, port, url string) []string {
	return slices.Concat(withLibraries(proctest.RepoPath(".")), f.program, []string{storage, port, url})
}

// withLibraries returns the start of a service's command. Python takes its library from a directory with berth's source.
func withLibraries(source string) []string {
	pythonPath := "PYTHONPATH=" + source + "/state/python:" + os.Getenv("PYTHONPATH")
	return []string{"env", "NODE_ENV=production", "PYTHONDONTWRITEBYTECODE=1", pythonPath}
}

// startStateless starts the instances that lock the row, and returns their addresses.
func (s *site) startStateless(l *proctest.Lab, f framework) (addresses []string) {
	for i := range instances {
		addresses = append(addresses, l.Address())
		l.Command(fmt.Sprint("stateless-", i), f.command("row-lock", proctest.Port(addresses[i]), s.url)...).Start()
	}
	for _, address := range addresses {
		l.AwaitListener("tcp", address)
	}
	return addresses
}

// startAgents starts the instances on berth, with TLS between their agents, and returns their addresses.
func (s *site) startAgents(l *proctest.Lab, f framework, storage string, flags ...string) (addresses []string) {
	kind := f.name + "-" + storage
	l.Servers = s.lab.Servers
	flags = slices.Concat(flags, s.issue(kind, "--role=member"), []string{"--route", kind + "=/carts/{key}"})
	service := func(port string) []string { return f.command(storage, port, s.url) }
	for i := range instances {
		agent := l.NewAgent(fmt.Sprint(kind, "-", i), service, append(flags, "--peer-listen", l.Address())...)
		agent.Start()
		agent.AwaitReady()
		addresses = append(addresses, agent.Listen)
	}
	return addresses
}

// The configurations of HAProxy that the manual recommends.
const (
	roundRobin   = "examples/wallet/deploy/haproxy.cfg"
	learnsOwners = "examples/wallet/deploy/haproxy-owners.cfg"
)

// ownLines are the lines of a configuration that have addresses, or check them.
var ownLines = regexp.MustCompile(`(?m)^ +(bind|server|default-server) .*\n`)

// startBalancer starts HAProxy in front of some instances, and returns its address.
func startBalancer(l *proctest.Lab, sample string, servers []string) []string {
	text, err := os.ReadFile(proctest.RepoPath(sample))
	l.Must(err)
	address := l.Address()
	config := "global\n    maxconn 1000\n" + ownLines.ReplaceAllString(string(text), "") + "    bind " + address + "\n"
	for i, server := range servers {
		config += fmt.Sprintf("    server s%d %s\n", i, server)
	}
	name := "haproxy-" + proctest.Port(address)
	l.Must(os.WriteFile(l.Path(name+".cfg"), []byte(config), 0o600))
	l.Command(name, "/usr/sbin/haproxy", "-db", "-f", name+".cfg").Start()
	l.AwaitListener("tcp", address)
	return []string{address}
}
