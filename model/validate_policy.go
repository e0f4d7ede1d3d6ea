package model

import ()

func (v *validator) update(p Path, u *UpdateStrategy) {
	if u == nil {
		return
	}
	p = p.Attr("update")
	v.oneOf(p.Attr("health_check"), u.HealthCheck, "checks", "task_states", "manual")
	if u.OnDelete && (v.job.Type != JobTypeSystem || u.MaxParallel != 0) {
		v.add(p.Attr("on_delete"), "a stateful block has an on_delete of its own", "it is for a system job with max_parallel = 0")
	}
	v.notNegative(p.Attr("stagger"), u.Stagger)
	v.notNegative(p.Attr("min_healthy_time"), u.MinHealthyTime)
	if u.HealthyDeadline <= u.MinHealthyTime {
		v.add(p.Attr("healthy_deadline"), "", "must be longer than min_healthy_time (%s), but is %s", u.MinHealthyTime, u.HealthyDeadline)
	}
	if u.ProgressDeadline != 0 && u.ProgressDeadline < u.HealthyDeadline {
		v.add(p.Attr("progress_deadline"), "0 means none", "must not be shorter than healthy_deadline (%s), but is %s", u.HealthyDeadline, u.ProgressDeadline)
	}
}

// UnlimitedAttempts in a restart block restarts a task every time.
const UnlimitedAttempts = -1

// AttemptsFit reports whether all attempts can be used up within one interval.
func (r *RestartPolicy) AttemptsFit() bool {
	return r.Delay <= 0 || int64(r.Attempts) <= int64(r.Interval/r.Delay)
}

// restart checks a restart block. mustFit requires that all attempts fit in the interval. It is not set for a task,
// which may have inherited the interval.
func (v *validator) restart(p Path, r *RestartPolicy, mustFit bool) {
	if r == nil {
		return
	}
	v.oneOf(p.Attr("mode"), r.Mode, RestartModeFail, RestartModeDelay)
	v.notNegative(p.Attr("delay"), r.Delay)
	if r.MaxDelay != 0 && r.MaxDelay < r.Delay {
		v.add(p.Attr("max_delay"), "", "must be at least the delay (%s), but is %s", r.Delay, r.MaxDelay)
	}
	switch {
	case r.Attempts < UnlimitedAttempts:
		v.add(p.Attr("attempts"), "-1 means no limit", "must be -1 or more, but is %d", r.Attempts)
	case r.Attempts <= 0:
	case r.Interval < minRestartInterval:
		v.add(p.Attr("interval"), "", "must be at least %s, but is %s", minRestartInterval, r.Interval)
	case mustFit && !r.AttemptsFit():
		v.add(p, "a longer interval, a shorter delay or fewer attempts",
			"%d restarts with a delay of %s do not fit in an interval of %s", r.Attempts, r.Delay, r.Interval)
	}
}

func (v *validator) reschedule(p Path, r *ReschedulePolicy) {
	if r == nil || !reschedules(v.job.Type) || !r.Unlimited && r.Attempts == 0 {
		return // rescheduling is disabled, so the other fields do not matter
	}
	if r.Attempts < 0 {
		v.add(p.Attr("attempts"), "unlimited = true means no limit", "must not be negative, but is %d", r.Attempts)
	}
	if !r.Unlimited && r.Interval <= 0 {
		v.add(p.Attr("interval"), "or unlimited = true", "attempts need an interval")
	}
	v.oneOf(p.Attr("delay_function"), r.DelayFunction, DelayConstant, DelayExponential, DelayFibonacci)
	if r.Delay < minDelay {
		v.add(p.Attr("delay"), "", "must be at least %s, but is %s", minDelay, r.Delay)
	}
	if r.DelayFunction != DelayConstant && r.MaxDelay < r.Delay {
		v.add(p.Attr("max_delay"), "", "must be at least the delay (%s), but is %s", r.Delay, r.MaxDelay)
	}
}
