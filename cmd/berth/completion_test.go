package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/cmdtree"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

// freeTextFlags have values that no shell can know, and freeTextCommands have such arguments.
var (
	freeTextFlags = strings.Fields(`add addr admin-listen advertise allowed-hosts by cluster context create grant grpc-addr
		health holder hooks host http-addr http-server join join-cluster label listen mutant name otlp-endpoint page pass
		peer-listen poll prefix raft-addr reason release route serial server slot upstream weight
		count database header prepare read write`)
	freeTextCommands = []string{
		"certs", "certs revoke", "context remove", "context set", "context use", "init", "lock acquire", "lock break", "lock get",
		"lock release", "lock renew", "member unblock", "server remove", "server transfer",
	}
)

// A new flag or command must complete its values, unless it is listed as free text.
func TestCompletion_CoversAllCommands(t *testing.T) {
	a := &cli.App{Out: io.Discard, Err: io.Discard}
	root := cmdtree.New(a)
	a.Execute(t.Context(), root, []string{cobra.ShellCompRequestCmd, ""})
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		path := strings.TrimPrefix(c.CommandPath(), "berth ")
		takesArguments := c.Use != c.Name()
		completes := c.ValidArgsFunction != nil || c.ValidArgs != nil
		if takesArguments && !completes && !slices.Contains(freeTextCommands, path) {
			t.Errorf("%s does not complete its arguments: add it to package completion, or to freeTextCommands", path)
		}
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			kind := f.Value.Type()
			isQuantity := kind == "bool" || strings.HasPrefix(kind, "duration") || strings.Contains(kind, "int") || strings.HasPrefix(kind, "float")
			_, completes := c.GetFlagCompletionFunc(f.Name)
			if !completes && !isQuantity && !slices.Contains(freeTextFlags, f.Name) {
				t.Errorf("%s --%s does not complete: use cli.SetEnum, or add it to package completion or to freeTextFlags", path, f.Name)
			}
			if values := cli.EnumValues(f); values != nil {
				line := strings.TrimPrefix(c.CommandPath(), "berth") + " --" + f.Name + " "
				wantCompletion(t, lookupclient.Config{}, line, strings.Join(values, " ")+noFiles)
			}
		})
		for _, sub := range c.Commands() {
			if !sub.Hidden {
				walk(sub)
			}
		}
	}
	walk(root)
}

// The directives that end a completion.
var (
	anyFile     = fmt.Sprint(" :", cobra.ShellCompDirectiveDefault)
	onlyDirs    = fmt.Sprint(" :", cobra.ShellCompDirectiveFilterDirs)
	noFiles     = fmt.Sprint(" :", cobra.ShellCompDirectiveNoFileComp)
	keepsTyping = fmt.Sprint(" :", cobra.ShellCompDirectiveNoFileComp|cobra.ShellCompDirectiveNoSpace)
)

// wantCompletion checks what a shell is offered at the end of a line. It uses only the dialer of c.
func wantCompletion(t *testing.T, c lookupclient.Config, line, want string) {
	t.Helper()
	words := strings.Split(strings.TrimLeft(line, " "), " ")
	if c.Dial == nil {
		c.Dial = func(context.Context, string) (net.Conn, error) {
			t.Errorf("berth %s<Tab> connects to a server", line)
			return nil, net.ErrClosed
		}
	}
	out := query(t, lookupclient.Config{Dial: c.Dial}, cobra.ShellCompNoDescRequestCmd, words...).stdout
	if got := strings.Join(strings.Fields(out), " "); got != strings.TrimSpace(want) {
		t.Errorf("berth %s<Tab>: got %q, want %q", line, got, want)
	}
}

func TestCompletion_WithoutCluster(t *testing.T) {
	for line, want := range map[string]string{
		"lock list -o j":                     "json jsonl" + noFiles,
		"list --consistency=lea":             "leased leader" + noFiles,
		"fault run partitions":               "partitions" + noFiles,
		"fault run partitions partitions":    noFiles,
		"fault run --site zone,reg":          "zone,region zone,regions" + noFiles,
		"status ":                            noFiles,
		"status --timeout ":                  noFiles,
		"list --page ":                       noFiles,
		"lookup cart/":                       noFiles,
		"dev --kinds ":                       noFiles,
		"member drain m1 ":                   noFiles,
		"lock run ":                          noFiles,
		"lock run nightly -- ":               anyFile,
		"check --page ":                      anyFile,
		"snapshot verify ":                   anyFile,
		"status --tls-ca ":                   anyFile,
		"serve --data-dir ":                  onlyDirs,
		"member drain --context not-a-name ": noFiles,
	} {
		wantCompletion(t, lookupclient.Config{}, line, want)
	}
}

// startHosts starts a cluster in which m0 and m1 host the kinds cart and room.
func startHosts(t *testing.T) *lookuptest.Cluster {
	c := lookuptest.Start(t, lookuptest.Config{Servers: 3})
	kind := lookupclient.Kind{Run: func(a *lookupclient.Activation) { <-a.Context().Done() }}
	for _, name := range []string{"m0", "m1"} {
		kinds := map[string]lookupclient.Kind{"cart": kind, "room": kind}
		c.Join(lookupclient.MemberConfig{Name: placement.MemberID(name), Address: name + ":1", Kinds: kinds})
	}
	time.Sleep(time.Second) // every server has applied that
	return c
}

func TestCompletion_FromCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := startHosts(t).Config("cli")
		servers := strings.Join(config.Servers, ",")
		wantCompletion(t, config, "member drain --server "+servers+" ", "m0 m1"+noFiles)
		t.Setenv("BERTH_SERVER", servers)
		for line, want := range map[string]string{
			"list ":               "cart room" + noFiles,
			"watch --kind r":      "room" + noFiles,
			"place cart/1 ":       "cart/ room/" + keepsTyping,
			"move cart/1 --to ":   "m0 m1" + noFiles,
			"plan --remove m0,m1": "m0,m1" + noFiles,
		} {
			wantCompletion(t, config, line, want)
		}
	})
}

func TestCompletion_UnresponsiveCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := func(ctx context.Context, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		begin := time.Now()
		wantCompletion(t, lookupclient.Config{Dial: hang}, "member drain --server s1:7420 --timeout 1m ", noFiles)
		if took := time.Since(begin); took > time.Second {
			t.Errorf("the completion took %v, want at most 1s", took)
		}
	})
}
