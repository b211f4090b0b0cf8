package sqlstate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/berth/berth/lookupclient/internal/sqlpool"
)

// This file looks receipts up in their table. A receipt never changes, so one that any server has is
// true. But only the primary can tell that there is none: a replica may not have received it yet.

// replicaMissError means that a read-only server has found only some of the receipts.
type replicaMissError struct{ found Receipts }

func (*replicaMissError) Error() string {
	return "the server is read-only, so it may lack a receipt; lookups must reach the primary"
}

// SQLState is that of a write on such a server, so the pool looks for the new primary. No write will
// make it do so, because the request ends here.
func (*replicaMissError) SQLState() string { return "25006" }

// find returns the receipts that the table has, by ID. After an error, it may have more than those.
func (t *receiptTable) find(ctx context.Context, ids []string) (map[string]receipt, error) {
	found := map[string]receipt{}
	for wanted := range slices.Chunk(ids, receiptsPerStatement) {
		for len(wanted) > 0 {
			m, err := t.findSome(ctx, wanted)
			for _, r := range m.receipts {
				found[r.id()] = r
			}
			if err != nil {
				return found, fmt.Errorf("look up receipts in %s: %w", t.name, err)
			}
			if !m.isTruncated {
				break
			}
			wanted = slices.DeleteFunc(slices.Clone(wanted), func(id string) bool { return found[id] != "" })
		}
	}
	return found, nil
}

// findSome runs one query.
func (t *receiptTable) findSome(ctx context.Context, ids []string) (receiptMatches, error) {
	query, args := t.dialect.find(ids)
	m, err := sqlpool.Run(ctx, t.db, func(c sqlpool.Conn) (receiptMatches, error) {
		m, err := scanMatches(c.QueryRow(ctx, t.rename(query), args...))
		if m.isReadOnly && m.lacksAny(ids) {
			return m, &replicaMissError{found: m.receipts}
		}
		return m, err
	})
	if miss, ok := errors.AsType[*replicaMissError](err); ok {
		m.receipts = miss.found
	}
	if m.isTruncated && len(m.receipts) == 0 {
		return m, errors.New("a receipt is damaged, or longer than MySQL's group_concat_max_len")
	}
	return m, err
}

// receiptMatches is the result of [receiptDialect.find].
type receiptMatches struct {
	receipts    Receipts
	isTruncated bool // MySQL ends the text at group_concat_max_len, by default after 1 KiB
	isReadOnly  bool
}

func scanMatches(result row) (m receiptMatches, _ error) {
	var count int
	var lines sql.NullString
	if err := result.Scan(&count, &lines, &m.isReadOnly); err != nil {
		return receiptMatches{}, err
	}
	for line := range strings.Lines(lines.String) {
		text, isWhole := strings.CutSuffix(line, "\n")
		if r := receipt(text); isWhole && r.isValid() {
			m.receipts = append(m.receipts, r)
		}
	}
	m.isTruncated = len(m.receipts) != count
	return m, nil
}

// lacksAny reports whether the result shows that its server has no receipt for one of ids.
func (m receiptMatches) lacksAny(ids []string) bool {
	isMissing := func(id string) bool {
		return !slices.ContainsFunc(m.receipts, func(r receipt) bool { return r.id() == id })
	}
	return !m.isTruncated && slices.ContainsFunc(ids, isMissing)
}
