package completion

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// timeout bounds the calls of one completion, because the shell accepts no input meanwhile.
const timeout = time.Second

// plainName matches the names that are safe to offer. A shell may expand what it is offered.
var plainName = regexp.MustCompile(`^[\w.:@-]+$`)

// cluster completes names from the cluster that the command line selects. It reads one server's
// state, which needs no majority.
type cluster struct {
	app *cli.App
	// prepare completes a command's flags from the environment and the context.
	prepare func(*cobra.Command, []string) error
}

func (from *cluster) kinds(c *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
	return from.query(c, typed, listKinds), cobra.ShellCompDirectiveNoFileComp
}

func (from *cluster) members(c *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
	return from.query(c, typed, listMembers), cobra.ShellCompDirectiveNoFileComp
}

// identityPrefixes completes the kind of an identity, and leaves the cursor after the slash.
func (from *cluster) identityPrefixes(c *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
	if strings.Contains(typed, "/") {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	kinds := from.query(c, typed, listKinds)
	if len(kinds) == 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	for i := range kinds {
		kinds[i] += "/"
	}
	return kinds, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}

// lister returns names from a cluster. After an error, it returns those that it has.
type lister func(context.Context, grpc.ClientConnInterface) []string

// query returns the names that start with typed, sorted. It ignores errors, because a shell has no
// place for them, and the command itself will report them.
func (from *cluster) query(c *cobra.Command, typed string, list lister) (names []string) {
	isClient := c.Flags().Lookup("context") != nil // berth dev and berth certs name kinds of no cluster yet
	if !isClient || from.prepare(c, nil) != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.Context(), timeout)
	defer cancel()
	_ = from.app.WithClient(func(client *lookupclient.Client) error {
		names = list(ctx, client.Conn())
		return nil
	})
	names = slices.DeleteFunc(names, func(name string) bool { return !plainName.MatchString(name) })
	slices.Sort(names)
	return withPrefix(slices.Compact(names), typed)
}

func listKinds(ctx context.Context, conn grpc.ClientConnInterface) (names []string) {
	req := &apiv1.ListKindsRequest{Level: apiv1.Level_STALE}
	for {
		resp, _ := apiv1.NewKindsClient(conn).ListKinds(ctx, req)
		for _, k := range resp.GetKinds() {
			names = append(names, k.Name)
		}
		if req.PageToken = resp.GetNextPageToken(); req.PageToken == "" {
			return names
		}
	}
}

func listMembers(ctx context.Context, conn grpc.ClientConnInterface) (names []string) {
	req := &apiv1.ListMembersRequest{Level: apiv1.Level_STALE, PageSize: 1000}
	for {
		resp, _ := apiv1.NewMembersClient(conn).ListMembers(ctx, req)
		for _, m := range resp.GetMembers() {
			names = append(names, m.Name)
		}
		if req.PageToken = resp.GetNextPageToken(); req.PageToken == "" {
			return names
		}
	}
}
