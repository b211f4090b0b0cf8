//go:build !linux

package faultcmd

import "context"

// runInUserNamespace does nothing, because only Linux has user namespaces.
func (*runCmd) runInUserNamespace(context.Context) (entered bool, err error) { return false, nil }
