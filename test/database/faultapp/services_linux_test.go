package faultapp

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
)

var runs = flag.Int("runs", 1, "runs of each service")

// Each of these functions returns the arguments of berth fault app for a service.

func (r *rig) notes(address, source, bug string) []string {
	return []string{
		"--write", "POST /notes/{key} {value}", "--read", "GET /notes/{key}", "--database", address,
		"--", r.build("test/database/faultapp/notes"), "-listen", "{listen}", "-database", source, "-bug", bug,
	}
}

func postgresNotes(r *rig, bug string) []string { return r.notes(r.postgres, r.postgresURL(), bug) }

func mariadbNotes(r *rig, bug string) []string {
	return r.notes(r.mariadb, "root@tcp({database})/"+r.newSchema(r.mariaDB), bug)
}

func (r *rig) agent(redis string, rest ...string) []string {
	return append([]string{
		"--write", "POST /counters/{key}", "--read", "GET /counters/{key}", "--database", redis,
		"--", proctest.Binary(r.T), "agent", "--name", "{name}", "--listen", "{listen}", "--upstream", "127.0.0.1:{port2}",
		"--route", "counter=/counters/{key}", "--shutdown-delay", "200ms",
	}, rest...)
}

var tallyScript = proctest.RepoPath("test/agent/services/tally/server.js")

// tally reloads a key for each epoch, which --idle-timeout declares. Without that flag, the agent would restart
// the service when a key returns, and so hide the bug stale-cache.
func tally(r *rig, bug string) []string {
	return r.agent(r.redis, "--idle-timeout", "10m", "--", "node", tallyScript, "{port2}", "redis://{database}", bug)
}

func pythonCounter(r *rig, bug string) []string {
	r.Must(os.CopyFS(r.Dir, os.DirFS(proctest.RepoPath("examples/counter"))))
	if bug == "unstored-token" {
		script := strings.Replace(r.Read("fence.lua"), "redis.call('SET', KEYS[1], token)", "", 1)
		r.Must(os.WriteFile(r.Path("fence.lua"), []byte(script), 0o644))
	}
	return r.agent(r.redis, "--hooks", "/berth", "--", "/usr/bin/python3", "counter.py", "--port", "{port2}", "--redis", "redis://{database}")
}

func cart(r *rig, _ string) []string {
	return []string{
		"--write", "POST /carts/{key} {value}", "--read", "GET /carts/{key}", "--database", r.postgres,
		"--", r.build("examples/cart"), "-berth", "{server}", "-listen", "{listen}", "-postgres", r.postgresURL(),
	}
}

func wallet(r *rig, _ string) []string {
	const logIn = `password=$(printf $KEY | openssl dgst -sha256 -hmac wallets -r | cut -c -64)
		echo "Authorization: Basic $(printf $KEY:$password | base64 -w 0)"`
	return []string{
		"--write", `POST /wallets/{key}/payments {"to":"bob{run}","amount":1}`, "--header", "Idempotency-Key: {value}",
		"--read", "GET /wallets/{key}/balance", "--count", `"sent":(\d+)`, "--prepare", logIn, "--database", r.postgres,
		"--", "env", "BERTH_LISTEN={listen}", "BERTH_PEER_LISTEN=127.0.0.1:{port2}", "BERTH_ADMIN_LISTEN=127.0.0.1:{port3}",
		"WALLET_SECRET=wallets", "DATABASE_URL=" + r.postgresURL(), r.build("examples/wallet"),
	}
}

const correct = "correct"

// services has the slowest first.
var services = []struct {
	name         string
	args         func(r *rig, bug string) []string
	bug, foundBy string
}{
	{"cart", cart, correct, ""},
	{"wallet", wallet, correct, ""},
	{"python", pythonCounter, correct, ""},
	{"tally", tally, correct, ""},
	{"postgres", postgresNotes, correct, ""},
	{"mariadb", mariadbNotes, correct, ""},
	{"python", pythonCounter, "unstored-token", "freeze"},
	{"postgres", postgresNotes, "no-fence", "reset"},
	{"postgres", postgresNotes, "check-then-write", "reset"},
	{"postgres", postgresNotes, "load-before-claim", "partition"},
	{"postgres", postgresNotes, "rows-ignored", "partition"},
	{"postgres", postgresNotes, "ack-before-write", "kill"},
	{"mariadb", mariadbNotes, "load-before-claim", "freeze"},
	{"tally", tally, "no-fence", "reset"},
	{"tally", tally, "no-order", "reset"},
	{"tally", tally, "increment", "reset"},
	{"tally", tally, "stale-cache", "move"},
	{"tally", tally, "save-at-shutdown", "concurrent"},
	{"tally", tally, "no-queue", "concurrent"},
}

func TestServices(t *testing.T) {
	t.Parallel()
	d := startDatabases(t)
	long := longtest.Full()
	seed := testseed.Get(t)
	sample := int(seed % 6)
	for i, s := range services {
		// That bug shows only in a race, so a run may miss it.
		sampled := i%6 == sample && s.bug != "unstored-token"
		if !long && !sampled {
			continue
		}
		for n := range *runs {
			t.Run(fmt.Sprint(s.name, "-", s.bug, "-", n), func(t *testing.T) {
				t.Parallel()
				r := d.newRig(t)
				args := s.args(r, s.bug)
				status, verdict := 8, "failed"
				if s.bug == correct {
					status, verdict = 0, "passed"
					third := seed / 6
					if s.name == "cart" || s.name == "wallet" {
						third %= 2 // their freeze, the last third, can take minutes
					}
					args = withSampleOfFaults(args, third)
				} else if !long {
					args = withFlags(args, "--faults", s.foundBy)
				}
				r.wantVerdict(args, status, verdict)
			})
		}
	}
}

// wantVerdict runs the test of a service, and then checks its history again.
func (r *rig) wantVerdict(args []string, status int, verdict string) result {
	got := r.run(args...)
	if got.Status != status || got.Verdict != verdict {
		r.T.Errorf("got %+v, want exit status %d and %q", got, status, verdict)
	}
	if again := r.Berth("check", "check", "berth-faults/latest").Start().Status(); again != status {
		r.T.Errorf("berth check: exit status %d, want %d", again, status)
	}
	return got
}

// withFlags adds flags to the arguments of berth fault app. They override the earlier ones.
func withFlags(args []string, flags ...string) []string {
	return slices.Insert(args, slices.Index(args, "--"), flags...)
}
