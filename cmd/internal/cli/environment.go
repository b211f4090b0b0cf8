package cli

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/berth/berth/internal/safetext"
)

// Annotations of flags.
const (
	notFromEnvironment = "berth_not_from_environment" // see IgnoreEnvironment
	flagAlias          = "berth_alias"                // see AddAlias
)

// serviceLink matches the variables that Kubernetes injects for a Service named berth or berth-…:
// NAME_SERVICE_HOST, NAME_SERVICE_PORT, NAME_SERVICE_PORT_GRPC, NAME_PORT_7420_TCP and its parts,
// and NAME_PORT, which only its value tells from a flag.
var serviceLink = regexp.MustCompile(
	`^\w+_(SERVICE_(HOST|PORT\w*)=|PORT_\d+_(TCP|UDP|SCTP)\w*=|PORT=(tcp|udp|sctp)://)`)

// readOnlyCommands lists the commands that create and change nothing, by the last word of their
// name.
var readOnlyCommands = setOf("lookup", "list", "count", "get", "watch", "status", "sessions", "inspect", "diff", "plan")

// ambientFlags control how a command connects, reads, waits and prints, not what it creates.
var ambientFlags = setOf("context", "server", "cluster", "timeout", "tls-cert", "tls-key", "tls-ca",
	"output", "quiet", "log-level", "log-format", "otlp-endpoint", "stdin", "literal", "total", "wait",
	"no-new-commands") // a crontab may set it for all jobs, and cron would mail each note

func setOf(names ...string) map[string]bool {
	set := map[string]bool{}
	for _, name := range names {
		set[name] = true
	}
	return set
}

// prepareFlags completes and checks the flags before any command runs.
func (a *App) prepareFlags(c *cobra.Command, _ []string) error {
	applied, err := applyEnvironment(c.Flags())
	if err != nil {
		return err
	}
	if err := applyConfigFile(c.Flags()); err != nil {
		return err
	}
	if err := a.applyContext(c.Flags(), applied); err != nil {
		return err
	}
	if err := checkHTTPS(c); err != nil {
		return err
	}
	if err := a.checkFormat(c); err != nil {
		return err
	}
	if err := checkFilters(c.Flags(), applied); err != nil {
		return err
	}
	for _, f := range applied {
		if !ambientFlags[f.Name] && !readOnlyCommands[c.Name()] {
			name := variableName(f)
			a.EnvironmentNotes = append(a.EnvironmentNotes,
				fmt.Sprintf("%s=%s in the environment sets --%s", name, safetext.Shell(os.Getenv(name)), f.Name))
		}
	}
	if c.Name() != "serve" && c.Name() != "agent" { // Their standard error is a log, so they log the notes.
		for _, note := range a.EnvironmentNotes {
			a.Note(note)
		}
	}
	return nil
}

// variable returns the name of a flag's variable.
func variable(flag string) string {
	return "BERTH_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// Variable returns the environment variable that sets a flag, or "" if none does.
func Variable(f *pflag.Flag) string {
	if f.Name == "help" || f.Annotations[notFromEnvironment] != nil {
		return ""
	}
	return variable(f.Name)
}

// variableName returns the variable that sets a flag. That is the variable of its alias if only
// that one is set.
func variableName(f *pflag.Flag) string {
	for _, alias := range f.Annotations[flagAlias] {
		if os.Getenv(variable(f.Name)) == "" && os.Getenv(variable(alias)) != "" {
			return variable(alias)
		}
	}
	return variable(f.Name)
}

// applyEnvironment sets the flags that are not on the command line from BERTH_ variables, and
// returns those flags. An empty variable counts as unset, unless the flag is a string.
func applyEnvironment(flags *pflag.FlagSet) (applied []*pflag.Flag, err error) {
	var errs []error
	flags.VisitAll(func(f *pflag.Flag) {
		name := variableName(f)
		v, ok := os.LookupEnv(name)
		if !ok || f.Changed || Variable(f) == "" {
			return
		}
		countsAsUnset := v == "" && f.Value.Type() != "string"
		if countsAsUnset || serviceLink.MatchString(name+"="+v) {
			return
		}
		if err := flags.Set(f.Name, v); err != nil {
			errs = append(errs, fmt.Errorf("%s=%q: %w", name, v, err))
			return
		}
		applied = append(applied, f)
	})
	if errs != nil {
		return nil, Usagef("%w", errors.Join(errs...))
	}
	return applied, nil
}

// IgnoreEnvironment makes a flag ignore its BERTH_ variable, so that only the command line sets it.
func IgnoreEnvironment(flags *pflag.FlagSet, name string) {
	_ = flags.SetAnnotation(name, notFromEnvironment, []string{}) // fails only for an unknown flag
}

// HeedEnvironment undoes [IgnoreEnvironment].
func HeedEnvironment(flags *pflag.FlagSet, name string) {
	delete(flags.Lookup(name).Annotations, notFromEnvironment)
}

// AddAlias gives a flag a second name, on the command line and in the environment, and mentions it
// in the flag's help.
func AddAlias(flags *pflag.FlagSet, name, alias string) {
	flags.Lookup(name).Usage += "; alias --" + alias
	_ = flags.SetAnnotation(name, flagAlias, []string{alias}) // Lookup has found the flag
	next := flags.GetNormalizeFunc()
	flags.SetNormalizeFunc(func(set *pflag.FlagSet, given string) pflag.NormalizedName {
		if given == alias {
			given = name
		}
		return next(set, given)
	})
}
