package state

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

// frameworks has the programs of a Python with the current FastAPI and Django. make statetools installs it.
var frameworks = proctest.RepoPath(".ci/cache/frameworks/bin")

// cartServices has the command of one service for each class.
var cartServices = map[string][]string{
	"express": {"node", testDir + "/services/carts.js", "{port2}"},
	"fastapi": {frameworks + "/python", "-m", "uvicorn", "carts_fastapi:app", "--port", "{port2}", "--log-level", "warning"},
	"flask":   {python, "-m", "gunicorn", "--threads", "16", "--bind", "127.0.0.1:{port2}", "carts_flask:app"},
}

// The manual's services pass berth fault app.
func TestFaultApp(t *testing.T) {
	t.Parallel()
	for name, command := range cartServices {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := proctest.New(t)
			address := newProxy(t, startPostgres(t)).address.String()
			p := original.withLibrary(l.Berth("fault", slices.Concat(
				[]string{"fault", "app", "-o", "json", "--database", address},
				[]string{"--write", "POST /carts/{key} {value}", "--read", "GET /carts/{key}"},
				[]string{"--", "env", "DATABASE_URL=postgres://test@{database}/postgres?sslmode=disable"},
				[]string{proctest.Binary(t), "agent", "--name", "{name}", "--listen", "{listen}", "--upstream", "127.0.0.1:{port2}"},
				[]string{"--route", "cart=/carts/{key}", "--shutdown-delay", "200ms", "--"},
				command,
			)...))
			var out strings.Builder
			p.Cmd.Stdout = &out
			select {
			case <-p.Start().Done():
			case <-time.After(15 * time.Minute): // Status then fails
			}

			status := p.Status()
			var got struct{ Verdict string }
			if err := json.Unmarshal([]byte(out.String()), &got); err != nil || status != 0 || got.Verdict != "passed" {
				t.Errorf("got exit status %d, want 0 and the verdict passed:\n%s", status, &out)
			}
			t.Log(p.Log())
		})
	}
}

// The manual's room broadcasts what it has stored, and closes all its sockets after a StateError.
func TestRoom(t *testing.T) {
	t.Parallel()
	l := proctest.New(t)
	postgres := startPostgres(t)
	url := "DATABASE_URL=postgres://test@" + newProxy(t, postgres).address.String() + "/postgres"
	room := func(port string) []string { return []string{"env", url, "node", testDir + "/services/room.js", port} }
	l.StartServers(1, "--member-ttl=1m")
	agents := l.StartAgents(2, room, "--route", "room=/rooms/{key}")

	join := func(name string, through *proctest.Agent, key string) (*proctest.Process, io.Writer) {
		p := l.Command(name, "node", testDir+"/subject/roomclient.js", "ws://"+through.Listen+"/rooms/"+key)
		input, err := p.Cmd.StdinPipe()
		l.Must(err)
		p.Start().AwaitOutput(`{"lines":`)
		return p, input
	}
	ann, asAnn := join("ann", agents[0], "a")
	bob, _ := join("bob", agents[1], "a")
	elsewhere, _ := join("elsewhere", agents[0], "b")
	fmt.Fprintln(asAnn, "hello")
	bob.AwaitOutput(`{"lines":["hello"]}`)

	_, err := postgres.Exec(`UPDATE berth_state SET version = version + 1, value = '{"lines":["edited"]}'`)
	l.Must(err)
	fmt.Fprintln(asAnn, "lost")
	ann.AwaitOutput("closed with 1011")
	bob.AwaitOutput("closed with 1011")

	again, _ := join("bob-again", agents[1], "a")
	again.AwaitOutput(`{"lines":["edited"]}`)
	if got, want := elsewhere.Log(), `{"lines":[]}`+"\n"; got != want {
		t.Errorf("another room has received %q, want %q", got, want)
	}
}
