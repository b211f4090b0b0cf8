package state

import (
	"os"
	"strings"
	"testing"

	"github.com/berth/berth/internal/proctest"
)

// reloadingServices has a development server for each class. Each runs the file main of its directory,
// which imports one of expiryServices. Flask's parent process imports it too.
var reloadingServices = map[string]struct {
	file, code string
	command    proctest.Service
}{
	"express": {"main.mjs", `import { appendFileSync } from "node:fs";
import "` + testDir + `/services/expiry.js";
appendFileSync("starts.txt", "VERSION\n");
`, func(port string) []string { return []string{"node", "--watch", "main.mjs", port} }},

	"fastapi": {"main.py", "from expiry_fastapi import app\nprint('VERSION', file=open('starts.txt', 'a'), flush=True)\n",
		func(port string) []string {
			return []string{frameworks + "/python", "-m", "uvicorn", "main:app", "--reload", "--port", port, "--log-level", "warning"}
		}},

	"flask": {"main.py", "from expiry_flask import app\nprint('VERSION', file=open('starts.txt', 'a'), flush=True)\n",
		func(port string) []string {
			return []string{python, "-m", "flask", "--app", "main", "run", "--reload", "--port", port}
		}},
}

// The next process of a reloading server takes over the keys and their deadlines.
func TestLink_Reload(t *testing.T) {
	t.Parallel()
	for name, service := range reloadingServices {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t, name, 1)
			write := func(version string) {
				s.Must(os.WriteFile(s.Path(service.file), []byte(strings.ReplaceAll(service.code, "VERSION", version)), 0o644))
			}
			write("first")
			// A slow reload must not count as a service that has failed.
			s.startInstances(1, service.command, "--health-interval=1m", "--idle-timeout=1h")
			s.send("POST", "/carts/1", "tea")
			s.awaitExpiry()

			write("second")
			proctest.Await(t, "the server does not reload", func() bool { return strings.Contains(s.Read("starts.txt"), "second") })
			s.send("POST", "/carts/1", "fig")
			s.awaitExpiry()
			if got := s.agents[0].Log(); strings.Contains(got, "refusing") || strings.Contains(got, "will be restarted") {
				t.Errorf("the agent has refused or restarted the service:\n%s", got)
			}
		})
	}
}

// A deadline that precedes the first request runs in the worker, although a helper has opened a newer link.
func TestLink_ForkedHelper(t *testing.T) {
	t.Parallel()
	s := newShop(t, "flask", 1)
	s.Must(os.WriteFile(s.Path("main.py"), []byte(`import multiprocessing, os, expiry_flask
from expiry_flask import app
worker, has_restarted = os.getpid(), os.path.exists("restarted")
def release_stock(_):
    assert has_restarted
    print("worker" if os.getpid() == worker else "helper", file=open("callers.txt", "a"), flush=True)
expiry_flask.release_stock = release_stock
helpers = multiprocessing.get_context("fork").Pool(1)
`), 0o644))
	s.startInstances(1, func(port string) []string {
		return []string{python, "-m", "gunicorn", "--threads", "4", "--bind", "127.0.0.1:" + port, "main:app"}
	}, "--shutdown-delay=0")
	s.send("POST", "/carts/1", "tea")
	s.Must(os.WriteFile(s.Path("restarted"), nil, 0o644))
	s.rollOut(0)
	s.awaitExpiry()
	if got := s.Read("callers.txt"); !strings.Contains(got, "worker") || strings.Contains(got, "helper") {
		t.Errorf("on_deadline has run in %q, want only the worker", got)
	}
}

// gunicorn's gevent worker patches threads and sockets after the fork, unless the application has done that
// earlier. In both cases, it serves requests, and gets a deadline that precedes its first request.
func TestLink_PreloadedGevent(t *testing.T) {
	t.Parallel()
	for name, prelude := range map[string]string{"worker": "", "application": "from gevent import monkey; monkey.patch_all()\n"} {
		t.Run("patched by the "+name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t, "flask", 1)
			s.Must(os.WriteFile(s.Path("main.py"), []byte(prelude+`import os, expiry_flask
from expiry_flask import app
has_restarted = os.path.exists("restarted")
def release_stock(_):
    assert has_restarted
expiry_flask.release_stock = release_stock
`), 0o644))
			s.startInstances(1, func(port string) []string {
				return []string{python, "-m", "gunicorn", "--preload", "-k", "gevent", "--bind", "127.0.0.1:" + port, "main:app"}
			}, "--shutdown-delay=0")
			s.send("POST", "/carts/1", "tea")
			s.Must(os.WriteFile(s.Path("restarted"), nil, 0o644))
			s.rollOut(0)
			s.awaitExpiry()
			if got := s.agents[0].Log(); strings.Contains(got, "berth-state link") {
				t.Errorf("the link's thread has failed:\n%s", got)
			}
		})
	}
}

// A script that opens a State beside the service exits by itself, and needs no close.
func TestLink_ScriptExits(t *testing.T) {
	t.Parallel()
	p := newProjectOn(t, startPostgres(t))
	p.write("script.mjs", `import pg from "pg";
import { State } from "berth-state";
const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
const carts = await State.open(pool, "cart", {});
await carts.get({ "berth-identity": "cart/1", "berth-epoch": "1" });
await pool.end();
console.log("finished");
`)
	p.write("script.py", `import asyncio, os, asyncpg, psycopg
from berth_state import AsyncState, State
url = os.environ["DATABASE_URL"]
carts = State(lambda: psycopg.connect(url), "cart", {})
carts.get({"berth-identity": "cart/1", "berth-epoch": "1"})
async def main():
    async with asyncpg.create_pool(url, min_size=1) as pool:
        notes = await AsyncState.open(pool, "note", {})
        await notes.get({"berth-identity": "note/1", "berth-epoch": "1"})
asyncio.run(main())
print("finished")
`)
	p.run("node script.mjs", "finished", "BERTH_LINK_URL="+linkURL())
	p.run("script", "finished", "BERTH_LINK_URL="+linkURL())
}
