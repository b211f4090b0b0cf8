package storage

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"sync"

	"go.etcd.io/bbolt"
)

// VoteStore implements [raft.StableStore], which holds the current term and the vote. It uses its
// own bbolt file, so that a vote never waits for a log append. All keys are stored in one record
// with a checksum, because a server that read back a wrong term or vote could vote twice.
//
// hashicorp/raft writes a vote as two keys: first the term, then the candidate. A crash in between
// would pair the new term with an old candidate, which would then get the vote without a check of
// its log (hashicorp/raft#661). VoteStore buffers the term until the candidate arrives, and writes
// both in one transaction. That also raises the current term to the vote's, so the caller need not
// write it first.
type VoteStore struct {
	db    *bbolt.DB
	guard *Guard

	mu      sync.Mutex
	state   map[string][]byte // a copy of the record on disk
	pending []byte            // the term of a vote whose candidate has not been set yet
}

const (
	voteBucket  = "vote"
	voteRecord  = "state"
	voteTerm    = "LastVoteTerm"
	voteCand    = "LastVoteCand"
	currentTerm = "CurrentTerm"
)

// errNotFound must have this exact text, which hashicorp/raft matches.
var errNotFound = errors.New("not found")

func openVoteStore(path string, guard *Guard) (*VoteStore, error) {
	db, err := openBolt(path, voteBucket, func() (*bbolt.DB, error) { return bbolt.Open(path, 0o600, boltOptions()) })
	if err != nil {
		return nil, err
	}
	s := &VoteStore{db: db, guard: guard}
	if err := guard.catchFaults(s.load); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return s, nil
}

// load reads the record, or initializes it if the file is new and has no bucket.
func (s *VoteStore) load() error {
	return s.db.Update(func(tx *bbolt.Tx) error {
		b := tx.Bucket([]byte(voteBucket))
		if b == nil {
			b, err := tx.CreateBucket([]byte(voteBucket))
			if err != nil {
				return err
			}
			s.state = map[string][]byte{}
			return putVote(b, s.state)
		}
		record := b.Get([]byte(voteRecord))
		n := len(record) - crcBytes
		if n < 0 || binary.LittleEndian.Uint32(record[n:]) != crc32.Checksum(record[:n], castagnoli) {
			return &CorruptError{Path: s.db.Path(), What: "checksum mismatch in the vote"}
		}
		if err := json.Unmarshal(record[:n], &s.state); err != nil {
			return &CorruptError{Path: s.db.Path(), What: "cannot decode the vote", Err: err}
		}
		return nil
	})
}

func putVote(b *bbolt.Bucket, state map[string][]byte) error {
	record, err := json.Marshal(state)
	if err != nil {
		return err
	}
	return b.Put([]byte(voteRecord), binary.LittleEndian.AppendUint32(record, crc32.Checksum(record, castagnoli)))
}

// Set stores a value. Setting a vote's candidate also stores the buffered term.
func (s *VoteStore) Set(key, value []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := maps.Clone(s.state)
	next[string(key)] = append([]byte{}, value...)
	if string(key) == voteCand && s.pending != nil {
		next[voteTerm] = s.pending
		if bytes.Compare(s.pending, next[currentTerm]) > 0 { // both are big-endian
			next[currentTerm] = s.pending
		}
	}
	if maps.EqualFunc(next, s.state, bytes.Equal) {
		return nil // Raft stores its term again whenever a candidate hears from the leader
	}
	err := s.guard.write("write vote", func() error {
		return s.db.Update(func(tx *bbolt.Tx) error { return putVote(tx.Bucket([]byte(voteBucket)), next) })
	})
	if err != nil {
		return err
	}
	s.state = next
	if string(key) == voteCand {
		s.pending = nil
	}
	return nil
}

// SetUint64 stores a number. The term of a vote is only buffered until its candidate is set.
func (s *VoteStore) SetUint64(key []byte, value uint64) error {
	b := binary.BigEndian.AppendUint64(nil, value)
	if string(key) == voteTerm {
		s.mu.Lock()
		s.pending = b
		s.mu.Unlock()
		return nil
	}
	return s.Set(key, b)
}

// Get returns the value of a key. If there is none, it returns an error with the text "not found".
func (s *VoteStore) Get(key []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, ok := s.state[string(key)]
	if !ok {
		return nil, errNotFound
	}
	return append([]byte{}, v...), nil
}

// GetUint64 returns the number stored for a key. If there is none, it returns an error with the
// text "not found".
func (s *VoteStore) GetUint64(key []byte) (uint64, error) {
	b, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(b) != 8 {
		return 0, fmt.Errorf("%s: value of %s has %d bytes, expected 8", s.db.Path(), key, len(b))
	}
	return binary.BigEndian.Uint64(b), nil
}

// Close closes the file.
func (s *VoteStore) Close() error { return s.guard.close(s.db.Close) }
