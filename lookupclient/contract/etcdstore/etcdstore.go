// Package etcdstore implements [placement.Locker] and [placement.Storage] on etcd. Code that is
// written against those contracts can use it in place of package contract, and then needs no berth
// servers. It is a separate module, so that programs which import berth do not depend on etcd.
//
// A [Store] uses these keys under its prefix:
//
//	identities/KIND/KEY        "lock/ID" with a lease, or "activation/MEMBER/REF"
//	members/MEMBER/KIND/KEY    exists exactly while the member has that activation
//	barred/MEMBER              the member was removed; has a lease
//
// An activation has no lease. If a member dies, the framework must call [Store.RemoveMember].
package etcdstore

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/berth/berth/placement"
)

const (
	// lockTTL leaves etcd time to expire a lock within the contract's limit.
	lockTTL = placement.SpawnLockStaleMax / 2
	// barTTL leaves RemoveMember time to finish before the contract's minimum starts.
	barTTL = 2 * placement.MemberBarredMin
	// removeBatch is the number of activations that one transaction removes. By default, etcd allows
	// 128 operations, including nested ones.
	removeBatch = 100
	// lockIDBytesMax is more than the length of any ID that TryAcquire returns.
	lockIDBytesMax = 128

	lockTag, activationTag = "lock/", "activation/"
)

// Store is a [placement.Locker] and a [placement.Storage]. It is safe for concurrent use.
type Store struct {
	client                      *clientv3.Client
	identities, members, barred string // key prefixes
}

var (
	_ placement.Locker  = (*Store)(nil)
	_ placement.Storage = (*Store)(nil)
)

// New returns a store whose keys start with prefix, such as "/shop/". Stores with the same prefix
// share their state. The caller closes client.
func New(client *clientv3.Client, prefix string) *Store {
	return &Store{client: client, identities: prefix + "identities/", members: prefix + "members/", barred: prefix + "barred/"}
}

func (s *Store) identityKey(id placement.Identity) string { return s.identities + id.String() }

func (s *Store) memberPrefix(m placement.MemberID) string { return s.members + string(m) + "/" }

func activationValue(a placement.StoredActivation) string {
	return activationTag + string(a.Member) + "/" + a.Ref
}

func hasValue(key, value string) clientv3.Cmp {
	return clientv3.Compare(clientv3.Value(key), "=", value)
}

func isAbsent(key string) clientv3.Cmp { return clientv3.Compare(clientv3.CreateRevision(key), "=", 0) }

