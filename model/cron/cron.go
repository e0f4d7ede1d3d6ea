// Package cron computes the launch times of periodic jobs. Like the rest of the model, it reads no clock: times are arguments.
// Time zone data comes from the machine, or else from the binary, and may differ between servers. The leader therefore records
// each launch time in the log, and no other server recomputes it.
//
// A slot is an instant, on a whole second, at which a job is launched. Daylight saving changes are handled as
// follows:
//
//   - An expression for specific hours refers to wall-clock time. A time that is skipped gives a slot at the first
//     instant after the gap. A time that occurs twice gives a slot only the first time.
//   - An expression for every hour refers to elapsed hours. It has slots in the repeated hour too, and none for the
//     skipped hour.
//
// The syntax is that of hashicorp/cronexpr: five fields (minute, hour, day of month, month, day of week), an
// optional sixth for the year, and with seven fields the seconds come first. Aliases such as @hourly work too.
// Input that the library would misread is rejected or corrected here: extra fields, backward ranges, and day ranges
// that end with Sunday.
//
// Example:
//
//	s, err := cron.Of(job.Periodic)
//	next := s.Next(time.Now())
package cron

import (
	"fmt"
	"strings"
	"time"
	_ "time/tzdata" // for machines without a time zone database

	"github.com/hashicorp/cronexpr"

	"github.com/steppe-project/steppe/model"
)

// MaxSpecs limits the cron expressions of one job, because each is evaluated for every launch time.
const MaxSpecs = 64

// MaxSpecBytes limits the length of an expression. It is ample for listing every minute and every hour.
const MaxSpecBytes = 1024

// Spec is a parsed cron expression.
type Spec struct {
	expr   *cronexpr.Expression
	fields fields
	// hourly is true if the expression matches in every hour of the day.
	hourly bool
}

// probe is the start time for checking whether a cron expression ever matches. The calendar repeats every 28 years, so an
// expression with no match between probe and the library's last supported year never matches.
var probe = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// Parse parses an expression. Its errors are meant for the job's author. An expression that never matches is an
// error too.
func Parse(text string) (*Spec, error) {
	if len(text) > MaxSpecBytes {
		return nil, fmt.Errorf("a cron expression of %d bytes is longer than %d", len(text), MaxSpecBytes)
	}
	f, err := fieldsOf(text)
	if err != nil {
		return nil, fmt.Errorf("%q is not a cron expression: %w", text, err)
	}
	expr, err := cronexpr.Parse(strings.Join(f, " "))
	if err != nil {
		return nil, fmt.Errorf("%q is not a cron expression: %w", text, err)
	}
	s := &Spec{expr: expr, fields: f, hourly: everyHour(f.hours())}
	if s.expr.Next(probe).IsZero() {
		return nil, fmt.Errorf("%q never comes true", text)
	}
	return s, nil
}

// Zone returns the time zone with the given name; "" is UTC. "Local" is rejected, because it may differ between
// servers.
func Zone(name string) (*time.Location, error) {
	if name == "Local" {
		return nil, fmt.Errorf("the time zone %q is another one on each server", name)
	}
	zone, err := time.LoadLocation(name)
	if err != nil {
		return nil, fmt.Errorf("there is no time zone %q", name)
	}
	return zone, nil
}

// Schedule is a set of expressions in a time zone. A job is launched whenever one of them matches.
type Schedule struct {
	specs []*Spec
	zone  *time.Location
}

// Of returns the schedule of a periodic block, whether it is enabled or not.
func Of(c *model.PeriodicConfig) (*Schedule, error) {
	zone, err := Zone(c.TimeZone)
	if err != nil {
		return nil, err
	}
	s := &Schedule{zone: zone}
	texts := c.Specs
	if c.Spec != "" {
		texts = []string{c.Spec}
	}
	for _, text := range texts {
		spec, err := Parse(text)
		if err != nil {
			return nil, err
		}
		s.specs = append(s.specs, spec)
	}
	s.joinHours()
	return s, nil
}

