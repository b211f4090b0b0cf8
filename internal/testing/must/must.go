// Package must ends a test if a step that only prepares it fails.
package must

import "testing"

// Succeed fails the test immediately if err is not nil.
func Succeed(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Value returns v, and panics if err is not nil. It takes no test, so that it can wrap a call:
//
//	l := must.Value(net.Listen("tcp", "127.0.0.1:0"))
func Value[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
