//go:build !linux

package runrecord

import (
	"context"
	"errors"
)

var errNotLinux = errors.New("a run directory needs Linux")

func checkDir(string) error                           { return errNotLinux }
func bootID() (string, error)                         { return "", errNotLinux }
func hold(string, string, Record) (func(), error)     { return nil, errNotLinux }
func proveDead(string, string) (Record, error)        { return Record{}, errNotLinux }
func watchCloses(context.Context, string) closeWaiter { return cannotWatch }
