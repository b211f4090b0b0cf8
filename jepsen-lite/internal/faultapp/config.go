package faultapp

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/berth/berth/internal/safetext"
)

// Config describes a run. The first fields are the flags of berth fault app.
type Config struct {
	Write, Read, Count string
	Headers            []string
	Prepare            string
	Database           string
	Faults             []string // empty for all
	Lease              time.Duration
	Root               string

	// Command starts an instance of the service.
	Command []string
	// Binary is the path of berth, and Version its version.
	Binary, Version string
	// ShowSecrets leaves headers and passwords in the command that the Result has. Files never have them.
	ShowSecrets bool
	// Logf reports progress.
	Logf func(format string, args ...any)
}

// SetupError means that the service does not work as the Config describes it, even without faults.
type SetupError struct {
	Err error
	// Output is the end of the service's output, under a heading. It may be empty.
	Output string
}

func (e *SetupError) Error() string { return e.Err.Error() }
func (e *SetupError) Unwrap() error { return e.Err }

// The limits of Config.Lease. The minimum is also the default of the flag.
const leaseMin, leaseMax = 2 * time.Second, 30 * time.Second

// commandPlaceholders includes {key}, which stays as it is for the routes of an agent.
var commandPlaceholders = []string{"{listen}", "{server}", "{database}", "{name}", "{port2}", "{port3}", "{run}", "{key}"}

// routePattern matches a flag of berth agent up to the end of its path, whose wildcards may have any name.
var routePattern = regexp.MustCompile(`--(route|create|release|poll|pass)[= \x00][^/\x00]*/[^\s\x00]*`)

// fillCommand replaces the placeholders in the command, but not a route's wildcard such as {name}.
func (c *Config) fillCommand(fill *strings.Replacer) []string {
	line := strings.Join(c.Command, "\x00") // no argument contains that byte
	filled, end := "", 0
	for _, route := range routePattern.FindAllStringIndex(line, -1) {
		filled += fill.Replace(line[end:route[0]]) + line[route[0]:route[1]]
		end = route[1]
	}
	return strings.Split(filled+fill.Replace(line[end:]), "\x00")
}

// validate checks the fields that are not part of the workload.
func (c *Config) validate() error {
	for _, name := range c.Faults {
		if !slices.Contains(Names(), name) {
			return fmt.Errorf("invalid --faults %q: must be one of %s", name, strings.Join(Names(), ", "))
		}
	}
	withoutRoutes := routePattern.ReplaceAllString(strings.Join(c.Command, " "), "")
	if err := checkPlaceholders("the command", withoutRoutes, commandPlaceholders...); err != nil {
		return err
	}
	switch {
	case len(c.Command) == 0:
		return errors.New("the service's command is missing: put it after --")
	case !c.commandHas("{listen}"):
		return errors.New("the command lacks {listen}: pass that address to the service, as in -- env LISTEN={listen} ./service")
	case c.Database == "" && c.commandHas("{database}"):
		return errors.New("the command has {database}, but --database is not set")
	case c.Database != "" && !isHostPort(c.Database):
		// The value may be a URL with a password, so the message omits it.
		return errors.New("invalid --database: must be HOST:PORT; a URL belongs in the command, with {database} as its host")
	case c.Lease < leaseMin || c.Lease > leaseMax:
		return fmt.Errorf("invalid --lease %v: must be between %v and %v", c.Lease, leaseMin, leaseMax)
	}
	return nil
}

func (c *Config) commandHas(placeholder string) bool {
	return strings.Contains(strings.Join(c.Command, " "), placeholder)
}

func isHostPort(address string) bool {
	host, port, err := net.SplitHostPort(address)
	if err != nil || strings.ContainsAny(host, "/@") {
		return false
	}
	_, err = strconv.ParseUint(port, 10, 16)
	return err == nil
}

// placeholderPattern also matches a shell's ${variable}, so that it can be skipped.
var placeholderPattern = regexp.MustCompile(`\$?\{[A-Za-z][\w-]*\}`)

func checkPlaceholders(where, text string, known ...string) error {
	for _, found := range placeholderPattern.FindAllString(text, -1) {
		if found[0] != '$' && !slices.Contains(known, found) {
			return fmt.Errorf("unknown placeholder %s in %s: must be one of %s; for literal braces, put a space inside",
				found, where, strings.Join(known, ", "))
		}
	}
	return nil
}

// commandLine returns the shell command that runs the given experiments, or all if there are none.
func (c Config) commandLine(faults ...string) string {
	words := []string{"berth", "fault", "app"}
	add := func(flag, value string) {
		if value != "" {
			words = append(words, flag, value)
		}
	}
	add("--faults", strings.Join(faults, ","))
	add("--write", c.Write)
	add("--read", c.Read)
	add("--count", c.Count)
	for _, header := range c.Headers {
		add("--header", header)
	}
	add("--prepare", c.Prepare)
	add("--database", c.Database)
	if c.Lease != leaseMin {
		add("--lease", c.Lease.String())
	}
	words = slices.Concat(words, []string{"--"}, c.Command)
	for i, word := range words {
		words[i] = safetext.Shell(word)
	}
	return strings.Join(words, " ")
}
