package compat

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// checkOutput runs the same command lines with both versions, and compares exit statuses, error
// reasons, JSON fields and metrics. It also runs each version's client against the other's servers.
func checkOutput(t *testing.T, release, tree *version) {
	var online, metrics, offline [4]facts
	var passed [4]bool
	var runs sync.WaitGroup
	pairs := [][2]*version{{release, release}, {tree, tree}, {tree, release}, {release, tree}}
	name := func(i int) string { return pairs[i][0].name + " with servers of " + pairs[i][1].name }
	for i, pair := range pairs {
		runs.Go(func() {
			passed[i] = t.Run(name(i), func(t *testing.T) {
				c := newCluster(t)
				c.runsTree = slices.Contains(pair[:], tree)
				online[i], metrics[i] = observeCluster(c, pair[0], pair[1])
				observeJobs(t, pair[0], pair[1], c.runsTree, online[i])
				if pair[0] == pair[1] {
					offline[i] = observeOffline(c, pair[0])
				}
			})
		})
	}
	runs.Wait()
	if !passed[0] {
		return // there is nothing to compare with
	}
	for i := 1; i < len(pairs); i++ {
		if online[i] == nil { // the run has failed
			continue
		}
		want, got := online[0], online[i]
		if pairs[i][0] == release { // so that listing its breaks hides none of the tree's client
			want, got = ofOldClient(want), ofOldClient(got)
		}
		expect(t, "output", "output of "+name(i), want, got, 500)
	}
	if offline[1] != nil {
		expect(t, "output", "metrics", metrics[0], metrics[1], 60)
		expect(t, "output", "output of commands without a cluster", offline[0], offline[1], 300)
	}
}

func ofOldClient(f facts) facts {
	marked := facts{}
	for fact := range f {
		marked.add("old client: %s", fact)
	}
	return marked
}

func observeCluster(c *cluster, client, servers *version) (out, metrics facts) {
	t := c.t
	out, metrics = facts{}, facts{}
	c.useTLS(servers)
	// Slow elections and long leases keep the leader and the members in place on a busy machine.
	addShape(t, out, "serve", c.serveAll(servers, "--timing=wan", "--member-ttl=10m", "--read-lease=500ms"))
	if client == servers {
		observeExport(c, client, metrics)
	}
	out.add("host exits with %d after SIGTERM", c.host(client, "m0", out).stop(syscall.SIGTERM))
	c.host(client, "m1", out)
	c.host(client, "m2", out)
	runScript(c, client, out, "testdata/online.txt", c.clientFlags())
	observeMetrics(c, c.servers[:2], metrics) // the script has removed the third
	for _, s := range c.servers[:2] {
		out.add("serve exits with %d after SIGTERM", s.stop(syscall.SIGTERM))
	}
	return out, metrics
}

// observeJobs adds the output of berth job, which needs a service with jobs. The service has the servers' version.
func observeJobs(t *testing.T, client, servers *version, runsTree bool, out facts) {
	c := newCluster(t)
	c.runsTree = runsTree
	startLedgerServer(c, servers, "10m")
	s := newLedgerSite(c)
	s.variables = append(s.variables, "LEDGER=faulty")
	service := s.newInstance("go", "go")
	s.run(servers, service)
	now := time.Now()
	must(t, s.order(service, "distant", order{Line: "distant job", At: now.AddDate(1, 0, 0).UnixMilli()}))
	must(t, s.order(service, "failing", order{Line: "hard job", At: now.UnixMilli()}))
	eventually(t, "the job's failure", func() error {
		if jobs := s.rows()["go/failing"].header.Jobs; len(jobs) != 1 || jobs[0].Tries == 0 {
			return fmt.Errorf("got %+v, want a failed job", jobs)
		}
		return nil
	})
	runScript(c, client, out, "testdata/jobs.txt", c.clientFlags())
}

// observeMetrics adds the metrics of the servers. Only a leader reports those of the rebalancer, after
// its first step, so the function scrapes again while the leader changes.
func observeMetrics(c *cluster, servers []*server, metrics facts) {
	eventually(c.t, "scrape the leader", func() error {
		for _, s := range servers {
			b, err := c.get(s, "/metrics")
			if err != nil {
				return err
			}
			addMetrics(metrics, string(b))
		}
		if fact := "berth_rebalancer_paused is a gauge"; !metrics[fact] {
			return fmt.Errorf("no server reports that %s", fact)
		}
		return nil
	})
}

