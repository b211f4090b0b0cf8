// Package rpcinfo describes each RPC of the API once, for clients and servers: where a call
// goes, and whether it may be retried or hedged. A new RPC needs a row here, and a role in package
// access. It also names the error metadata that decides whether a client retries.
package rpcinfo

import "github.com/berth/berth/lookupclient/apiv1"

// Keys of error metadata that both clients and servers use.
const (
	// ForgottenKey marks an OUTCOME_UNKNOWN that no retry can resolve.
	ForgottenKey = "forgotten"
	// ExclusionKey holds one of the codes below in a NO_ELIGIBLE_MEMBER of a placement.
	ExclusionKey = "exclusion"
	// StaleIndexKey holds the log index of the state in which a stale read found no result.
	StaleIndexKey = "staleIndex"
)

// Codes for why no member is eligible, judged by the members that the error names.
const (
	ExclusionFailed = "failed" // one has failed to activate the identity
	ExclusionFull   = "full"   // none has failed, and one is full
	ExclusionAbsent = "absent" // the members are absent, leaving or otherwise excluded
)

// Info holds the properties of an RPC.
type Info struct {
	// LeaderOnly means that a follower forwards the unary call to the leader, unless it is a stale read.
	LeaderOnly bool
	// Direct means that a client sends the call to the leader once it knows it. These calls are
	// frequent, and forwarding adds about half to their cost.
	Direct bool
	// Write means that the unary call changes the state of the cluster.
	Write bool
	// RequestID means that the write has a request ID, so a retry is applied at most once.
	RequestID bool
	// Hedged means that the call goes to a near server, and to a second one if that is slow. It is
	// read-only and states its own consistency requirements, so any server's response is valid.
	Hedged bool
}

// Of returns the properties of the RPC with a full gRPC name. An unknown RPC has none.
func Of(method string) Info { return table[method] }

var table = map[string]Info{
	apiv1.Placements_Lookup_FullMethodName:          {Hedged: true},
	apiv1.Placements_BatchLookup_FullMethodName:     {Hedged: true},
	apiv1.Placements_Place_FullMethodName:           {LeaderOnly: true, Direct: true, Write: true, RequestID: true},
	apiv1.Placements_BatchPlace_FullMethodName:      {LeaderOnly: true, Direct: true, Write: true, RequestID: true},
	apiv1.Placements_Remove_FullMethodName:          {LeaderOnly: true, Direct: true, Write: true, RequestID: true},
	apiv1.Placements_Move_FullMethodName:            {LeaderOnly: true, Direct: true, Write: true, RequestID: true},
	apiv1.Placements_List_FullMethodName:            {},
	apiv1.Placements_Count_FullMethodName:           {},
	apiv1.Placements_ListKept_FullMethodName:        {},
	apiv1.Placements_ListAlarms_FullMethodName:      {LeaderOnly: true},
	apiv1.Placements_ClearAlarm_FullMethodName:      {LeaderOnly: true, Write: true, RequestID: true},
	apiv1.Placements_History_FullMethodName:         {},
	apiv1.Placements_Watch_FullMethodName:           {},
	apiv1.Members_ListMembers_FullMethodName:        {LeaderOnly: true},
	apiv1.Members_DrainMember_FullMethodName:        {LeaderOnly: true, Write: true, RequestID: true},
	apiv1.Members_CordonMember_FullMethodName:       {LeaderOnly: true, Write: true, RequestID: true},
	apiv1.Members_ExpireMember_FullMethodName:       {LeaderOnly: true, Write: true},
	apiv1.Members_DeclareStopped_FullMethodName:     {LeaderOnly: true, Write: true},
	apiv1.Members_ReportWaits_FullMethodName:        {LeaderOnly: true, Direct: true},
	apiv1.Members_Session_FullMethodName:            {},
	apiv1.Blocks_ListBlocks_FullMethodName:          {},
	apiv1.Blocks_Block_FullMethodName:               {LeaderOnly: true, Write: true, RequestID: true},
	apiv1.Blocks_Unblock_FullMethodName:             {LeaderOnly: true, Write: true, RequestID: true},
	apiv1.Jobs_ListJobs_FullMethodName:              {LeaderOnly: true},
	apiv1.Jobs_RetryJobs_FullMethodName:             {LeaderOnly: true, Write: true},
	apiv1.Jobs_DropJob_FullMethodName:               {LeaderOnly: true, Write: true},
	apiv1.Jobs_SweepJobs_FullMethodName:             {LeaderOnly: true},
	apiv1.Kinds_ListKinds_FullMethodName:            {},
	apiv1.Kinds_SetKind_FullMethodName:              {LeaderOnly: true, Write: true, RequestID: true},
	apiv1.Kinds_GetKindTable_FullMethodName:         {LeaderOnly: true},
	apiv1.Kinds_ReportKindTable_FullMethodName:      {LeaderOnly: true, Write: true},
	apiv1.Kinds_AcceptKindTable_FullMethodName:      {LeaderOnly: true, Write: true, RequestID: true},
	apiv1.Rebalancer_GetRebalancer_FullMethodName:   {LeaderOnly: true},
	apiv1.Rebalancer_SetRebalancer_FullMethodName:   {LeaderOnly: true, Write: true, RequestID: true},
	apiv1.Sessions_OpenSession_FullMethodName:       {LeaderOnly: true, Write: true, RequestID: true},
	apiv1.Sessions_KeepSession_FullMethodName:       {LeaderOnly: true, Direct: true},
	apiv1.Sessions_CloseSession_FullMethodName:      {LeaderOnly: true, Write: true, RequestID: true},
	apiv1.Sessions_ListSessions_FullMethodName:      {LeaderOnly: true},
	apiv1.Locks_AcquireLock_FullMethodName:          {LeaderOnly: true, Direct: true, Write: true, RequestID: true},
	apiv1.Locks_RenewLock_FullMethodName:            {LeaderOnly: true, Direct: true},
	apiv1.Locks_ReleaseLock_FullMethodName:          {LeaderOnly: true, Direct: true, Write: true, RequestID: true},
	apiv1.Locks_BreakLock_FullMethodName:            {LeaderOnly: true, Write: true, RequestID: true},
	apiv1.Locks_GetLock_FullMethodName:              {LeaderOnly: true},
	apiv1.Locks_ListLocks_FullMethodName:            {LeaderOnly: true},
	apiv1.Cluster_Status_FullMethodName:             {LeaderOnly: true},
	apiv1.Cluster_ServerStatus_FullMethodName:       {},
	apiv1.Cluster_Discover_FullMethodName:           {},
	apiv1.Cluster_WatchLeader_FullMethodName:        {},
	apiv1.Cluster_ListEvents_FullMethodName:         {},
	apiv1.Cluster_RemoveServer_FullMethodName:       {LeaderOnly: true, Write: true},
	apiv1.Cluster_TransferLeadership_FullMethodName: {LeaderOnly: true, Write: true},
	apiv1.Cluster_FinalizeUpgrade_FullMethodName:    {LeaderOnly: true, Write: true},
	apiv1.Cluster_Revoke_FullMethodName:             {LeaderOnly: true, Write: true},
	apiv1.Snapshots_Save_FullMethodName:             {},
	apiv1.Pipeline_Exchange_FullMethodName:          {},
}
