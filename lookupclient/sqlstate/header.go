package sqlstate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/berth/berth/lookupclient/internal/jobhook"
)

// This file adds the jobs and messages of a row to its column, as a first line:
//
//	j{"jobs":[…],"receipts":[…],"floor":0}
//	v1:{"Items":[]}
//
// That prefix is no JSON, so a release that does not know it refuses the row, instead of erasing its jobs.

const headerPrefix = "j"

var errNoHeader = errors.New("the State has jobs, and this write would erase them: a wrapper of the Store must pass on its context")

// splitHeader returns the JSON of a column's header, or "", and the column that it would be without one.
func splitHeader(column sql.NullString) (header string, value sql.NullString) {
	text, hasHeader := strings.CutPrefix(column.String, headerPrefix+"{")
	if !hasHeader {
		return "", column
	}
	_, rest, _ := strings.Cut(text, "\n")
	header = strings.TrimSuffix(column.String[len(headerPrefix):len(column.String)-len(rest)], "\n")
	return header, sql.NullString{String: rest, Valid: rest != ""}
}

// takeHeader passes the header of a loaded column to the State, and returns the rest.
func (s *store[T]) takeHeader(ctx context.Context, column sql.NullString) (sql.NullString, error) {
	header, value := splitHeader(column)
	carrier := jobhook.HeaderOf(ctx)
	switch {
	case carrier != nil:
		s.hasJobs.Store(true)
		carrier.JSON = header
		carrier.IsHandled.Store(true)
	case header != "":
		return value, fmt.Errorf("%w: the row has jobs or messages: run a release that has them, or call State.EnableJobs", ErrValue)
	}
	return value, nil
}

// addHeader returns the column for a value and the State's header.
func (s *store[T]) addHeader(ctx context.Context, value sql.NullString) (sql.NullString, error) {
	carrier := jobhook.HeaderOf(ctx)
	if carrier == nil {
		if s.hasJobs.Load() {
			return value, errNoHeader
		}
		return value, nil
	}
	carrier.IsHandled.Store(true)
	if carrier.JSON == "" {
		return value, nil
	}
	return sql.NullString{String: headerPrefix + carrier.JSON + "\n" + value.String, Valid: true}, nil
}