// check returns the first error of the arguments, or the cause of ctx if it is done.
func check(ctx context.Context, arguments ...interface{ Validate() error }) error {
	for _, a := range arguments {
		if err := a.Validate(); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// wrap describes an error of the etcd client, which does not report the cause of a context.
func wrap(ctx context.Context, action string, subject any, err error) error {
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return fmt.Errorf("%s %v in etcd: %w", action, subject, err)
}

// TryAcquire implements [placement.Locker]. An unused lock expires after 5 s.
func (s *Store) TryAcquire(ctx context.Context, id placement.Identity) (placement.SpawnLock, error) {
	if err := check(ctx, id); err != nil {
		return placement.SpawnLock{}, err
	}
	lease, err := s.client.Grant(ctx, int64(lockTTL/time.Second)) // never revoked: it expires soon
	if err != nil {
		return placement.SpawnLock{}, wrap(ctx, "lock", id, err)
	}
	lock, key := placement.SpawnLock{ID: rand.Text(), Identity: id}, s.identityKey(id)
	resp, err := s.client.Txn(ctx).If(isAbsent(key)).Then(clientv3.OpPut(key, lockTag+lock.ID, clientv3.WithLease(lease.ID))).Commit()
	if err != nil {
		return placement.SpawnLock{}, wrap(ctx, "lock", id, err)
	}
	if !resp.Succeeded {
		return placement.SpawnLock{}, fmt.Errorf("%v is locked or activated: %w", id, placement.ErrNotGranted)
	}
	return lock, nil
}

// Release implements [placement.Locker].
func (s *Store) Release(ctx context.Context, lock placement.SpawnLock) error {
	if err := check(ctx, lock.Identity); err != nil || len(lock.ID) > lockIDBytesMax {
		return err
	}
	key := s.identityKey(lock.Identity)
	_, err := s.client.Txn(ctx).If(hasValue(key, lockTag+lock.ID)).Then(clientv3.OpDelete(key)).Commit()
	return wrap(ctx, "unlock", lock.Identity, err)
}

// entry is the state of one identity at an etcd revision.
type entry struct {
	activation     placement.StoredActivation
	stored, locked bool
	revision       int64
}

// read returns the state of id. It is linearizable.
func (s *Store) read(ctx context.Context, id placement.Identity) (entry, error) {
	if err := check(ctx, id); err != nil {
		return entry{}, err
	}
	resp, err := s.client.Get(ctx, s.identityKey(id))
	if err != nil || len(resp.Kvs) == 0 {
		return entry{}, wrap(ctx, "read", id, err)
	}
	value := string(resp.Kvs[0].Value)
	if strings.HasPrefix(value, lockTag) {
		return entry{locked: true, revision: resp.Header.Revision}, nil
	}
	rest, tagged := strings.CutPrefix(value, activationTag)
	member, ref, _ := strings.Cut(rest, "/") // a member's name has no slash
	a := placement.StoredActivation{Member: placement.MemberID(member), Ref: ref}
	if !tagged || a.Validate() != nil {
		return entry{}, fmt.Errorf("etcd key %q has the unexpected value %.40q", s.identityKey(id), value)
	}
	return entry{activation: a, stored: true}, nil
}

// Load implements [placement.Storage].
func (s *Store) Load(ctx context.Context, id placement.Identity) (placement.StoredActivation, bool, error) {
	e, err := s.read(ctx, id)
	return e.activation, e.stored, err
}

// Wait implements [placement.Storage].
func (s *Store) Wait(ctx context.Context, id placement.Identity) (placement.StoredActivation, bool, error) {
	for {
		e, err := s.read(ctx, id)
		if !e.locked {
			return e.activation, e.stored, err
		}
		// Without WithRequireLeader, a watch on a server that is cut off would wait forever. If the
		// watch fails, the next read reports why.
		watch, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
		<-s.client.Watch(watch, s.identityKey(id), clientv3.WithRev(e.revision+1))
		cancel()
	}
}

// Store implements [placement.Storage].
func (s *Store) Store(ctx context.Context, lock placement.SpawnLock, a placement.StoredActivation) error {
	id := lock.Identity
	if err := check(ctx, id, a); err != nil {
		return err
	}
	if len(lock.ID) > lockIDBytesMax {
		return fmt.Errorf("store %v: %w", id, placement.ErrLockNotFound)
	}
	key := s.identityKey(id)
	resp, err := s.client.Txn(ctx).If(hasValue(key, lockTag+lock.ID)).Then(clientv3.OpTxn(
		[]clientv3.Cmp{isAbsent(s.barred + string(a.Member))},
		[]clientv3.Op{
			clientv3.OpPut(key, activationValue(a)), // also detaches the key from the lock's lease
			clientv3.OpPut(s.memberPrefix(a.Member)+id.String(), ""),
		},
		nil,
	)).Commit()
	switch {
	case err != nil:
		return wrap(ctx, "store", id, err)
	case !resp.Succeeded:
		return fmt.Errorf("store %v: %w", id, placement.ErrLockNotFound)
	case !resp.Responses[0].GetResponseTxn().GetSucceeded():
		return fmt.Errorf("store %v on %s: %w", id, a.Member, placement.ErrMemberBarred)
	}
	return nil
}

// Remove implements [placement.Storage].
func (s *Store) Remove(ctx context.Context, id placement.Identity, a placement.StoredActivation) error {
	if err := check(ctx, id, a); err != nil {
		return err
	}
	key := s.identityKey(id)
	_, err := s.client.Txn(ctx).If(hasValue(key, activationValue(a))).
		Then(clientv3.OpDelete(key), clientv3.OpDelete(s.memberPrefix(a.Member)+id.String())).Commit()
	return wrap(ctx, "remove", id, err)
}

// RemoveMember implements [placement.Storage]. It bars the member first, for ten minutes, so that
// the member gains no activation while its activations are removed in batches.
func (s *Store) RemoveMember(ctx context.Context, member placement.MemberID) error {
	if err := check(ctx, member); err != nil {
		return err
	}
	lease, err := s.client.Grant(ctx, int64(barTTL/time.Second))
	if err == nil {
		_, err = s.client.Put(ctx, s.barred+string(member), "", clientv3.WithLease(lease.ID))
	}
	for more := true; more && err == nil; {
		more, err = s.removeSome(ctx, s.memberPrefix(member))
	}
	return wrap(ctx, "remove member", member, err)
}

// removeSome removes one batch of the activations that are listed under a member's prefix, and
// reports whether there are more.
func (s *Store) removeSome(ctx context.Context, prefix string) (more bool, err error) {
	resp, err := s.client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly(), clientv3.WithLimit(removeBatch))
	if err != nil || len(resp.Kvs) == 0 {
		return false, err
	}
	var ops []clientv3.Op
	for _, kv := range resp.Kvs {
		// If the key has vanished since it was listed, the identity may belong to another member.
		key := string(kv.Key)
		remove := []clientv3.Op{clientv3.OpDelete(key), clientv3.OpDelete(s.identities + strings.TrimPrefix(key, prefix))}
		ops = append(ops, clientv3.OpTxn([]clientv3.Cmp{isAbsent(key)}, nil, remove))
	}
	_, err = s.client.Txn(ctx).Then(ops...).Commit()
	return resp.More, err
}
