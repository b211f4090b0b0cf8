package service_test

import (
	"testing"

	"github.com/berth/berth/lookupclient/internal/examplecluster"
)

func TestMain(m *testing.M) { examplecluster.Run(m) }
