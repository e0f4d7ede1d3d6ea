package autoscale

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/cron"
)

// Days is a set of weekdays, indexed by time.Weekday.
type Days [7]bool

// ParseDays reads names such as "mon" or "Monday", and ranges such as "fri-mon". No names mean all days.
func ParseDays(names []string) (Days, error) {
	if len(names) == 0 {
		names = []string{"sun-sat"}
	}
	var days Days
	for _, name := range names {
		from, to, isRange := strings.Cut(name, "-")
		if !isRange {
			to = from
		}
		first, last := weekday(from), weekday(to)
		if first < 0 || last < 0 {
			return Days{}, fmt.Errorf("%.40q is not a day or a range of days", name)
		}
		for day := first; day != last; day = (day + 1) % len(days) {
			days[day] = true
		}
		days[last] = true
	}
	return days, nil
}

// weekday returns the number of a day, or -1.
func weekday(name string) int {
	return slices.IndexFunc([]string{"sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"}, func(day string) bool {
		return strings.EqualFold(name, day) || strings.EqualFold(name, day[:3])
	})
}

// ParseTime reads a time of day from "00:00" to "24:00", and returns the minutes since midnight.
func ParseTime(text string) (int, error) {
	if text == "24:00" {
		return 24 * 60, nil
	}
	t, err := time.Parse("15:04", text)
	if err != nil {
		return 0, fmt.Errorf("%.40q is not a time of day", text)
	}
	return t.Hour()*60 + t.Minute(), nil
}

// InForce reports whether the schedule applies at a time. It uses local wall-clock time, so it follows daylight saving time. If
// the end time is not after the start time, the period ends on the next day.
func InForce(s *model.ScalingSchedule, now time.Time) (bool, error) {
	days, err := ParseDays(s.Days)
	if err != nil {
		return false, err
	}
	from, err := ParseTime(s.From)
	if err != nil {
		return false, err
	}
	to, err := ParseTime(s.To)
	if err != nil {
		return false, err
	}
	zone, err := cron.Zone(s.TimeZone)
	if err != nil {
		return false, err
	}
	local := now.In(zone)
	minute := local.Hour()*60 + local.Minute()
	today := int(local.Weekday())
	if from < to {
		return days[today] && from <= minute && minute < to, nil
	}
	yesterday := (today + len(days) - 1) % len(days)
	return days[today] && from <= minute || days[yesterday] && minute < to, nil
}

// Scheduled returns the currently active scaling schedule with the highest minimum count, or nil. p may be nil or disabled. A
// schedule that cannot be evaluated, for example because its time zone is unknown here, counts as active, since too many
// instances do less harm than too few.
func Scheduled(p *model.ScalingPolicy, now time.Time) *model.ScalingSchedule {
	if p == nil || !p.Enabled {
		return nil
	}
	var highest *model.ScalingSchedule
	for _, s := range p.Schedules {
		if highest != nil && s.Min <= highest.Min {
			continue
		}
		if applies, err := InForce(s, now); applies || err != nil {
			highest = s
		}
	}
	return highest
}

// Minimum returns the lowest count that a policy allows at a time.
func Minimum(p *model.ScalingPolicy, now time.Time) int {
	if s := Scheduled(p, now); s != nil {
		return max(int(p.Min), s.Min)
	}
	return int(p.Min)
}
