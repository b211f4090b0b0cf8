package access

import (
	"fmt"
	"slices"
	"strings"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	reflectionalphapb "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"

	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/apiv1"
)

// MetricsMethod stands for /metrics on the HTTP port, which has no RPC.
const MetricsMethod = "/metrics"

// PprofMethod stands for /debug/pprof/ on the HTTP port.
const PprofMethod = "/debug/pprof"

// ReportMethod stands for /debug/report/ on the HTTP port.
const ReportMethod = "/debug/report"

// ConsoleMethod stands for the web console's own paths on the HTTP port.
const ConsoleMethod = "/console"

// needs holds the least role that may call each method. Only a server may call a method that is
// missing. Any trusted certificate may call a method that needs [role.None].
var needs = map[string]role.Role{
	healthpb.Health_Check_FullMethodName:                                   role.None,
	healthpb.Health_List_FullMethodName:                                    role.None,
	healthpb.Health_Watch_FullMethodName:                                   role.None,
	reflectionpb.ServerReflection_ServerReflectionInfo_FullMethodName:      role.None,
	reflectionalphapb.ServerReflection_ServerReflectionInfo_FullMethodName: role.None,

	MetricsMethod:                               role.Reader,
	ConsoleMethod:                               role.Reader,
	apiv1.Placements_Lookup_FullMethodName:      role.Reader,
	apiv1.Placements_BatchLookup_FullMethodName: role.Reader,
	apiv1.Placements_List_FullMethodName:        role.Reader,
	apiv1.Placements_Count_FullMethodName:       role.Reader,
	apiv1.Placements_ListKept_FullMethodName:    role.Reader,
	apiv1.Placements_History_FullMethodName:     role.Reader,
	apiv1.Placements_Watch_FullMethodName:       role.Reader,
	apiv1.Members_ListMembers_FullMethodName:    role.Reader,
	apiv1.Blocks_ListBlocks_FullMethodName:      role.Reader,
	apiv1.Kinds_ListKinds_FullMethodName:        role.Reader,
	apiv1.Sessions_ListSessions_FullMethodName:  role.Reader,
	apiv1.Locks_GetLock_FullMethodName:          role.Reader,
	apiv1.Locks_ListLocks_FullMethodName:        role.Reader,
	apiv1.Cluster_Status_FullMethodName:         role.Reader,
	apiv1.Cluster_ServerStatus_FullMethodName:   role.Reader,
	apiv1.Cluster_Discover_FullMethodName:       role.Reader,
	apiv1.Cluster_WatchLeader_FullMethodName:    role.Reader,
	apiv1.Cluster_ListEvents_FullMethodName:     role.Reader,
	apiv1.Pipeline_Exchange_FullMethodName:      role.Reader, // each call on it is checked too

	apiv1.Placements_Place_FullMethodName:      role.Client,
	apiv1.Placements_BatchPlace_FullMethodName: role.Client,
	apiv1.Placements_Remove_FullMethodName:     role.Client,
	apiv1.Sessions_OpenSession_FullMethodName:  role.Client,
	apiv1.Sessions_KeepSession_FullMethodName:  role.Client,
	apiv1.Sessions_CloseSession_FullMethodName: role.Client,
	apiv1.Locks_AcquireLock_FullMethodName:     role.Client,
	apiv1.Locks_RenewLock_FullMethodName:       role.Client,
	apiv1.Locks_ReleaseLock_FullMethodName:     role.Client,

	apiv1.Members_DeclareStopped_FullMethodName: role.Member,
	apiv1.Members_ReportWaits_FullMethodName:    role.Member,
	apiv1.Members_Session_FullMethodName:        role.Member,

	apiv1.Placements_Move_FullMethodName:      role.Operator,
	apiv1.Members_DrainMember_FullMethodName:  role.Operator,
	apiv1.Members_CordonMember_FullMethodName: role.Operator,
	apiv1.Members_ExpireMember_FullMethodName: role.Operator,
	apiv1.Blocks_Block_FullMethodName:         role.Operator,
	apiv1.Blocks_Unblock_FullMethodName:       role.Operator,
	apiv1.Kinds_SetKind_FullMethodName:        role.Operator,
	apiv1.Locks_BreakLock_FullMethodName:      role.Operator,

	apiv1.Rebalancer_GetRebalancer_FullMethodName: role.Reader,
	apiv1.Rebalancer_SetRebalancer_FullMethodName: role.Operator,

	apiv1.Placements_ListAlarms_FullMethodName: role.Reader,
	apiv1.Placements_ClearAlarm_FullMethodName: role.Operator,

	apiv1.Kinds_GetKindTable_FullMethodName:    role.Reader,
	apiv1.Kinds_ReportKindTable_FullMethodName: role.Member,
	apiv1.Kinds_AcceptKindTable_FullMethodName: role.Operator,

	// The error of a job can contain users' data, so even a list needs this role.
	apiv1.Jobs_ListJobs_FullMethodName:  role.Admin,
	apiv1.Jobs_RetryJobs_FullMethodName: role.Admin,
	apiv1.Jobs_DropJob_FullMethodName:   role.Admin,
	apiv1.Jobs_SweepJobs_FullMethodName: role.Admin,

	PprofMethod:  role.Admin,
	ReportMethod: role.Admin,
	apiv1.Cluster_FinalizeUpgrade_FullMethodName:    role.Admin,
	apiv1.Cluster_Revoke_FullMethodName:             role.Admin,
	apiv1.Cluster_RemoveServer_FullMethodName:       role.Admin,
	apiv1.Cluster_TransferLeadership_FullMethodName: role.Admin,
	apiv1.Snapshots_Save_FullMethodName:             role.Admin,
}

