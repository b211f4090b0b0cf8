package state

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/longtest"
)

// mutant is a library without one of its rules or errors.
type mutant struct {
	trap     string // the row that must fail
	driver   drivers
	file     string
	old, new string
}

var mutants = []mutant{
	{"hung-statement", pg, "database.js", "connection.close();", "connection.release();"},
	{"hung-statement", mysql2, "mysql.js", "client.destroy()", "client.release()"},
	{"hung-statement", pg, "keys.js", "while (queue[0]?.owner.epoch === owner.epoch) ", ""},
	{"exhausted-pool", pg, "database.js", "(connection) => connection.release()", "() => {}"},
	{"waiting-calls", pg, "keys.js", "queue.length >= WAITING_CALLS_MAX", "false"},
	{"batch-size", pg, "keys.js", "CALL_BYTES + (text?.length ?? 0)", "CALL_BYTES"},
	{"value-size", pg, "value.js", "Buffer.byteLength(text)", "text.length"},
	{"eviction", pg, "copies.js", "this.#youngBytes + bytes > BYTES_MAX / 2", "false"},
	{"concurrent-changes", pg, "keys.js", "this.#queues.set(identity, queue);", ""},
	{"order-of-calls", pg, "keys.js", "resolve(result)", "resolve(text)"},
	{"epochs-in-one-queue", pg, "keys.js", "owner.epoch !== epoch || ", ""},
	{"key-comes-back", pg, "copies.js", "copy?.epoch === epoch ? copy : undefined", "copy"},
	{"write-during-claim", pg, "table.js", "await this.#database.run(\"claim\", [identity, epoch]);\n    const { row } = await this.#database.run(\"load\", [identity]);",
		`const { row = ["1", "0"] } = await this.#database.run("load", [identity]); await this.#database.run("claim", [identity, epoch]); row[0] = String(epoch);`},
	{"earlier-owner-claims", pg, "table.js", "BigInt(storedEpoch) > epoch", "false"},
	{"earlier-owner-claims", pg, "postgres.js", " WHERE stored.epoch < excluded.epoch", ""},
	{"earlier-owner-claims", mysql2, "mysql.js", "GREATEST(epoch, VALUES(epoch))", "VALUES(epoch)"},
	{"earlier-owner-writes", pg, "postgres.js", "epoch = $3", "epoch >= $3"},
	{"earlier-owner-writes", mysql2, "mysql.js", "AND epoch = CAST", "AND epoch >= CAST"},
	{"earlier-owner-writes", pg, "table.js", "count !== 1", "false"},
	{"missing-claim", pg, "table.js", "row ?? []", `row ?? ["1", "0"]`},
	{"second-worker", pg, "postgres.js", "version = $4", "version >= $4"},
	{"second-worker", mysql2, "mysql.js", "AND version = CAST", "AND version >= CAST"},
	{"late-write", pg, "keys.js", "if (isEdited)", "if (text !== copy.text)"},
	{"lost-response", pg, "copies.js", "this.#young.delete(identity);", ""},
	{"failed-batch", pg, "keys.js", "replies.push(() => reject(error));", "reject(error); replies.push(() => {});"},
	{"failed-batch", pg, "keys.js", "replies.push(() => resolve(result));", "if (!edit) resolve(result); replies.push(() => resolve(result));"},
	{"delete", pg, "state.js", "() => null", "undefined"},
	{"leaked-transaction", pg, "database.js", "result.isInTransaction", "false"},
	{"leaked-transaction-older-driver", pg, "postgres.js", "(status = message.status)", "{}"},
	{"no-autocommit", mysql2, "mysql.js", "IN_TRANS = 1", "IN_TRANS = 0"},
	{"broken-connections", pg, "postgres.js", `pool.on("error", ignore)`, ""},
	{"restricted-user", pg, "table.js", "return true;", "return false;"},
	{"keyword-as-table", pg, "postgres.js", `UPDATE "${table}"`, "UPDATE ${table}"},
	{"unusual-settings", mysql2, "mysql.js", "Buffer.from(argument)", "argument"},
	{"large-numbers", pg, "owner.js", "return BigInt(text);", "return BigInt(Math.min(Number(text), 2 ** 62));"},
	{"foreign-value", pg, "table.js", "!isUsable(text)", "false"},
	{"context-of-caller", pg, "change.js", "caller.runInAsyncScope(() => apply(change, text ?? initial))", "apply(change, text ?? initial)"},
	{"fetch-headers", pg, "owner.js", `typeof headers?.get === "function"`, "false"},
	{"async-change", pg, "change.js", "checkResult(change(value));", "change(value)?.catch(() => {});"},
	{"reducer", pg, "change.js", "result !== undefined", "false"},
	{"reducer", pg, "change.js", "Reassigning the argument stores nothing", ""},
	{"value-as-change", pg, "change.js", `typeof change !== "function"`, "false"},
	{"nested-call", pg, "change.js", "isChanging = true;", ""},
	{"late-change", pg, "change.js", "containers.forEach(Object.freeze);", ""},
	{"set", pg, "value.js", "isPlain ?", "true ?"},
	{"nan", pg, "value.js", "Math.abs(value) <= Number.MAX_SAFE_INTEGER", "!(Math.abs(value) > Number.MAX_SAFE_INTEGER)"},
	{"unsafe-integer", pg, "value.js", "MAX_SAFE_INTEGER", "MAX_VALUE"},
	{"function", pg, "value.js", `case "boolean":`, `case "function":`},
	{"undefined-element", pg, "value.js", "Array.isArray(parent)", "false"},
	{"invalid-date", pg, "value.js", "original instanceof Date", "false"},
	{"named-field-of-array", pg, "value.js", "hasOnlyElements ?", "true ?"},
	{"headers", pg, "owner.js", "`${kind}/`", "kind"},
	{"names", pg, "state.js", "checkKind(kind);", ""},
	{"surplus-argument-of-get", pg, "state.js", "arguments.length > 1", "false"},
	{"surplus-argument-of-update", pg, "state.js", "arguments.length > 2", "false"},
	{"surplus-argument-of-delete", pg, "state.js", "arguments.length > 1", "false"},
	{"scalar-initial-value", pg, "state.js", "!isContainer(initial)", "false"},
	{"second-state", pg, "state.js", "names.has(name)", "false"},
	{"misspelled-option", pg, "state.js", "!isValid", "false"},
	{"connection-as-pool", pg, "postgres.js", `typeof pool?.totalCount === "number" && `, ""},
	{"constructor", pg, "state.js", "!(keys instanceof Keys)", "false"},

	{"hung-statement", asyncpg, "_asyncpg.py", "await connection.execute(sql, *query.arguments, timeout=seconds)", "await connection.execute(sql, *query.arguments)"},
	{"hung-statement", asyncpg, "_queues.py", "while queue and queue[0].owner == owner:", "if queue:"},
	{"hung-thread", psycopg2, "_locks.py", "timeout=TIMEOUT_SECONDS", ""},
	{"exhausted-pool", asyncpg, "_asyncpg.py", "acquire(timeout=TIMEOUT_SECONDS)", "acquire()"},
	{"waiting-calls", asyncpg, "_queues.py", "len(queue) >= WAITING_CALLS_MAX", "False"},
	{"batch-size", asyncpg, "_queues.py", `CALL_BYTES + len(text or "")`, "CALL_BYTES"},
	{"value-size", psycopg2, "_value.py", "if len(data) >", "if len(data.decode()) >"},
	{"eviction", psycopg2, "_copies.py", "self._bytes > COPIES_BYTES_MAX", "False"},
	{"hung-thread", psycopg2, "_locks.py", "self._locks.setdefault(identity, threading.Lock())", "threading.Lock()"},
	{"order-of-calls", asyncpg, "_queues.py", "if queue := self._queues.get(identity):", "if queue := None:"},
	{"epochs-in-one-queue", asyncpg, "_queues.py", "call.owner != owner or ", ""},
	{"key-comes-back", psycopg2, "_copies.py", "copy if copy.epoch == owner.epoch else None", "copy"},
	{"earlier-owner-claims", psycopg2, "_table.py", "stored_epoch > epoch", "False"},
	{"earlier-owner-claims", psycopg2, "_sql.py", "WHERE stored.epoch < excluded.epoch", ""},
	{"earlier-owner-claims", pymysql, "_sql.py", "GREATEST(epoch, VALUES(epoch))", "VALUES(epoch)"},
	{"earlier-owner-writes", psycopg2, "_sql.py", "= %s AND epoch =", "= %s AND epoch >="},
	{"earlier-owner-writes", pymysql, "_sql.py", "(%s) AND epoch =", "(%s) AND epoch >="},
	{"earlier-owner-writes", asyncpg, "_table.py", "result.changed_rows != 1", "False"},
	{"missing-claim", psycopg2, "_table.py", "stored_epoch < epoch", "False"},
	{"second-worker", psycopg2, "_sql.py", "AND version = %s", "AND version >= %s"},
	{"second-worker", pymysql, "_sql.py", "AND version = %s", "AND version >= %s"},
	{"late-write", psycopg2, "_table.py", `    result = yield Query("write"`, "    if text == copy.text: return copy\n" + `    result = yield Query("write"`},
	{"lost-response", psycopg2, "_copies.py", "self._copies.pop(owner.identity, None)", "self._copies.get(owner.identity)"},
	{"failed-batch", asyncpg, "_queues.py", "call.error = error\n", "call.error = error; call.ended.set()\n"},
	{"delete", psycopg2, "_state.py", "self._call(headers, reset)", "self._call(headers, None)"},
	{"refusal", psycopg2, "_dbapi.py", "connection.autocommit = True", "pass"},
	{"second-worker", pymysql, "_dbapi.py", "connection.autocommit(True)", "pass"},
	{"no-autocommit", asyncpg, "_asyncpg.py", "connection.is_in_transaction()", "False"},
	{"transaction-of-application", psycopg2, "_dbapi.py", "connection.info.transaction_status != POSTGRES_IDLE", "False"},
	{"transaction-of-application", pymysql, "_dbapi.py", "MYSQL_IN_TRANS = 1", "MYSQL_IN_TRANS = 0"},
	{"broken-connections", psycopg2, "_dbapi.py", "self._close_idle()  #", "#"},
	{"fork", psycopg2, "_dbapi.py", "self._pid != os.getpid()", "False"},
	{"restricted-user", psycopg2, "_table.py", "    return True", "    return False"},
	{"unusual-settings", psycopg2, "_dbapi.py", "connection.commit()", ""},
	{"unusual-settings", pymysql, "_dbapi.py", "isinstance(row, dict)", "False"},
	{"texts", psycopg2, "_value.py", `errors="backslashreplace"`, ""},
	{"foreign-value", psycopg2, "_table.py", "not _is_usable(value)", "False"},
	{"context-of-caller", asyncpg, "_async_state.py", "caller.run(edit, text)", "edit(text)"},
	{"forgotten-await", asyncpg, "_async_state.py", "    def update(", "    async def update("},
	{"failure-without-await", asyncpg, "_queues.py", "not self.is_awaited", "False"},
	{"failure-without-await", asyncpg, "_async_state.py", "call.is_awaited = True", ""},
	{"async-change", psycopg2, "_change.py", "_check_result(change(value))", "change(value)"},
	{"reducer", psycopg2, "_change.py", "result is not None", "False"},
	{"reducer", psycopg2, "_change.py", "Reassigning the argument stores nothing", ""},
	{"value-as-change", psycopg2, "_change.py", "not callable(change)", "False"},
	{"nested-call", asyncpg, "_change.py", "_thread.is_changing = True", ""},
	{"other-thread", asyncpg, "_async_state.py", "_running_loop() is not self._loop", "False"},
	{"infinity", psycopg2, "_value.py", "allow_nan=False, ", ""},
	{"integer-key", psycopg2, "_value.py", "json.loads(text) != value", "False"},
	{"headers", psycopg2, "_owner.py", `f"{kind}/"`, "kind"},
	{"names", psycopg2, "_kind.py", "re.fullmatch", "re.match"},
	{"scalar-initial-value", psycopg2, "_kind.py", "not is_container(initial)", "False"},
	{"second-state", psycopg2, "_kind.py", "rows in _opened", "False"},
	{"connection-as-pool", psycopg2, "_dbapi.py", "not callable(connect)", "False"},
	{"connection-as-pool", asyncpg, "_asyncpg.py", `hasattr(pool, "acquire") and `, ""},
	{"shared-connection", psycopg2, "_dbapi.py", "first is second", "False"},
	{"other-driver", psycopg2, "_dbapi.py", `package in ("psycopg", "psycopg2", "pymysql")`, "True"},
}

