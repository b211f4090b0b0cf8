package servecmd

import (
	"io"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/grpclog"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/logqueue"
	"github.com/berth/berth/internal/safetext"
)

// logQueueBytes is how much of each log may wait for its reader.
const logQueueBytes = 4 << 20

// serverLog is all output of a server. Nothing that is written to it blocks or fails. It implements
// raftnode.LogQueue.
type serverLog struct {
	server, audit           hclog.Logger
	serverLines, auditLines *logqueue.Writer
	stderr, stdout          *logqueue.Queue
}

// newServerLog returns the log of a server, and puts queues in front of the streams of a.
func newServerLog(a *cli.App, name string, level hclog.Level, json bool) *serverLog {
	l := &serverLog{stderr: logqueue.New(a.Err), stdout: logqueue.New(a.Out)}
	l.serverLines, l.auditLines = l.stderr.Writer(logQueueBytes), l.stderr.Writer(logQueueBytes)
	filter := safetext.Lines // hclog writes messages, and some values, unescaped
	if json {
		filter = safetext.JSON
	}
	logger := func(to io.Writer) hclog.Logger {
		return hclog.New(&hclog.LoggerOptions{Name: name, Output: safetext.Writer{Out: to, Filter: filter}, JSONFormat: json})
	}
	l.server, l.audit = logger(l.serverLines), logger(l.auditLines).Named("audit")
	l.setLevel(level)
	l.stderr.OnRecovery = func(dropped uint64) {
		l.server.Error("log lines were dropped, because the log's reader was too slow or gone",
			"lines", dropped, "audit_lines_since_start", l.auditLines.Dropped())
	}
	if a.Err == os.Stderr {
		l.takeOverProcess()
	}
	a.Printer.Out = l.stdout.Writer(logQueueBytes)
	a.Err = flushingWriter{l.stderr.Writer(logQueueBytes), l.stderr}
	return l
}

// takeOverProcess redirects the libraries that would write to standard error themselves, and makes
// a closed pipe an ordinary error.
func (l *serverLog) takeOverProcess() {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	asErrors := &hclog.StandardLoggerOptions{ForceLevel: hclog.Error}
	log.SetOutput(l.server.StandardWriter(asErrors))
	if os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL") == "" { // otherwise a developer wants gRPC's own log
		grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, l.server.Named("grpc").StandardWriter(asErrors)))
	}
}

// Dropped returns the number of lines that each log has lost.
func (l *serverLog) Dropped() (server, audit uint64) {
	return l.serverLines.Dropped(), l.auditLines.Dropped()
}

// Flush waits a short time for the readers.
func (l *serverLog) Flush() {
	l.stderr.Flush()
	l.stdout.Flush()
}

// setLevel keeps the audit log at info or below, because that is the level of its actions.
func (l *serverLog) setLevel(level hclog.Level) {
	l.server.SetLevel(level)
	l.audit.SetLevel(min(level, hclog.Info))
}

// flushingWriter is for the command's final error, after which the process exits.
type flushingWriter struct {
	lines *logqueue.Writer
	queue *logqueue.Queue
}

// Write implements [io.Writer].
func (w flushingWriter) Write(p []byte) (int, error) {
	defer w.queue.Flush()
	return w.lines.Write(p)
}

func parseLogLevel(text string) (hclog.Level, error) {
	level := hclog.LevelFromString(text)
	if level == hclog.NoLevel {
		return level, cli.Usagef("invalid --log-level %q: must be trace, debug, info, warn or error", text)
	}
	return level, nil
}