// soleMethods holds, by method, the roles that may call only that method.
var soleMethods = map[string]role.Role{
	MetricsMethod:                       role.Metrics,
	apiv1.Snapshots_Save_FullMethodName: role.Backup,
}

func needed(method string) role.Role {
	if r, ok := needs[method]; ok {
		return r
	}
	return role.Server
}

// Authorize returns PERMISSION_DENIED unless the caller's role and kinds allow a call. It does not
// limit a caller without a role: the [Guard] decides whether to admit one. req is nil for a stream,
// whose handler must authorize its request once that has arrived.
func (c *Caller) Authorize(method string, req any) error {
	need := needed(method)
	if c.Role != role.None && c.Role < need && c.Role != soleMethods[method] {
		return c.mayNotCall(method)
	}
	if place, ok := req.(*apiv1.PlaceRequest); ok && place.On != 0 && c.Role != role.None && c.Role < role.Member {
		return c.lacksRole("a Place on the caller's own member", role.Member)
	}
	if len(c.Kinds) == 0 {
		return nil
	}
	kinds, scoped := appendKinds(make([]string, 0, 1), req) // one kind needs no allocation
	if !scoped && need >= role.Operator {
		return c.lacksKind("this %s is not confined to one kind", shortName(method))
	}
	for _, kind := range kinds {
		if kind != "" && !c.MayUse(kind) { // the handler rejects an empty kind, or filters by MayUse
			return c.lacksKind("%s names kind %.80q", shortName(method), kind)
		}
	}
	return nil
}

// AuthorizeHost returns PERMISSION_DENIED unless the caller may use all kinds that a member hosts.
func (c *Caller) AuthorizeHost(member string, kinds []string) error {
	for _, kind := range kinds {
		if !c.MayUse(kind) {
			return c.lacksKind("member %s hosts kind %q", member, kind)
		}
	}
	return nil
}

// authorizeAllKinds returns PERMISSION_DENIED unless the caller may take an action that needs a role
// and affects every kind.
func (c *Caller) authorizeAllKinds(action string, need role.Role) error {
	switch {
	case c.Unlimited(need):
		return nil
	case c.Role != role.None && c.Role < need:
		return c.lacksRole(action, need)
	}
	return c.lacksKind("%s affects every kind", action)
}

// MayUse reports whether the caller may see and use a kind.
func (c *Caller) MayUse(kind string) bool { return len(c.Kinds) == 0 || slices.Contains(c.Kinds, kind) }

// Unlimited reports whether the caller may make every call that needs no more than role r.
func (c *Caller) Unlimited(r role.Role) bool {
	return len(c.Kinds) == 0 && (c.Role == role.None || c.Role >= r)
}

// appendKinds appends the kinds that a request names. scoped is false if the request is about
// something other than kinds and their identities.
func appendKinds(kinds []string, req any) (_ []string, scoped bool) {
	switch r := req.(type) {
	case *apiv1.SetKindRequest:
		return append(kinds, r.Name), true
	case *apiv1.BlockRequest:
		return append(kinds, r.Kind), r.Member == ""
	case *apiv1.UnblockRequest:
		return append(kinds, r.Kind), r.Member == ""
	case *apiv1.FromMember:
		return r.GetJoin().GetMember().GetKinds(), true
	case interface{ GetIdentities() []*apiv1.Identity }:
		for _, id := range r.GetIdentities() {
			kinds = append(kinds, id.GetKind())
		}
		return kinds, true
	case interface{ GetKind() string }:
		return append(kinds, r.GetKind()), true
	}
	return nil, false
}

// shortName returns a method's name without its service.
func shortName(method string) string {
	if i := strings.LastIndexByte(method, '/'); i > 0 {
		return method[i+1:]
	}
	return method
}

// mayNotCall returns the error for a caller whose role is too low for a method.
func (c *Caller) mayNotCall(method string) error {
	need := needed(method)
	if sole, ok := soleMethods[method]; ok {
		return c.denied(map[string]string{"needs": need.String()},
			"%s, but %s needs role %s or %s", c.describe(), shortName(method), need, sole)
	}
	return c.lacksRole(shortName(method), need)
}

func (c *Caller) lacksRole(what string, need role.Role) error {
	return c.denied(map[string]string{"needs": need.String()}, "%s, but %s needs role %s", c.describe(), what, need)
}

func (c *Caller) lacksKind(format string, args ...any) error {
	kinds := fmt.Sprintf("%.200s", strings.Join(c.Kinds, ","))
	return c.denied(map[string]string{"kinds": kinds},
		"%s and is limited to the kinds %s, but %s", c.describe(), kinds, fmt.Sprintf(format, args...))
}

func (c *Caller) describe() string {
	switch c.Role {
	case role.None:
		return fmt.Sprintf("caller %q has no role", c.ID)
	case role.Invalid:
		return fmt.Sprintf("caller %q has a certificate with an unknown role or several roles", c.ID)
	}
	return fmt.Sprintf("caller %q has role %s", c.ID, c.Role)
}

func (c *Caller) denied(metadata map[string]string, format string, args ...any) error {
	metadata["caller"], metadata["role"] = c.ID, c.Role.String()
	return apiv1.Status(apiv1.ReasonPermissionDenied, fmt.Sprintf(format, args...)+"; nothing was changed", metadata, 0).Err()
}