// path returns the mutant's file, below state/.
func (m mutant) path() string {
	if m.driver&node != 0 {
		return "node/src/" + m.file
	}
	return "python/berth_state/" + m.file
}

// mutate returns the mutant's text of its file, and its row.
func (m mutant) mutate(t *testing.T) (string, trap) {
	text, err := os.ReadFile(proctest.RepoPath("state/" + m.path()))
	if err != nil || !strings.Contains(string(text), m.old) {
		t.Fatalf("%s lacks %q: %v", m.path(), m.old, err)
	}
	row := slices.IndexFunc(traps, func(row trap) bool { return row.name == m.trap && row.drivers&m.driver != 0 })
	if row < 0 {
		t.Fatalf("%s has no row %s", driverNames[m.driver], m.trap)
	}
	return strings.ReplaceAll(string(text), m.old, m.new), traps[row]
}

// copySources returns a copy of the libraries and the subjects, with the mutant's file.
func (m mutant) copySources(t *testing.T, text string) sources {
	l := proctest.New(t)
	l.Must(os.CopyFS(l.Dir, os.DirFS(proctest.RepoPath("state"))))
	l.Must(os.WriteFile(l.Path(m.path()), []byte(text), 0o644))
	// Inside the package, the subjects import it by its own name.
	l.Must(os.CopyFS(l.Path("node/subject"), os.DirFS(original.subjects)))
	l.Must(os.Symlink(filepath.Join(testDir, "node_modules"), l.Path("node_modules")))
	return sources{l.Path("node/subject"), l.Path("python")}
}

