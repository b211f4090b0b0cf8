package fsm

import (
	"errors"
	"fmt"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// Limits on proposals.
const (
	// CommandBytesMax is the maximum size of an encoded command. It fits the Join of a member with
	// the maximum number of kinds, each of the maximum length.
	CommandBytesMax = 128 << 10
	// ServerTextBytesMax is the maximum length of each string in a server's registration.
	ServerTextBytesMax = 255
)

// ErrCommandTooLarge is returned by [Encode] for a command larger than [CommandBytesMax].
var ErrCommandTooLarge = errors.New("command is too large")

// Command is a command body with the metadata that deduplicates its retries.
type Command struct {
	// Request is the request ID, which prevents a retry from being applied twice. It is zero for
	// commands that are never retried.
	Request snapshot.RequestID
	// Since is one more than the highest log index that the client had seen before its first
	// attempt, or zero if unknown. If any result from that index on has been discarded, the command
	// is not applied, because the discarded result may have been its own.
	Since uint64
	// Again indicates a retry, for which Since must not be zero. An earlier attempt may have been
	// applied, so a retry that is too old gets the verdict Forgotten instead of Late.
	Again bool
	// Body is the operation.
	Body Body
	// Caller is the authenticated sender, at most [placement.CallerBytesMax] bytes, or empty. It must
	// be empty until the cluster has reached [CallerLevel].
	//
	// The caller owns the session or incarnation that the command creates. A command on another
	// caller's session, or a Join under the name of another caller's live incarnation, gets the
	// verdict Denied. Each caller has its own request IDs.
	Caller string
	// Prefer is the incarnation that a [Place] chooses in place of the strategy's choice, if it is
	// eligible and not unhealthy. It is not part of the body, so it may differ between the attempts of
	// one request. It must be zero until the cluster has reached [OfferLevel].
	Prefer placement.Incarnation
	// Offer is the placement that a [Place] makes if it still holds. Like Prefer, it is not part of the
	// body, and must be zero until the cluster has reached [OfferLevel].
	Offer Offer
	// Displaced becomes the [placement.Query.Displaced] of a [Place]. Like Prefer, it is not part of the
	// body. It must be false until the cluster has reached [BalanceLevel].
	Displaced bool
}

// Body is the operation of a command: [Join], [Leave], [Expire], [Drain], [Place], [Confirm],
// [Fail], [Release], [Evict], [RegisterServer], [RemoveServer], [SetKind], [Block], [Unblock],
// [SetFeatureLevel], [Move], [LowerLeases], [OpenSession], [CloseSession], [ExpireSession],
// [SetRebalancer], [SetServerSettings], [SetHealth], [Cordon], [AwaitMembers], [AcquireLock], [ReleaseLock], [BreakLock],
// [EndLockDelay], [SetAlarm], [EndAlarm], [ClearAlarm], [Revoke], [SetDefaultStrategy], [ReportTable] or [AcceptTable].
type Body interface {
	// Validate returns an error if the body is invalid.
	Validate() error
	op() op
	append(b []byte) []byte
}

// Join creates a new incarnation of a member, identified by the command's epoch. If an older
// incarnation is still alive, it is superseded: it keeps its placements but receives no new ones. A
// member on the block list is rejected.
//
// Verdicts: Done with Result.Incarnation, Denied with Result.Owner, Barred, LimitReached.
type Join struct {
	// Member describes the member. Incarnation, State, Ended and Caller are ignored.
	Member placement.Member
}

// Leave ends an incarnation that has reported stopping all its activations.
//
// Verdicts: Done, MemberGone.
type Leave struct{ Incarnation placement.Incarnation }

// Expire ends an incarnation that did not renew its lease. The leader proposes it according to the
// rules of package lease.
//
// Verdicts: Done, MemberGone.
type Expire struct{ Incarnation placement.Incarnation }

// Drain stops new placements on an incarnation, and sets the rate at which the leader evicts its
// existing ones. With Off, it makes the incarnation eligible again.
//
// For a superseded incarnation, Off returns MemberGone if the member has a current incarnation.
// Otherwise it reinstates the superseded one as current, in the Draining state if a drain was
// requested before or after it was superseded. Drain has no effect on a blocked incarnation.
//
// Verdicts: Done, Already, MemberGone, Barred.
type Drain struct {
	Incarnation placement.Incarnation
	Off         bool
	// Rate is the maximum number of evictions per second; zero means no limit. It must be zero with
	// Off.
	Rate uint32
}

// Place assigns an owner to an identity, or returns its current owner. If a [Move] is in progress
// and its target is still eligible, the target becomes the owner.
//
// Verdicts:
//   - Done with the new entry, which is Pending, or Settled if the kind settles on placement.
//   - Already with the existing Pending or Settled entry.
//   - NotPlaced if the condition of Moving or IfKept does not hold.
//   - Unsettled, Blocked, NoEligibleMember, TooFewMembers.
//   - LimitReached or LevelNotReached, with Keep.
//   - Denied, MemberGone, NotEligible or LevelNotReached, with On.
type Place struct {
	Identity placement.Identity
	// Near is the locality hint for strategies that use one.
	Near placement.Near
	// Moving, if set, makes the command conditional on a move to that member being in progress. It
	// keeps a client that completes a move from recreating an identity that another client removed.
	Moving placement.MemberID
	// Keep also records the identity and Near as kept, if the verdict is Done or Already. The leader
	// places a kept identity again whenever it has no owner, until an [Evict] removes it. Its
	// placements need a confirmation even if the kind settles on placement. Keep needs
	// [LifecycleLevel].
	Keep bool
	// IfKept makes the command conditional on the identity being kept, so that the leader cannot undo
	// a removal. The recorded hint replaces Near. IfKept needs [LifecycleLevel] and excludes Keep.
	IfKept bool
	// On, if set, is the incarnation that already has the identity's state, and so is the only
	// possible owner. pin.go has the rules. On needs [PinLevel], and excludes Moving, Keep and IfKept.
	On placement.Incarnation
}

// Confirm settles the placement that an incarnation was given under an epoch.
//
// Verdicts: Done, Already, Unsettled, NotPlaced, EpochMismatch, NotOwner, Barred.
type Confirm struct {
	Identity    placement.Identity
	Incarnation placement.Incarnation
	Epoch       placement.Epoch
}

// Fail reports that the activation under an epoch failed. The identity is offered to the next
// candidate under a new epoch, or becomes absent if the kind's attempts are exhausted. The failure
// is reported in the resulting [Change]. It is stored only if it causes a crash-loop block.
//
// Verdicts: Done with the resulting entry, Already if the entry is settled, Unsettled, NotPlaced,
// EpochMismatch.
type Fail struct {
	Identity placement.Identity
	Epoch    placement.Epoch
	Failure  placement.Failure
}

// Release removes a placement whose owner has stopped the activation. The epoch is never used
// again, whatever the verdict.
//
// Verdicts: Done with the Tombstone, Unsettled, NotPlaced, EpochMismatch, NotOwner.
type Release struct {
	Identity    placement.Identity
	Incarnation placement.Incarnation
	Epoch       placement.Epoch
	// Failure is set if the activation ended with an error.
	Failure placement.Failure
}

// Evict asks the owner of an identity to stop and release it. A zero Epoch matches any placement.
// It also cancels a [Move] of the identity and stops keeping it, even if the owner has already
// released it. With an Epoch, it does that only if the identity is placed under that epoch. Below
// [OfferLevel], any epoch matches an identity without an owner.
//
// Verdicts: Done or Already with the entry, Done for an absent identity that was kept, Unsettled,
// NotPlaced, EpochMismatch.
type Evict struct {
	Identity placement.Identity
	Epoch    placement.Epoch
	// Drain marks an eviction whose purpose is to empty the owner, not to remove the identity. It
	// does not cancel a Move, and a kept identity stays kept.
	Drain bool
}

// RegisterServer registers a server of the Raft group, or updates its addresses and its certificate.
// Server.Removed and Server.PreviousCertificate are ignored. A name is bound to the first disk that
// registers it, because another disk would not know that server's votes and acknowledgments.
//
// Verdicts: Done, Already, ServerMismatch, LimitReached, or LevelNotReached for a certificate below
// [RevocationLevel].
type RegisterServer struct{ Server snapshot.Server }

// RemoveServer permanently bars a server name, even one that was never registered. It also revokes
// the server's certificate, unless another server may use it.
//
// Verdicts: Done, Already, LimitReached.
type RemoveServer struct{ Name string }

// SetKind changes the settings of a kind, and registers the kind if it is new. Existing placements
// do not move. A setting that is zero keeps its value, unless it is listed in Unset.
//
// Verdicts: Done, Already, UnknownStrategy, LimitReached, LevelNotReached.
type SetKind struct {
	Kind     string
	Settings placement.KindSettings
	Unset    KindUnset
}

// KindUnset selects settings of a kind to reset to zero. A setting cannot be both set and unset.
type KindUnset struct{ Require, MemberCapacity, ConfirmMs, Rebalance bool }

// Validate normalizes the member's description and then checks it.
func (c *Join) Validate() error {
	c.Member.Normalize()
	return c.Member.Validate()
}

func validateIncarnation(inc placement.Incarnation) error {
	if inc == 0 {
		return errors.New("the incarnation is zero")
	}
	return nil
}

func validatePlacementRef(id placement.Identity, inc placement.Incarnation, e placement.Epoch) error {
	if err := id.Validate(); err != nil {
		return err
	}
	if e == 0 {
		return errors.New("the epoch is zero")
	}
	return validateIncarnation(inc)
}

// Validate checks that the incarnation is set.
func (c *Leave) Validate() error { return validateIncarnation(c.Incarnation) }

// Validate checks that the incarnation is set.
func (c *Expire) Validate() error { return validateIncarnation(c.Incarnation) }

// Validate checks that the incarnation is set, and that Rate is zero with Off.
func (c *Drain) Validate() error {
	if c.Off && c.Rate != 0 {
		return errors.New("a drain rate cannot be set when turning the drain off")
	}
	return validateIncarnation(c.Incarnation)
}

// Validate checks the identity, Moving and Near, and that the options do not exclude each other.
func (c *Place) Validate() error {
	if err := c.Identity.Validate(); err != nil {
		return err
	}
	if c.Keep && c.IfKept {
		return errors.New("a Place cannot both keep an identity and depend on its being kept")
	}
	if c.On != 0 && (c.Keep || c.IfKept || c.Moving != "") {
		return errors.New("a Place on one member cannot keep an identity or complete a move")
	}
	if c.Moving != "" {
		if err := c.Moving.Validate(); err != nil {
			return err
		}
	}
	return c.Near.Validate()
}

// Validate checks the identity, and that the incarnation and the epoch are set.
func (c *Confirm) Validate() error { return validatePlacementRef(c.Identity, c.Incarnation, c.Epoch) }

// Validate checks the identity and the failure, and that the epoch is set.
func (c *Fail) Validate() error {
	if err := validatePlacementRef(c.Identity, 1, c.Epoch); err != nil {
		return err
	}
	return validateFailure(&c.Failure)
}

// validateFailure checks that the code is defined and the text is valid.
func validateFailure(f *placement.Failure) error {
	if !f.Code.Known() {
		return fmt.Errorf("unknown failure code %d", f.Code)
	}
	return placement.ValidateText(f.Text, placement.ReasonBytesMax)
}

// Validate checks the identity and the failure, and that the incarnation and the epoch are set.
func (c *Release) Validate() error {
	if err := validatePlacementRef(c.Identity, c.Incarnation, c.Epoch); err != nil {
		return err
	}
	return validateFailure(&c.Failure)
}

// Validate checks the identity.
func (c *Evict) Validate() error { return c.Identity.Validate() }

// Validate checks the name, that the disk's incarnation is set, and that each string passes
// [placement.ValidateText] with [ServerTextBytesMax].
func (c *RegisterServer) Validate() error {
	s := &c.Server
	if err := ValidateServerName(s.Name); err != nil {
		return err
	}
	if s.Incarnation == "" {
		return fmt.Errorf("server %s: the incarnation is empty", s.Name)
	}
	for _, t := range []string{s.Incarnation, s.RaftAddress, s.GRPCAddress, s.HTTPAddress, s.Version} {
		if err := placement.ValidateText(t, ServerTextBytesMax); err != nil {
			return fmt.Errorf("server %s: invalid registration field: %w", s.Name, err)
		}
	}
	if s.Certificate != "" {
		return s.Certificate.Validate()
	}
	return nil
}

// Validate checks the name.
func (c *RemoveServer) Validate() error { return ValidateServerName(c.Name) }

// Validate checks the kind and the settings, and that at least one setting is set or unset.
func (c *SetKind) Validate() error {
	if err := placement.ValidateKind(c.Kind); err != nil {
		return err
	}
	s := &c.Settings
	if *s == (placement.KindSettings{}) && c.Unset == (KindUnset{}) {
		return errors.New("no setting is given")
	}
	conflicts := (c.Unset.Require && s.Require != [placement.RequireMax]placement.Label{}) ||
		(c.Unset.MemberCapacity && s.MemberCapacity != 0) ||
		(c.Unset.ConfirmMs && s.ConfirmMs != 0) ||
		(c.Unset.Rebalance && s.Rebalance)
	if conflicts {
		return errors.New("a setting is given and unset")
	}
	return s.Validate()
}

// ValidateServerName returns an error if name is invalid. The rules are the same as for a
// [placement.MemberID].
func ValidateServerName(name string) error {
	err := placement.MemberID(name).Validate()
	if me, ok := errors.AsType[*placement.MemberError](err); ok {
		return fmt.Errorf("server %.80q: name: %s", name, me.Rule)
	}
	return nil
}
