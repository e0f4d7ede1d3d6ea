package backup

import (
	"slices"
	"testing"
	"time"
)

func kept(r Retention, newest time.Time, every time.Duration, count int, zone *time.Location) (out []string) {
	var starts []int64
	for i := range count {
		starts = append(starts, newest.Add(-time.Duration(i)*every).UnixNano())
	}
	for i, keep := range r.Select(starts, zone) {
		if keep {
			out = append(out, time.Unix(0, starts[i]).UTC().Format("01-02 15"))
		}
	}
	return out
}

func TestRetention(t *testing.T) {
	wednesday := time.Date(2026, 12, 23, 3, 0, 0, 0, time.UTC)
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		got, want []string
	}{
		"a year of daily runs": {kept(DefaultSettings().Keep, wednesday, day, 365, time.UTC), []string{
			"12-23 03", "12-22 03", "12-21 03", "12-20 03", "12-19 03", "12-18 03", "12-17 03", // days, and two of the weeks
			"12-13 03", "12-06 03", "11-30 03", "10-31 03", "09-30 03", "08-31 03", "07-31 03",
		}},
		"nothing to keep still keeps the newest": {kept(Retention{}, wednesday, day, 3, time.UTC), []string{"12-23 03"}},
		"days without a run do not count":        {kept(Retention{Daily: 2}, wednesday, 40*day, 3, time.UTC), []string{"12-23 03", "11-13 03"}},
		"runs by hand outlive the next one":      {kept(Retention{Hours: 3}, wednesday, time.Hour, 5, time.UTC), []string{"12-23 03", "12-23 02", "12-23 01"}},
		"a day ends in the zone": {kept(Retention{Daily: 2}, wednesday, time.Hour, 9, time.FixedZone("", 3600)),
			[]string{"12-23 03", "12-22 22"}},
	} {
		if !slices.Equal(c.got, c.want) {
			t.Errorf("%s: kept %q, want %q", name, c.got, c.want)
		}
	}
	if n := len(kept(Retention{Hours: 24}, wednesday, time.Second, 1000, time.UTC)); n != MaxRecent {
		t.Errorf("%d recent runs are kept, want %d", n, MaxRecent)
	}
}
