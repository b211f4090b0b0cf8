package jepsenlite

import (
	"errors"

	"github.com/berth/berth/jepsen-lite/internal/agentload"
	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/checktest"
	"github.com/berth/berth/jepsen-lite/internal/faultapp"
	"github.com/berth/berth/jepsen-lite/internal/judge"
	"github.com/berth/berth/jepsen-lite/internal/lossyfs"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/jepsen-lite/internal/rundir"
	"github.com/berth/berth/jepsen-lite/internal/runner"
	"github.com/berth/berth/jepsen-lite/internal/switchnet"
	"github.com/berth/berth/jepsen-lite/internal/workload"
)

// The types of berth fault run. Each name in this file is documented where it is declared.
type (
	Config           = runner.Config
	Fault            = nemesis.Fault
	Scenario         = runner.Scenario
	SpaceError       = runner.SpaceError
	UnavailableError = runner.UnavailableError
)

// The functions of berth fault run.
var (
	FindScenario   = runner.Find
	HasRoom        = runner.HasRoom
	Run            = runner.Run
	Scenarios      = runner.Scenarios
	Sites          = runner.Sites
	WarmBuildCache = runner.WarmBuildCache
)

// LacksNamespace reports whether a run has failed because it could not create a network or a mount.
func LacksNamespace(err error) bool {
	_, lacksNetwork := errors.AsType[*switchnet.UnavailableError](err)
	return lacksNetwork || errors.Is(err, lossyfs.ErrUnavailable)
}

// The types of berth fault app.
type (
	AppConfig     = faultapp.Config
	AppResult     = faultapp.Result
	AppSetupError = faultapp.SetupError
)

// The functions of berth fault app.
var (
	AppExperiments = faultapp.Names
	RunApp         = faultapp.Run
)

// The configurations of the child processes of a run.
type (
	ClientProcessConfig = workload.ClientProcessConfig
	LockerConfig        = workload.LockerConfig
	MemberConfig        = workload.MemberConfig
)

// The main functions of those child processes, which hidden commands of berth fault call.
var (
	CleanUpApp       = faultapp.Sweep
	RunClientProcess = workload.RunClientProcess
	RunLocker        = workload.RunLocker
	RunMember        = workload.RunMember
	RunService       = agentload.Serve
	ServeDisk        = lossyfs.Serve
)

// The types of berth check.
type (
	CheckOptions = check.Options
	FaultCount   = check.FaultCount
	Judged       = judge.Judged
	Result       = check.Result
	Results      = check.Results
)

// The verdicts of a checker.
const (
	Valid   = check.True
	Invalid = check.False
	Unknown = check.Unknown
)

// ErrNoRun indicates that a directory has no history.
var ErrNoRun = rundir.ErrNoRun

// The functions that check a recorded run. The tests of berth check get such a run from WriteSampleRun.
var (
	CheckerNames   = check.Names
	IsDamaged      = judge.Damaged
	JudgePath      = judge.Path
	JudgeRun       = runner.Judge
	OpenRun        = rundir.Open
	TidyRun        = runner.Tidy
	Verdict        = runner.Verdict
	WriteSampleRun = checktest.WriteRun
)