// joinHours marks expressions as hourly if they differ only in their hours and together cover every hour.
func (s *Schedule) joinHours() {
	alike := map[string][]*Spec{}
	hours := map[string][]string{}
	for _, spec := range s.specs {
		key := spec.fields.withoutHours()
		alike[key], hours[key] = append(alike[key], spec), append(hours[key], spec.fields.hours())
	}
	for key, specs := range alike {
		if len(specs) > 1 && everyHour(strings.Join(hours[key], ",")) {
			for _, spec := range specs {
				spec.hourly = true
			}
		}
	}
}

// Next returns the first launch time after the given instant, or the zero time if there is none.
func (s *Schedule) Next(after time.Time) time.Time {
	var next time.Time
	for _, spec := range s.specs {
		if at := spec.Next(after, s.zone); next.IsZero() || !at.IsZero() && at.Before(next) {
			next = at
		}
	}
	return next
}

// Slots returns the launch times in the interval (after, until], in order. The parameter most limits their number.
func (s *Schedule) Slots(after, until time.Time, most int) []time.Time {
	var out []time.Time
	for at := s.Next(after); !at.IsZero() && !at.After(until) && len(out) < most; at = s.Next(at) {
		out = append(out, at)
	}
	return out
}

// Last returns the latest launch time in the interval (after, until], or the zero time if there is none. It uses
// binary search, so it stays fast even for a year with a launch every second.
func (s *Schedule) Last(after, until time.Time) time.Time {
	within := func(t time.Time) bool {
		next := s.Next(t)
		return !next.IsZero() && !next.After(until)
	}
	low := after.Unix()
	high := until.Unix() // invariant: there is a slot after low, and none after high
	if !within(after) {
		return time.Time{}
	}
	for high-low > 1 {
		if middle := low + (high-low)/2; within(time.Unix(middle, 0)) {
			low = middle
		} else {
			high = middle
		}
	}
	return s.Next(time.Unix(max(low, after.Unix()), 0))
}

// Next returns the first launch time after an instant, in the given time zone, or the zero time if there is none.
//
// The expression is evaluated on the zone's wall-clock time, represented in UTC. The zone's offset is constant
// between two clock changes, so the search proceeds from one change to the next.
func (s *Spec) Next(after time.Time, zone *time.Location) time.Time {
	at := after.In(zone)
	from := wall(at) // the launch must be later than this wall-clock time
	for {
		begin, end := at.ZoneBounds()
		if !end.IsZero() && !end.After(at) {
			// Where a zone has only a rule, ZoneBounds ends each year after 365 days, also for an instant on the 366th.
			end = end.Add(24 * time.Hour)
		}
		if !s.hourly && !begin.IsZero() {
			// After the clocks were set back, skip the repeated wall-clock times, so that the job is not launched twice.
			if shown := wall(begin.Add(-time.Second)); shown.After(from) {
				from = shown
			}
		}
		next := s.expr.Next(from)
		if next.IsZero() {
			return time.Time{}
		}
		slot := time.Unix(next.Unix()-offset(at), 0).In(zone)
		if end.IsZero() || slot.Before(end) {
			return slot
		}
		if !s.hourly && next.Before(wall(end)) {
			return end // the time falls into the gap when the clocks go forward
		}
		at, from = end, wall(end).Add(-time.Second)
	}
}

// offset returns how many seconds the clocks of t's zone are ahead of UTC.
func offset(t time.Time) int64 {
	_, seconds := t.Zone()
	return int64(seconds)
}

// wall returns the wall-clock time of t in its zone, represented as a UTC time.
func wall(t time.Time) time.Time { return time.Unix(t.Unix()+offset(t), 0).UTC() }

// NextLaunch returns the next scheduled launch of a job. It returns the zero time if the job has no schedule, is
// stopped, or has launches disabled.
func NextLaunch(j *model.Job, now time.Time) time.Time {
	if j.Periodic == nil || j.Stop || !j.Periodic.Enabled {
		return time.Time{}
	}
	s, err := Of(j.Periodic)
	if err != nil {
		return time.Time{}
	}
	return s.Next(now)
}
