package sqlstate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/lookupclient/internal/jobhook"
	"github.com/berth/berth/lookupclient/internal/sqlpool"
	"github.com/berth/berth/placement"
)

// tableScanner implements [jobhook.Scanner]. A mark is a row with the epoch 0, so the ordinary statements fit it.
// It belongs in the table whose ID Open has read, even if the pool has a table for each tenant.
type tableScanner struct {
	db    *sqlpool.DB
	table *table
	*history
}

func (s tableScanner) ReadMark(ctx context.Context, name string) (sweep.Row, error) {
	ctx = valuesWithin(ctx, s.own.values)
	if err := s.db.Exec(ctx, s.table.claim, s.table.claimArgs(name, 0)...); err != nil {
		return sweep.Row{}, err
	}
	r, err := sqlpool.Run(ctx, s.db, func(c sqlpool.Conn) (r record, err error) {
		err = c.QueryRow(ctx, s.table.load, name).Scan(&r.epoch, &r.version, &r.value)
		return r, err
	})
	return sweep.Row{Version: r.version, Value: r.value.String}, err
}

func (s tableScanner) WriteMark(ctx context.Context, name string, row sweep.Row) (isWritten bool, _ error) {
	ctx = valuesWithin(ctx, s.own.values)
	value, next := sql.NullString{String: row.Value, Valid: true}, row.Version+1
	rows, err := sqlpool.Run(ctx, s.db, func(c sqlpool.Conn) (int64, error) {
		return c.Exec(ctx, s.table.write, value, next, name, int64(0), next, row.Version)
	})
	return rows == 1, err
}

func (s tableScanner) Scan(ctx context.Context, kind, after string) (rows []jobhook.ScannedRow, next string, _ error) {
	prefix := kind + "/"
	page, err := s.table.readPage(ctx, s.db, prefix+after)
	if err != nil {
		return nil, "", fmt.Errorf("list %s in %s: %w", kind, s.table.name, err)
	}
	for _, row := range page {
		key, isOfKind := strings.CutPrefix(row.Identity, prefix)
		if !isOfKind {
			return rows, "", nil
		}
		next = key
		if row.Column == nil {
			continue
		}
		scanned := jobhook.ScannedRow{Key: key, HasValue: true}
		if strings.HasPrefix(*row.Column, headerPrefix) {
			column, err := s.table.wholeColumn(ctx, s.db, row)
			if err != nil {
				return nil, "", fmt.Errorf("read %s in %s: %w", row.Identity, s.table.name, err)
			}
			header, value := splitHeader(column)
			scanned.Header, scanned.HasValue = header, value.Valid
		}
		rows = append(rows, scanned)
	}
	if len(page) < pageRows {
		return rows, "", nil
	}
	return rows, next, nil
}

func (s tableScanner) Header(ctx context.Context, id placement.Identity) (string, error) {
	column, err := s.table.readColumn(ctx, s.db, id.String())
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return "", fmt.Errorf("read %v in %s: %w", id, s.table.name, err)
	}
	header, _ := splitHeader(column)
	return header, nil
}