// host starts a member and adds the shape of its output to f.
func (c *cluster) host(v *version, name string, f facts, env ...string) *process {
	cmd := c.command(v.berth(), append([]string{"host", "-o", "json", "--until-eof=3",
		"--name", name, "--kinds=cart,room", "--label=zone=a", "--capacity=1000"}, c.clientFlags()...)...)
	cmd.Env = append(cmd.Env, env...)
	p := start(c.t, cmd)
	addShape(c.t, f, "host", p.next())
	return p
}

// observeExport adds the metrics that berth host sends over OTLP, and checks the OTEL_ variables.
func observeExport(c *cluster, v *version, metrics facts) {
	for env, want := range map[string]bool{
		"OTEL_EXPORTER_OTLP_ENDPOINT=URL":                            true,
		"OTEL_EXPORTER_OTLP_METRICS_ENDPOINT=URL":                    true,
		"OTEL_EXPORTER_OTLP_ENDPOINT=URL OTEL_METRICS_EXPORTER=none": false,
		"OTEL_EXPORTER_OTLP_ENDPOINT=URL OTEL_SDK_DISABLED=true":     false,
	} {
		url, received := startCollector(c.t)
		c.host(v, "exporter", facts{}, strings.Fields(strings.Replace(env, "URL", url, 1))...).stop(syscall.SIGTERM)
		names := regexp.MustCompile(`berth_\w+`).FindAll(received(), -1)
		if (len(names) > 0) != want {
			c.t.Errorf("with %s, host exported the metrics %q", env, names)
		}
		for _, name := range names {
			metrics.add("host exports %s", name)
		}
	}
}

func observeOffline(c *cluster, v *version) facts {
	f := facts{}
	c.t.Cleanup(func() { _ = c.command(v.berth(), "dev", "stop", "--data-dir=xdg/berth/dev").Run() })
	runScript(c, v, f, "testdata/offline.txt", nil)
	must(c.t, walkJSON(output(c.t, c.command(v.berth(), "explain", "-o", "jsonl")), func(path string, value any) {
		if e, ok := value.(map[string]any); ok && path == "" {
			f.add("reason %v has code %v, retry %v, exit status %v",
				e["reason"], e["code"], e["retry"], e["exitStatus"])
		}
	}))
	if !f["reason NOT_PLACED has code NotFound, retry false, exit status 3"] {
		c.t.Error("berth explain does not list NOT_PLACED as before")
	}
	return f
}

// runScript runs the command lines of a file and adds the shape of their output to f.
//
// A line is the allowed exit statuses (0, or 0|8), any VARIABLE=value, and berth's arguments, which
// follow "-o json" and flags. ${.a.b} is the value that the field had in the latest output with
// such a field, ${closed} is an address where nothing listens, ${testdata} is that directory, and a
// word in 'quotes' is literal.
func runScript(c *cluster, v *version, f facts, path string, flags []string) {
	t := c.t
	values := map[string]string{"closed": freeAddress(t), "dir": c.dir, "testdata": abs(t, "testdata")}
	stdin := "" // enough identities that every member owns some, whatever the cluster's seed
	for i := range 40 {
		stdin += fmt.Sprintf("cart/in%d\nroom/in%d\n", i, i)
	}
	for line := range strings.Lines(string(read(t, path))) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		words := scriptWord.FindAllString(line, -1)
		statuses := strings.Split(words[0], "|")
		args, env := append([]string{"-o", "json"}, flags...), []string{}
		for _, word := range words[1:] {
			if word[0] == '\'' {
				word = strings.Trim(word, "'")
			} else {
				word = os.Expand(word, func(name string) string { return values[name] })
			}
			if scriptVariable.MatchString(word) {
				env = append(env, word)
			} else {
				args = append(args, word)
			}
		}
		var stdout, stderr bytes.Buffer
		for attempt := 1; ; attempt++ {
			stdout.Reset()
			stderr.Reset()
			cmd := c.command(v.berth(), args...)
			cmd.Env = append(cmd.Env, env...)
			cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &stdout, &stderr
			err := cmd.Run()
			status := cmd.ProcessState.ExitCode()
			if slices.Contains(statuses, fmt.Sprint(status)) {
				f.add("%s: has that exit status", line)
				break
			}
			// On a busy machine, a command may give up before it has connected, and the cluster of the
			// demo or of a fault test may miss its deadlines.
			mayBeTooSlow := words[1] == "demo" || strings.Contains(stdout.String(), "too slow to judge")
			if retry := status == exitUnavailable || mayBeTooSlow; !retry || attempt == 3 {
				tail := stderr.Bytes()[max(0, stderr.Len()-2000):]
				report := t.Errorf
				if c.runsTree { // the missing fact fails the check, unless the break is intended
					report = t.Logf
				}
				report("%s: %s: got exit status %d (%v)\n%.500s%s", path, line, status, err, &stdout, tail)
				break
			}
		}
		// JSON leaves out zeros, so a field counts if any line of the same command prints it.
		command := strings.TrimSpace(scriptCommand.FindString(line))
		if strings.Contains(line, "-o jsonl") {
			command += " -o jsonl"
		}
		addShape(t, f, command, stdout.Bytes())
		for _, doc := range scriptError.FindAll(stderr.Bytes(), -1) {
			addShape(t, f, line+" (stderr)", doc)
		}
		_ = walkJSON(stdout.Bytes(), func(path string, value any) { values[path] = fmt.Sprint(value) })
	}
}

