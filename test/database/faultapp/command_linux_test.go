package faultapp

import (
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"io/fs"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/berth/berth/internal/proctest"
)

const token = "t0psecret"

func TestCommand(t *testing.T) {
	t.Parallel()
	d := startDatabases(t)
	for name, test := range map[string]func(*rig){
		"a failure teaches":          testFailure,
		"saving on SIGTERM":          testSavingOnSIGTERM,
		"two workers":                wantAdvice("two-workers", "several worker processes"),
		"a value that is not stored": wantAdvice("save-at-shutdown", "or has not stored it"),
		"TLS to the database":        testTLS,
		"a bypassed proxy":           testBypass,
		"SIGINT":                     func(r *rig) { testSignal(r, syscall.SIGINT) },
		"SIGKILL":                    func(r *rig) { testSignal(r, syscall.SIGKILL) },
		"no such program":            wantRejected(command("./missing", "{listen}"), "cannot start app-1", "no such file"),
		"an early exit":              wantRejected(command("sh", "-c", "echo no config; exit 3", "{listen}"), "exit status 3", "no config"),
		"a wrong write":              wantRejected(flags("--write", "POST /note/{key} {value}"), "--write fails", "check the path"),
		"a wrong read":               wantRejected(flags("--read", "GET /note/{key}"), "--read does not show the writes", "status 404"),
		"a wrong token":              wantRejected(flags("--header", "Authorization: Bearer "+token), "status 401", "credentials", "app-1"),
		"a small epoch":              wantRejected(func(r *rig) []string { return postgresNotes(r, "small-epoch") }, "out of range"),
		"a failed prepare":           wantRejected(flags("--prepare", "echo no login >&2; false"), "--prepare", "no login"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := d.newRig(t)
			test(r)
			r.wantNoSecrets()
		})
	}
}

func (r *rig) wantText(text string, parts ...string) {
	r.T.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			r.T.Errorf("got %q, want it to contain %q", text, part)
		}
	}
}

// wantNoSecrets searches the output and the run directory.
func (r *rig) wantNoSecrets() {
	r.Must(fs.WalkDir(os.DirFS(r.Dir), ".", func(name string, _ fs.DirEntry, err error) error {
		if text := r.Read(name); strings.Contains(text, token) || strings.Contains(text, password) {
			r.T.Errorf("%s has a secret", name)
		}
		return err
	}))
	if strings.Contains(r.Read("berth-faults/latest/report.html"), "<b>wrong token") {
		r.T.Error("the report has a response as HTML, want it as text")
	}
}

func command(words ...string) func(*rig) []string {
	return func(*rig) []string { return append([]string{"--write", "POST /{key}", "--"}, words...) }
}

func flags(words ...string) func(*rig) []string {
	return func(r *rig) []string { return withFlags(postgresNotes(r, correct), words...) }
}

func wantRejected(args func(*rig) []string, message ...string) func(*rig) {
	return func(r *rig) {
		p := r.command(args(r)...).Start()
		if status := r.wait(p); status != 2 {
			r.T.Errorf("exit status %d, want 2", status)
		}
		r.wantText(p.Log(), message...)
	}
}

func testFailure(r *rig) {
	args := append(postgresNotes(r, "no-fence"), "-token", token)
	p := r.command(withFlags(args, "--faults", "move,reset", "--header", "Authorization: "+token)...).Start()
	if status := r.wait(p); status != 8 {
		r.T.Fatalf("exit status %d, want 8", status)
	}
	r.wantText(p.Log(), "writes new keys to the database at "+r.postgres)
	for _, text := range []string{p.Log(), r.Read("berth-faults/latest/report.html")} {
		r.wantText(text, "was acknowledged at", "the held statement reaches the database", "usual cause",
			"fencing.md#rules-for-your-own-store", "berth fault app --faults reset ")
	}

	// The command works as it is printed, because the header and the flag have the same mask.
	line := regexp.MustCompile(`to repeat: (.*)`).FindStringSubmatch(p.Log())[1]
	again := r.Command("again", "sh", "-c", line)
	again.Cmd.Env = append(again.Cmd.Env, "PATH="+filepath.Dir(r.Binary))
	if status := r.wait(again.Start()); status != 8 {
		r.T.Errorf("%s: exit status %d, want 8", line, status)
	}
}

// wantAdvice runs the first experiment on a bug that has nothing to do with its faults.
func wantAdvice(bug, advice string) func(*rig) {
	return func(r *rig) {
		p := r.command(withFlags(tally(r, bug), "--faults", "concurrent")...).Start()
		// The control may already notice the bug.
		if status := r.wait(p); status != 8 && status != 2 {
			r.T.Errorf("exit status %d, want a failure", status)
		}
		r.wantText(regexp.MustCompile(`(?m)^(usual cause|error): .*`).FindString(p.Log()), advice)
	}
}

func testSavingOnSIGTERM(r *rig) {
	// A long lease, because this service does lose writes if a busy machine costs it the lease.
	if got := r.run(withFlags(tally(r, "save-at-shutdown"), "--faults", "deploy", "--lease", "20s")...); got.Status != 0 {
		r.T.Errorf("got %+v, want a pass", got)
	}
}

func (r *rig) wantInconclusive(args []string, advice string) {
	got := r.run(withFlags(args, "--faults", "move,partition")...)
	if got.Status != 1 || got.Verdict != "inconclusive" || got.Experiments[0].Verdict != "passed" {
		r.T.Errorf("got %+v, want exit status 1, and a pass only for move", got)
	}
	r.wantText(got.Why, "no write could be delayed", advice)
}

func testBypass(r *rig) {
	direct := strings.Replace(r.postgresURL(), "{database}", r.postgres, 1)
	r.wantInconclusive(r.notes(r.postgres, direct, correct), "bypasses the proxy")
}

func testTLS(r *rig) {
	donor := httptest.NewTLSServer(nil) // of a certificate for 127.0.0.1
	donor.Close()
	r.Must(os.WriteFile(r.Path("ca.pem"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: donor.Certificate().Raw}), 0o644))
	listener, err := tls.Listen("tcp", "127.0.0.1:0", donor.TLS)
	r.Must(err)
	address := relay(r.T, listener, "tcp", r.redis)
	args := r.agent(address, "--", "env", "NODE_EXTRA_CA_CERTS=ca.pem", "node", tallyScript, "{port2}", "rediss://{database}")
	r.wantInconclusive(args, "uses TLS")
}

// testSignal ends a run whose service starts through npm, and leaves a daemon.
func testSignal(r *rig, signal syscall.Signal) {
	manifest := fmt.Sprintf(`{"scripts": {"start": %q}}`, "setsid --fork sleep 600; node "+tallyScript)
	r.Must(os.WriteFile(r.Path("package.json"), []byte(manifest), 0o644))
	p := r.command(r.agent(r.redis, "--", "npm", "start", "{port2}", "redis://{database}")...).Start()
	proctest.Await(r.T, "the first instance is not ready", func() bool {
		_, err := os.Stat(r.Path("berth-faults/latest/members/app-2/stdout.log"))
		return err == nil
	})
	p.Signal(signal)
	if signal == syscall.SIGKILL {
		proctest.Await(r.T, "processes are left", func() bool { return len(r.Running()) == 0 })
	} else if status := r.wait(p); status != 130 {
		r.T.Errorf("exit status %d, want 130", status)
	}
}
