// Package when reads the moments in the past that users give to -at, -since and -until.
package when

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// Examples lists the forms that Parse reads, for help texts.
const Examples = "90m, 2d, 03:00, 'tue 03:00', 'yesterday 14:00', '2026-12-01 03:00', 2026-12-01T03:00:00Z"

const day = 24 * time.Hour

// Parse reads a moment. A duration counts back from now. A time of day or a weekday means its latest occurrence up to now,
// and a day without a time its beginning. Without a zone of its own, the text is in that of now. A date may lie in the future.
func Parse(text string, now time.Time) (time.Time, error) {
	t, ok := parse(strings.TrimSpace(text), now)
	if !ok {
		return time.Time{}, fmt.Errorf("%q is not a time: write one like %s", text, Examples)
	}
	if t.Year() < 1970 || t.Year() > 2200 {
		return time.Time{}, fmt.Errorf("%q is not between 1970 and 2200", text)
	}
	return t, nil
}

// Ago is like Parse, but returns how long before now the moment lies. A duration may be negative, as may the result for a date.
func Ago(text string, now time.Time) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	t, err := Parse(text, now)
	return now.Sub(t), err
}

func parse(text string, now time.Time) (time.Time, bool) {
	lower := strings.ToLower(text)
	if lower == "now" {
		return now, true
	}
	if d, ok := duration(strings.TrimSuffix(lower, " ago")); ok {
		return now.Add(-d), true
	}
	dated := strings.Replace(strings.ToUpper(text), " ", "T", 1)
	dated = strings.NewReplacer(" UTC", "Z", " GMT", "Z", " +", "+", " -", "-").Replace(dated) // as in logs, and as databases print it
	for _, layout := range []string{"2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
		for _, zone := range []string{"", "Z07:00", "Z0700", "Z07"} {
			if t, err := time.ParseInLocation(layout+zone, dated, now.Location()); err == nil {
				return t, true
			}
		}
	}
	name, clock, _ := strings.Cut(lower, " ")
	if strings.Contains(name, ":") {
		name, clock = "", lower
	} else if clock == "" {
		clock = "0:00"
	}
	c, err := time.Parse("15:04", strings.TrimSpace(clock))
	if err != nil {
		c, err = time.Parse(time.TimeOnly, strings.TrimSpace(clock))
	}
	if err != nil || lower == "" {
		return time.Time{}, false
	}
	for back := range 8 {
		t := time.Date(now.Year(), now.Month(), now.Day()-back, c.Hour(), c.Minute(), c.Second(), c.Nanosecond(), now.Location())
		weekday := len(name) >= 3 && strings.HasPrefix(strings.ToLower(t.Weekday().String()), name)
		if name == "today" || name == "yesterday" && back == 1 || (name == "" || weekday) && !t.After(now) {
			return t, true
		}
	}
	return time.Time{}, false
}

// duration reads Go's durations, and days or weeks before them, as in 1d12h.
func duration(text string) (time.Duration, bool) {
	var long time.Duration
	if i := strings.IndexAny(text, "dw"); i >= 0 {
		n, err := strconv.ParseFloat(text[:i], 64)
		if text[i] == 'w' {
			n *= 7
		}
		if err != nil || math.IsNaN(n) || n < 0 || n > 100*365 {
			return 0, false
		}
		long, text = time.Duration(n*float64(day)), "0h"+text[i+1:]
	}
	d, err := time.ParseDuration(text)
	return long + d, err == nil && d >= 0 && long+d >= 0
}
