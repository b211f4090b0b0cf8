package output

import "slices"

// WithCaller returns a function that adds a row to r, with its first argument as the last column.
// That column is omitted if no item has an authenticated caller, as on a cluster without TLS.
func WithCaller[T interface{ GetCaller() string }](r *Rows, items []T) func(caller string, cells ...any) {
	shown := slices.ContainsFunc(items, func(item T) bool { return item.GetCaller() != "" })
	return func(caller string, cells ...any) {
		if shown {
			cells = append(cells, caller)
		}
		r.Row(cells...)
	}
}
