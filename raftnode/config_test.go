package raftnode_test

import (
	"errors"
	"testing"

	"github.com/berth/berth/raftnode"
)

func TestConfig_AllowedHosts(t *testing.T) {
	err := raftnode.Config{Name: "s1", DataDir: "data", AllowedHosts: []string{"a.example", "*.example"}}.Validate()
	if e, ok := errors.AsType[*raftnode.FieldError](err); !ok || e.Field != "AllowedHosts" || e.Value != "*.example" {
		t.Error(err)
	}
}
