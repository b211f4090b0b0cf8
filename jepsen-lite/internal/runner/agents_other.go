//go:build !linux

package runner

import "errors"

func dropKillCapability() error { return errors.ErrUnsupported }
