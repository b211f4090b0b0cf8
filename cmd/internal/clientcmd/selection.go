package clientcmd

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// selection holds the filters that berth list and berth count share.
type selection struct {
	req   apiv1.ListRequest
	phase string
	kept  bool
}

func (s *selection) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&s.req.Kind, "kind", "", "only this kind")
	c.Flags().StringVar(&s.req.Member, "member", "", "only placements that this member owns")
	c.Flags().StringVar(&s.phase, "phase", "", "only this phase: pending, settled, tombstone")
	cli.SetEnum(c.Flags(), "phase", "pending", "settled", "tombstone")
	c.Flags().StringVar(&s.req.Prefix, "prefix", "", "only keys with this prefix")
	c.Flags().BoolVar(&s.req.Unsettled, "unsettled", false, "only placements that are not settled")
	c.Flags().BoolVar(&s.kept, "kept", false, "only kept identities, including those without an owner")
	cli.SetSyntax(c.Flags(), cli.Filter, "kind", "member", "phase", "prefix")
}

// parse completes the request from the argument KIND and from --phase.
func (s *selection) parse(args []string) error {
	if len(args) > 0 {
		s.req.Kind = args[0]
	}
	if s.phase == "" {
		return nil
	}
	s.req.Phase = apiv1.Placement_Phase(apiv1.Placement_Phase_value[strings.ToUpper(s.phase)])
	switch {
	case s.req.Phase <= apiv1.Placement_ABSENT:
		return cli.Usagef("invalid --phase %q: must be pending, settled or tombstone", s.phase)
	case s.kept:
		return cli.Usagef("--phase cannot be combined with --kept: use --unsettled")
	}
	return nil
}

// keptRequest returns the request for the kept identities that pass the filters of req.
func keptRequest(req *apiv1.ListRequest) *apiv1.ListKeptRequest {
	return &apiv1.ListKeptRequest{
		Kind:      req.Kind,
		Prefix:    req.Prefix,
		Member:    req.Member,
		Unsettled: req.Unsettled,
		PageToken: req.PageToken,
	}
}

// checkListArgs runs before the environment is read, so KIND overrides BERTH_KIND.
func checkListArgs(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	kind, prefix, isIdentity := strings.Cut(args[0], "/")
	switch {
	case len(args) > 1:
		return fmt.Errorf("expected at most one kind, got %d arguments", len(args))
	case c.Flags().Changed("kind"):
		return errors.New("--kind cannot be combined with the argument KIND")
	case isIdentity && prefix == "":
		return fmt.Errorf("%q is not a kind; try berth %s %s", args[0], c.Name(), safetext.Shell(kind))
	case isIdentity:
		return fmt.Errorf("%q is not a kind; try berth %s %s --prefix %s", args[0], c.Name(), safetext.Shell(kind), safetext.Shell(prefix))
	}
	return placement.ValidateKind(kind)
}
