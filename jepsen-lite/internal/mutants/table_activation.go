package mutants

// activationMutants returns the mutants that patch the alarm, the turns and the stop of an activation with jobs.
func activationMutants() []Mutant {
	const (
		recovery = "lookupclient/activation_alarm_recovery.go"
		host     = "lookupclient/activation_statehost.go"
		alarm    = "lookupclient/activation_alarm.go"

		rows = "TestJobs"
	)
	return []Mutant{
		goJobMutant("alarm-ignores-jobs", "the result of Kind.Alarm ends the alarm of a waiting job", rows,
			patch{alarm, "next, err := k.activation.withJobsAlarm(deadline)", "next, err := deadline, error(nil)"}),
		goJobMutant("end-alarm-ignores-jobs", "EndAlarm ends the alarm of a waiting job", rows,
			patch{alarm, " || a.needsAlarmForJobs()", ""}),
		goJobMutant("load-sets-no-alarm", "after a restore, a load does not set the alarm of a job", rows,
			patch{recovery, " && !a.needsAlarmForJobs()", ""}),
		goJobMutant("move-aborts-jobs", "a move or a drain does not let running jobs finish", "TestJobStops_KeyIsServedWhileItsJobFinishes",
			patch{"lookupclient/activation_stops.go", "s.stopAfterJobs(a, ErrStopRequested)", "s.scheduleStop(a, ErrStopRequested)"}),
		goJobMutant("jobs-use-up-lease", "a stop waits for jobs until the lease has expired", "TestJobStops_TimeLimits",
			patch{"lookupclient/activation_stops_jobs.go", "if isLosingLease || ", "if "}),
		goJobMutant("senders-hold-capacity", "senders whose receiver finds no room never become idle", "TestJobLimits_SendersMakeRoomForReceivers",
			patch{"lookupclient/internal/gate/request.go", "c == Subscriber || c == Job }", "c == Subscriber || c.isAttempt() }"}),
		goJobMutant("watch-ends-without-turn", "a handler continues beside another after its watch", rows,
			patch{host, "		defer resume()\n", "		_ = resume\n"}),
	}
}
