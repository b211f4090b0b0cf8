package main

import (
	"cmp"
	"context"
)

// load claims a key, and returns its row.
func (e *entry) load(ctx context.Context, epoch int64) (loaded row, err error) {
	s, err := e.db.open(ctx)
	if err != nil {
		return row{}, err
	}
	defer s.close()
	claim := func() error { return s.claim(e.key, epoch) }
	find := func() (err error) {
		loaded, err = s.find(e.key)
		return err
	}
	steps := []func() error{claim, find, s.commit}
	switch *bug {
	case "load-before-claim":
		steps = []func() error{find, claim, s.commit}
	case "no-claim":
		epoch = 0 // only creates the row
	case "new-key-unclaimed", "exists-assumed":
		steps[0] = func() error {
			_, err := s.(*sqlSession).exec("UPDATE lists SET epoch = GREATEST(epoch, ?) WHERE name = ?", epoch, e.key)
			return err
		}
	case "strict-claim":
		return s.(*sqlSession).queryRow("INSERT INTO lists (name, epoch, items) VALUES (?, ?, '') ON CONFLICT (name) "+
			"DO UPDATE SET epoch = excluded.epoch WHERE lists.epoch < excluded.epoch RETURNING epoch, items", e.key, epoch)
	case "create-overwrites":
		createOrClaim := func() error {
			if loaded.Epoch != 0 {
				return claim()
			}
			_, err := s.(*sqlSession).upsert(e.key, row{Epoch: epoch}, guard{})
			return err
		}
		steps = []func() error{find, createOrClaim, find, s.commit}
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return row{}, err
		}
	}
	return loaded, nil
}

// save stores a write. It calls acknowledge only if a bug responds too early.
func (e *entry) save(ctx context.Context, previous, next row, acknowledge func()) error {
	if *bug == "ack-before-write" {
		acknowledge()
	}
	s, err := e.db.open(ctx)
	if err != nil {
		return err
	}
	defer s.close()
	isFirst := previous.Items == ""
	update, g := s.update, guard{fenced: true}
	if e.db.versioned {
		g.previous = &previous.Items
	}
	ignoresRows := *bug == "rows-ignored" || *bug == "conflict-ignored"
	switch *bug {
	case "no-fence":
		g = guard{}
	case "first-write-unfenced":
		g.fenced = !isFirst
	case "later-write-unfenced":
		g.fenced = isFirst
	case "claim-resets-version":
		g = guard{fenced: true, version: &previous.version}
	case "check-then-write":
		if stored, err := s.find(e.key); err != nil || stored.Epoch > next.Epoch {
			return cmp.Or(err, errStale)
		}
		g = guard{}
	case "new-key-unclaimed":
		update = s.(*sqlSession).upsert
	case "exists-assumed":
		if isFirst && !e.created {
			update = s.(*sqlSession).upsert
		}
		e.created, ignoresRows = true, isFirst
	}
	changed, err := update(e.key, next, g)
	if err != nil {
		return err
	}
	assumesResend := *bug == "resend-assumed" || (*bug == "first-resend-assumed" && isFirst)
	if !changed && assumesResend {
		stored, err := s.find(e.key)
		changed = err == nil && stored.Epoch == next.Epoch
	}
	if !changed && !ignoresRows {
		return errStale
	}
	if *bug == "ack-before-commit" {
		acknowledge()
	}
	if err := s.commit(); err != nil && *bug != "commit-ignored" {
		return err
	}
	return nil
}

// overwrite stores a row outside a write.
func (e *entry) overwrite(ctx context.Context, r row, g guard) error {
	s, err := e.db.open(ctx)
	if err != nil {
		return err
	}
	defer s.close()
	if _, err := s.update(e.key, r, g); err != nil {
		return err
	}
	return s.commit()
}
