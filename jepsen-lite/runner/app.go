package runner

import (
	"context"
	"io"

	"github.com/berth/berth/jepsen-lite/internal/faultapp"
)

type (
	// AppConfig describes a fault test of the user's service.
	AppConfig = faultapp.Config
	// AppResult is the outcome of such a test.
	AppResult = faultapp.Result
	// AppSetupError means that the service cannot be tested as its AppConfig describes it.
	AppSetupError = faultapp.SetupError
)

// RunApp implements berth fault app.
func RunApp(ctx context.Context, c AppConfig) (*AppResult, error) { return faultapp.Run(ctx, c) }

// AppExperiments returns the names of the experiments of [RunApp], in their order.
func AppExperiments() []string { return faultapp.Names() }

// SweepApp is the process that [RunApp] starts to clean up if it is killed.
func SweepApp(parent io.Reader, mark string) error { return faultapp.Sweep(parent, mark) }