const exitUnavailable = 4

var (
	scriptWord     = regexp.MustCompile(`'[^']*'|\S+`)
	scriptVariable = regexp.MustCompile(`^[A-Z_]+=`)
	scriptCommand  = regexp.MustCompile(`( [a-z]+\b)+( |$)`)
	scriptError    = regexp.MustCompile(`(?m)^\{.*`)

	// volatile matches fields that appear or not depending on timing, because zeros are left out.
	// All but the last group are protobuf fields, which checkProto covers.
	volatile = regexp.MustCompile(`` +
		`\.read\.(forwardedBy|floor|leaseLeft|grantedBy|grantedTerm|age)$|\.hold\b|` +
		`\.(behind|readLease|leaseLeft|barrier|tombstones|completeIndex|waitsFor|retryAfter)$|` +
		`^\.(spread\.|runs\[\]\.why|histories\[\]\.results\.checkers\[\]\.why)`)
)

// addShape adds the path and type of every field of the JSON documents, and the reason of an error.
func addShape(t *testing.T, f facts, what string, docs []byte) {
	err := walkJSON(docs, func(path string, value any) {
		if strings.HasSuffix(path, ".error.reason") {
			f.add("%s: %s is %v", what, path, value)
		} else if !volatile.MatchString(path) {
			f.add("%s: %s has type %s", what, "$"+path, jsonType(value))
		}
	})
	if err != nil {
		t.Errorf("%s: output is not JSON: %v\n%.300s", what, err, docs)
	}
}

var (
	metricType   = regexp.MustCompile(`(?m)^# TYPE (berth_\w+) (\w+)$`)
	metricSample = regexp.MustCompile(`(?m)^(berth_\w+)\{(.*)\} `)
	metricLabel  = regexp.MustCompile(`(\w+)="([^"]*)"`)
)

// addMetrics adds the names, types and labels of berth's metrics in Prometheus text format. It
// includes the values of labels that have a fixed set of them.
func addMetrics(f facts, text string) {
	for _, m := range metricType.FindAllStringSubmatch(text, -1) {
		f.add("%s is a %s", m[1], m[2])
	}
	for _, m := range metricSample.FindAllStringSubmatch(text, -1) {
		for _, label := range metricLabel.FindAllStringSubmatch(m[2], -1) {
			f.add("%s has label %s", m[1], label[1])
			open := slices.Contains([]string{"server", "version", "cluster", "le"}, label[1])
			open = open || strings.Contains(label[0], " hash ") // of this run's CA
			// A default may depend on the machine, and checkFlags compares those that do not.
			open = open || (m[1] == "berth_setting_info" && label[1] == "value")
			// Only the server that got a failed request has its series, and the script removes a server.
			open = open || (m[1] == "berth_requests_total" && !strings.Contains(m[2], `result="served"`))
			if !open && !strings.Contains(m[1], "_duration_") {
				f.add("%s has %s", m[1], label[0])
			}
		}
	}
}

// startCollector starts a gRPC server that accepts every request. It returns the URL, and a
// function that returns the bytes received.
func startCollector(t *testing.T) (url string, received func() []byte) {
	var mu sync.Mutex
	var all []byte
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body) // a truncated request shows as a missing metric
		mu.Lock()
		defer mu.Unlock()
		all = append(all, b...)
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
		_, _ = w.Write(make([]byte, 5)) // an empty message
	}))
	s.Config.Protocols = &http.Protocols{}
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	s.Start()
	t.Cleanup(s.Close)
	return s.URL, func() []byte {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(all)
	}
}
