package main

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/internal/safetext"
)

// notFromEnvironment marks a flag that counts on the command line alone.
const notFromEnvironment = "berth_not_from_environment"

// serviceLink matches the variables that Kubernetes injects for a Service named berth or berth-…:
// NAME_SERVICE_HOST, NAME_SERVICE_PORT, NAME_SERVICE_PORT_GRPC, NAME_PORT_7420_TCP and its parts,
// and NAME_PORT, which only its value tells from a flag.
var serviceLink = regexp.MustCompile(
	`^\w+_(SERVICE_(HOST|PORT\w*)=|PORT_\d+_(TCP|UDP|SCTP)\w*=|PORT=(tcp|udp|sctp)://)`)

// readOnlyCommands are the commands that create and change nothing, by the last word of their name.
var readOnlyCommands = setOf("lookup", "list", "get", "watch", "status", "sessions", "inspect", "diff", "plan")

// ambientFlags say how a command reaches the cluster, reads, waits and prints, not what it creates.
var ambientFlags = setOf("server", "cluster", "timeout", "tls-cert", "tls-key", "tls-ca",
	"output", "quiet", "log-level", "log-format", "otlp-endpoint", "stdin", "literal", "total", "wait")

// prepareFlags completes and checks the flags before any command runs.
func (a *app) prepareFlags(c *cobra.Command, _ []string) error {
	applied, err := applyEnvironment(c.Flags())
	if err != nil {
		return err
	}
	if err := checkHTTPS(c); err != nil {
		return err
	}
	for _, f := range applied {
		if !ambientFlags[f.Name] && !readOnlyCommands[c.Name()] {
			name := variableName(f)
			a.environmentNotes = append(a.environmentNotes,
				fmt.Sprintf("%s=%s in the environment sets --%s", name, safetext.Shell(os.Getenv(name)), f.Name))
		}
	}
	if c.Name() != "serve" { // Its standard error is a log, so it logs the notes itself.
		for _, note := range a.environmentNotes {
			a.note(note)
		}
	}
	return nil
}

// note prints a note on standard error. Like an error, it is JSON if the output is.
func (a *app) note(text string) {
	if a.printer.Format != output.Table {
		if b, err := output.Marshal(map[string]string{"note": text}, false); err == nil {
			a.say("%s", safetext.JSON(string(b)))
			return
		}
	}
	a.say("note: %s", text)
}

func variableName(f *pflag.Flag) string {
	return "BERTH_" + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
}

// applyEnvironment sets the flags that are not on the command line from BERTH_ variables, and
// returns those flags. An empty variable counts as unset, unless the flag is a string.
func applyEnvironment(flags *pflag.FlagSet) (applied []*pflag.Flag, err error) {
	var errs []error
	flags.VisitAll(func(f *pflag.Flag) {
		name := variableName(f)
		v, ok := os.LookupEnv(name)
		if !ok || f.Changed || f.Name == "help" || f.Annotations[notFromEnvironment] != nil {
			return
		}
		if v == "" && f.Value.Type() != "string" || serviceLink.MatchString(name+"="+v) {
			return
		}
		if err := flags.Set(f.Name, v); err != nil {
			errs = append(errs, fmt.Errorf("%s=%q: %w", name, v, err))
			return
		}
		applied = append(applied, f)
	})
	if errs != nil {
		return nil, usage("%w", errors.Join(errs...))
	}
	return applied, nil
}
