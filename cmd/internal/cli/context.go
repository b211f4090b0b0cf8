package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/berth/berth/internal/mtls"
)

// applyContext completes the connection flags of a client command from a context.
//
// The context in --context always applies. The current one does not if --server names a server
// outside it: that command is meant for another cluster, and must not get this one's ID and
// certificate.
func (a *App) applyContext(flags *pflag.FlagSet, fromVariables []*pflag.Flag) error {
	if flags.Lookup("context") == nil || a.context == NoContext {
		return nil
	}
	optional := a.context == "" && len(a.servers) > 0
	file, err := LoadContexts()
	if err == nil && cmp.Or(a.context, file.Current) == "" {
		return nil
	}
	var c *Context
	if err == nil {
		c, err = file.Find(cmp.Or(a.context, file.Current))
	}
	if optional && (err != nil || !c.hasAll(a.servers)) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := a.checkVariables(c, fromVariables); err != nil {
		return err
	}
	if len(a.servers) == 0 {
		a.servers = c.Servers
	}
	for name, value := range c.Values() {
		if f := flags.Lookup(name); !f.Changed {
			_ = f.Value.Set(*value) // a string flag takes anything
		}
	}
	return nil
}

func (c *Context) hasAll(servers []string) bool {
	return !slices.ContainsFunc(servers, func(s string) bool { return !slices.Contains(c.Servers, s) })
}

// checkVariables returns a usage error if --context names c, and a variable leads to another cluster.
func (a *App) checkVariables(c *Context, fromVariables []*pflag.Flag) error {
	isVariable := map[string]bool{}
	for _, f := range fromVariables {
		isVariable[f.Name] = true
	}
	const conflict = "--context %s has %q, but %s is %q: unset the variable, or omit --context"
	otherCluster := a.cluster != "" && c.Cluster != "" && a.cluster != c.Cluster
	switch {
	case a.context == "" || isVariable["context"]:
	case isVariable["server"] && !c.hasAll(a.servers):
		return Usagef(conflict, c.Name, strings.Join(c.Servers, ","), variable("server"), strings.Join(a.servers, ","))
	case isVariable["cluster"] && otherCluster:
		return Usagef(conflict, c.Name, c.Cluster, variable("cluster"), a.cluster)
	}
	return nil
}

// ExpectedCluster returns the cluster ID from --cluster or the context, or "".
func (a *App) ExpectedCluster() string { return a.cluster }

// CheckContext returns a usage error if c is invalid, or its TLS files cannot be loaded.
func CheckContext(c *Context) error {
	if err := c.Validate(); err != nil {
		return Usagef("%w", err)
	}
	if _, err := mtls.Open(c.config().TLS); err != nil {
		return clientConfigError(c.config(), err)
	}
	return nil
}
