package servecmd

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"github.com/berth/berth/cmd/internal/cli"
)

// terminalDelay is how long after SIGHUP a server checks its terminal. If the session's leader
// exits, the kernel sends the signal just before it takes the terminal away.
const terminalDelay = 100 * time.Millisecond

// watchHangups calls reload for each SIGHUP until ctx is canceled. If the signal means that the
// server's terminal was closed, it calls stop instead, except under nohup. The handler stays until
// the process exits, so that a late signal cannot interrupt the shutdown.
func watchHangups(ctx context.Context, stop, reload func()) {
	attached := !signal.Ignored(syscall.SIGHUP) && hasTerminal()
	hangups := make(chan os.Signal, 1)
	signal.Ignore(syscall.SIGHUP) // removes the handler that stops every other command
	signal.Notify(hangups, syscall.SIGHUP)
	go func() {
		for {
			select {
			case <-hangups:
			case <-ctx.Done():
				return
			}
			if attached {
				time.Sleep(terminalDelay)
				if !hasTerminal() {
					stop()
					return
				}
			}
			reload()
		}
	}()
}

// hasTerminal reports whether the process has a controlling terminal.
func hasTerminal() bool {
	tty, err := os.OpenFile("/dev/tty", os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err == nil {
		_ = tty.Close()
	}
	return err == nil
}

// reload applies the settings that can change while a server runs. If one is invalid, its previous
// value stays in use.
func (s *serveCmd) reload(flags *pflag.FlagSet, log *serverLog) {
	if node := s.node.Load(); node != nil {
		if err := node.ReloadTLS(); err != nil {
			log.server.Error("cannot reload the TLS files; the previous ones stay in use", "error", err)
		}
	}
	reloadLogLevel(flags, log)
}

// reloadLogLevel applies log-level from the file in --config.
func reloadLogLevel(flags *pflag.FlagSet, log *serverLog) {
	level := log.server.GetLevel()
	text, err := cli.RereadFlag(flags, "log-level")
	if err == nil {
		level, err = parseLogLevel(text)
	}
	if err != nil {
		log.server.Error("cannot reload the log level; the previous one stays in use", "error", err)
	} else {
		log.setLevel(level)
	}
	log.server.Info("handled SIGHUP; settings other than the TLS files and the log level need a restart",
		"log_level", log.server.GetLevel().String())
}