func TestMutants_Apply(t *testing.T) {
	for _, m := range mutants {
		m.mutate(t)
	}
}

func TestMutants(t *testing.T) {
	longtest.Skip(t)
	d := startDatabases(t)
	for _, m := range mutants {
		t.Run(driverNames[m.driver]+"/"+m.trap, func(t *testing.T) {
			t.Parallel()
			text, trap := m.mutate(t)
			subject := m.copySources(t, text).startSubject(t, m.driver, d)
			// A mutant that cannot even start would fail each row.
			if r := subject.newSession(t, "").get().wait(); r.Error == subjectExited {
				t.Fatal(r.Error)
			}

			row := &failureRecorder{TB: t}
			done := make(chan struct{})
			go func() {
				defer close(done)
				trap.run(row, subject)
			}()
			<-done
			if row.failure == "" {
				t.Errorf("the row passes with %q in place of %q in %s", m.new, m.old, m.file)
			}
			t.Log(row.failure)
		})
	}
}

// failureRecorder records the first failure of a row, and ends its goroutine.
type failureRecorder struct {
	testing.TB
	failure string
}

func (r *failureRecorder) Fatal(args ...any)                 { r.Fatalf("%s", fmt.Sprint(args...)) }
func (r *failureRecorder) Errorf(format string, args ...any) { r.Fatalf(format, args...) }

func (r *failureRecorder) Fatalf(format string, args ...any) {
	r.failure = fmt.Sprintf(format, args...)
	runtime.Goexit()
}
