package state

import (
	"strings"
	"testing"

	"github.com/berth/berth/internal/proctest"
)

// The chat of docs/jobs.md runs as it is printed, on the store in memory.
func TestRecipes_Jobs(t *testing.T) {
	t.Parallel()
	page := &section{t: t, text: readFile(t, proctest.RepoPath("docs/jobs.md")), read: map[string]bool{}}
	const want = `answers to why, and a balance of -1`

	p := newProject(t)
	p.write("chat.mjs", strings.Join([]string{chatHeadJS, page.block("js"), page.block("js"), chatTailJS}, "\n"))
	p.run("node chat.mjs", want)
	p.write("chat.py", strings.Join([]string{chatHeadPython, page.block("python"), chatTailPython}, "\n"))
	p.run("chat", want)
}

const chatHeadJS = `
import { State } from "berth-state";
import { headersFor, memory, runJobs } from "berth-state/testing";

const pool = memory();
const model = async (question) => "answers to " + question;
const routes = {};
const app = { post: (_, route) => (routes.post = route), get: (_, route) => (routes.get = route) };
`

const chatTailJS = `
const req = { headers: headersFor("chat/1"), body: { user: "ann", question: "why" } };
await routes.post(req, { sendStatus() {} });
const waiting = routes.get(req, { json: (lines) => lines });
await runJobs(pool);
const { balance } = await wallets.get(headersFor("wallet/ann"));
console.log(await waiting + ", and a balance of " + balance);
`

const chatHeadPython = `
from collections.abc import Callable
from typing import Any

from berth_state.testing import headers_for, memory, run_jobs

Chat = Wallet = dict[str, Any]
connect = memory()

def model(question: str, idempotency_key: str) -> str:
    return "answers to " + question
`

const chatTailPython = `
ask(headers_for("chat/1"), "ann", "why")
run_jobs(connect)
[line] = chats.get(headers_for("chat/1"))["lines"]
print(line + ", and a balance of", wallets.get(headers_for("wallet/ann"))["balance"])
`
