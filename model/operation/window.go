package operation

import (
	"fmt"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // for machines without a time zone database

	"github.com/steppe-project/steppe/model"
)

//go:generate go tool msgp -file window.go -tests=false -io=false

//msgp:shim time.Weekday as:int using:int/time.Weekday

const (
	// AnyOutage in RebootWindow.Accept accepts all outages, and IngressOutage that of the only node that serves the routes.
	AnyOutage     = "*"
	IngressOutage = "ingress"
	// SurveyEvery is how often the leader asks all machines whether they need a reboot.
	SurveyEvery = 10 * time.Minute

	minutesOfDay = 24 * 60
)

// RebootWindow is the weekly time in which the leader begins the reboots of machines that need one. Times are unix nanoseconds.
type RebootWindow struct {
	Day time.Weekday
	// From and Until are minutes after midnight by the clocks of Zone. If Until is not later, it is on the next day.
	From, Until int
	Zone        string
	// Accept names the apps that a reboot may take down, as APP or NAMESPACE/APP.
	Accept  []string `msg:",omitempty"`
	Author  string
	SetTime int64
	// Due has the machines that need a reboot, or the first of very many.
	Due []DueMachine `msg:",omitempty"`
}

// DueMachine is a machine that needs a reboot.
type DueMachine struct {
	ID, Name string
	Since    int64
	// Obstacle says why it was not rebooted at the last attempt.
	Obstacle string `msg:",omitempty" json:",omitempty"`
}

// ParseRebootWindow reads a window such as "Sun", "03:00-05:00" and "Europe/Berlin".
func ParseRebootWindow(day, span, zone string) (*RebootWindow, error) {
	w := &RebootWindow{Day: -1, Zone: zone}
	for d := range time.Saturday + 1 {
		if strings.EqualFold(day, d.String()) || strings.EqualFold(day, d.String()[:3]) {
			w.Day = d
		}
	}
	if w.Day < 0 {
		return nil, model.Errorf(model.CodeInvalid, "%.20q is no day of the week: write one such as Sun or Sunday", day)
	}
	from, until, _ := strings.Cut(span, "-")
	for minutes, text := range map[*int]string{&w.From: from, &w.Until: strings.Replace(until, "24:00", "00:00", 1)} {
		at, err := time.Parse("15:04", text)
		if err != nil {
			return nil, model.Errorf(model.CodeInvalid, "%.20q is no span of time: write one such as 03:00-05:00", span)
		}
		*minutes = at.Hour()*60 + at.Minute()
	}
	return w, w.Check()
}

// Check refuses a window that cannot be.
func (w *RebootWindow) Check() error {
	inDay := func(minutes int) bool { return minutes >= 0 && minutes < minutesOfDay }
	hasDay := w.Day >= time.Sunday && w.Day <= time.Saturday
	hasTimes := inDay(w.From) && inDay(w.Until) && w.From != w.Until
	if !hasDay || !hasTimes {
		return model.Errorf(model.CodeInvalid, "a window needs a day, and two different times of day")
	}
	if _, err := time.LoadLocation(w.Zone); err != nil || w.Zone == "" || w.Zone == "Local" { // servers may differ in that
		return model.Errorf(model.CodeInvalid, "%.60q is no time zone: write one such as Europe/Berlin or UTC", w.Zone)
	}
	return nil
}

// String returns the window as ParseRebootWindow reads it, or "off" for nil.
func (w *RebootWindow) String() string {
	if w == nil {
		return "off"
	}
	return fmt.Sprintf("%.3s %02d:%02d-%02d:%02d %s", w.Day, w.From/60, w.From%60, w.Until/60, w.Until%60, w.Zone)
}

// Accepts reports whether a reboot may take down an app of this name.
func (w *RebootWindow) Accepts(name string) bool {
	return slices.Contains(w.Accept, name) || slices.Contains(w.Accept, AnyOutage)
}

// Next returns the window that is open at a time, or else the next one.
func (w *RebootWindow) Next(now time.Time) (start, end time.Time) {
	zone, err := time.LoadLocation(w.Zone)
	if err != nil { // Check has found it, so only a server with other time zone data can get here
		zone = time.UTC
	}
	until := w.Until
	if until <= w.From {
		until += minutesOfDay
	}
	year, month, today := now.In(zone).Date()
	for day := time.Date(year, month, today-1, 0, 0, 0, 0, time.UTC); ; day = day.AddDate(0, 0, 1) {
		start, end = wallClock(day, w.From, zone), wallClock(day, until, zone)
		if day.Weekday() == w.Day && end.After(now) && end.After(start) {
			return start, end
		}
	}
}

// wallClock returns when the clocks of a zone first show a time or a later one. day is a date at midnight in UTC.
func wallClock(day time.Time, minutes int, zone *time.Location) time.Time {
	shown := day.Add(time.Duration(minutes) * time.Minute)
	before := shown.AddDate(0, 0, -1).In(zone)
	_, offset := before.Zone()
	at := shown.Add(-time.Duration(offset) * time.Second)
	if _, change := before.ZoneBounds(); !change.IsZero() && !at.Before(change) {
		_, offset = change.Zone()
		if at = shown.Add(-time.Duration(offset) * time.Second); at.Before(change) { // the clocks skip it
			at = change
		}
	}
	return at.In(zone)
}

// Missed reports whether a window has ended, for all of which a machine needed a reboot.
func (w *RebootWindow) Missed(m DueMachine, now time.Time) bool {
	since := time.Unix(0, max(m.Since, w.SetTime))
	start, end := w.Next(since)
	if since.After(start.Add(SurveyEvery)) {
		_, end = w.Next(end)
	}
	return !now.Before(end)
}
