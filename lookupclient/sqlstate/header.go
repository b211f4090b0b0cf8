package sqlstate

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/berth/berth/lookupclient/internal/jobhook"
	"github.com/berth/berth/placement"
)

// This file keeps the header of a row, which has its jobs and messages, in the first line of the value's
// column:
//
//	j{"jobs":[…],"receipts":[…],"floor":0}
//	v1:{"Items":[]}
//
// The prefix j makes the column invalid JSON. So a release that does not know headers fails to load the row.
// If the header were a field of the value, such a release would load the row, and erase its jobs with the
// next write.

const headerPrefix = "j"

// splitHeader splits a column into the JSON of its header and its value. The header is "" if the row has
// none. The value is what the column would be without a header, so it is NULL for the zero value.
func splitHeader(column sql.NullString) (header string, value sql.NullString) {
	text, hasHeader := strings.CutPrefix(column.String, headerPrefix+"{")
	if !hasHeader {
		return "", column
	}
	_, rest, _ := strings.Cut(text, "\n")
	header = strings.TrimSuffix(column.String[len(headerPrefix):len(column.String)-len(rest)], "\n")
	return header, sql.NullString{String: rest, Valid: rest != ""}
}

// takeHeader passes the header of a claimed row to the State, and returns the rest of the column.
func (s *store[T]) takeHeader(
	ctx context.Context, id placement.Identity, epoch placement.Epoch, column sql.NullString,
) (sql.NullString, error) {
	header, value := splitHeader(column)
	if !s.headers.RecordClaim(ctx, id, epoch, header) {
		return value, fmt.Errorf("%w: the row has jobs or messages: %w", ErrValue, jobhook.ErrUnbound)
	}
	return value, nil
}

// addHeader returns the column for a value, with the header that the State has for this row.
func (s *store[T]) addHeader(
	ctx context.Context, id placement.Identity, epoch placement.Epoch, value sql.NullString,
) (sql.NullString, error) {
	header, err := s.headers.HeaderToWrite(ctx, id, epoch)
	if err != nil || header == "" {
		return value, err
	}
	return sql.NullString{String: headerPrefix + header + "\n" + value.String, Valid: true}, nil
}
