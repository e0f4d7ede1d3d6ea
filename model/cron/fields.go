package cron

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/cronexpr"
)

// aliases defines the cron shorthands, such as @hourly.
var aliases = map[string]string{
	"@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *", "@monthly": "0 0 1 * *", "@weekly": "0 0 * * 0",
	"@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@hourly": "0 * * * *",
}

const (
	leastFields = 5
	mostFields  = 7 // with seconds and years
)

// Positions of fields, counted from the minute field.
const (
	placeHour  = 1
	placeMonth = 3
	placeDay   = 4 // day of the week
)

var names = map[int][]string{
	placeMonth: {"", "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"},
	placeDay:   {"sun", "mon", "tue", "wed", "thu", "fri", "sat"},
}

// sunday is the alternative number for Sunday (normally 0), used at the end of a range.
const sunday = 7

// fields are the parts of an expression.
type fields []string

// fieldsOf takes an expression apart, and rewrites or refuses what the library would
// misread.
func fieldsOf(text string) (fields, error) {
	f := fields(strings.Fields(text))
	if len(f) == 1 {
		long, ok := aliases[strings.ToLower(f[0])]
		if !ok {
			return nil, fmt.Errorf("it has one field, and is none of the short forms such as @hourly")
		}
		f = strings.Fields(long)
	}
	if len(f) < leastFields || len(f) > mostFields {
		return nil, fmt.Errorf("it has %d fields, not %d to %d", len(f), leastFields, mostFields)
	}
	for i := range f {
		if err := f.fixRanges(i); err != nil {
			return nil, err
		}
	}
	return f, nil
}

// minute returns the index of the minute field.
func (f fields) minute() int {
	if len(f) == mostFields {
		return 1
	}
	return 0
}

// fixRanges validates the ranges in one field, and expands day ranges that end with Sunday.
func (f fields) fixRanges(i int) error {
	place := i - f.minute()
	entries := strings.Split(f[i], ",")
	for n, entry := range entries {
		if entry == "" {
			return fmt.Errorf("the list %q has an empty entry", f[i])
		}
		span, step, stepped := strings.Cut(entry, "/")
		a, b, isRange := strings.Cut(span, "-")
		first, last := number(a, place), number(b, place)
		if !isRange || first < 0 || last < 0 {
			continue // the library handles it or reports the error
		}
		if place == placeDay && last == 0 && first > 0 {
			last = sunday
		}
		if first > last {
			return fmt.Errorf("the range %q goes backwards", entry)
		}
		if place != placeDay || last != sunday {
			continue
		}
		by := 1
		if stepped {
			var err error
			if by, err = strconv.Atoi(step); err != nil || by < 1 || by > sunday {
				return fmt.Errorf("%q has no step of 1 to %d", entry, sunday)
			}
		}
		entries[n] = days(first, by)
	}
	f[i] = strings.Join(entries, ",")
	return nil
}

// days lists the days of the week from first to Sunday, in steps of the given size.
func days(first, by int) string {
	var list []string
	for d := first; d <= sunday; d += by {
		list = append(list, strconv.Itoa(d%sunday))
	}
	return strings.Join(list, ",")
}

// number returns the value of a number or name in the field at the given position, or -1 if it is not recognized.
func number(word string, place int) int {
	if n, err := strconv.Atoi(word); err == nil && n >= 0 {
		return n
	} else if err == nil || errors.Is(err, strconv.ErrRange) {
		return -1
	}
	const short = 3
	return slices.Index(names[place], strings.ToLower(word)[:min(short, len(word))])
}

func (f fields) hours() string { return f[f.minute()+placeHour] }

func (f fields) withoutHours() string {
	at := f.minute() + placeHour
	return strings.Join(slices.Concat(f[:at], f[at+1:]), " ")
}

// everyHour reports whether a cron hour field matches all 24 hours. It evaluates the field with the cron library, so any notation works.
func everyHour(field string) bool {
	hours, err := cronexpr.Parse("0 " + field + " * * *")
	if err != nil {
		return false
	}
	const day = 24
	slots := hours.NextN(probe, day)
	return len(slots) == day && slots[day-1].Equal(probe.Add(day*time.Hour))
}
