package source

import (
	"flag"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/internal/when"
	"github.com/steppe-project/steppe/model"
	records "github.com/steppe-project/steppe/model/backup"
)

// Moment selects backups by time or run ID. The zero value matches all backups, and so selects the newest.
type Moment struct {
	// RunID is set if the user named one backup run. Otherwise Until, if not zero, is the latest backup time to accept.
	RunID string
	Until time.Time
}

// layouts are the accepted time formats. A parsed time covers its whole day, minute or second, so that the rounded time which a
// listing shows for a backup selects that backup.
var layouts = []struct {
	layout string
	span   time.Duration
}{
	{"2006-01-02", 0},
	{"2006-01-02 15:04", time.Minute},
	{"2006-01-02 15:04Z07:00", time.Minute},
	{"2006-01-02 15:04:05", time.Second},
	{"2006-01-02 15:04:05Z07:00", time.Second},
}

// ParseMoment parses a date, a time, a duration before now, or the id of a backup run. A time without a zone uses the time zone
// of the argument now.
func ParseMoment(text string, now time.Time) (Moment, error) {
	text = strings.TrimSpace(text)
	if _, ok := backup.TimeOf(text); ok {
		return Moment{RunID: text}, nil
	}
	if ago, ok := parseAge(strings.TrimSuffix(text, " ago")); ok {
		return Moment{Until: now.Add(-ago)}, nil
	}
	for _, l := range layouts {
		t, err := time.ParseInLocation(l.layout, strings.Replace(strings.ToUpper(text), "T", " ", 1), now.Location())
		switch {
		case err != nil:
		case t.Nanosecond() != 0:
			return Moment{Until: t}, nil
		case l.span == 0: // a date: add a calendar day, because not every day has 24 hours
			return Moment{Until: t.AddDate(0, 0, 1).Add(-time.Nanosecond)}, nil
		default:
			return Moment{Until: t.Add(l.span - time.Nanosecond)}, nil
		}
	}
	if t, err := when.Parse(text, now); err == nil && strings.Contains(text, ":") { // the other times that steppe db restore reads
		return ParseMoment(t.Format(time.RFC3339Nano), now)
	}
	return Moment{}, model.Errorf(model.CodeInvalid,
		`write a time such as 2026-12-26, "2026-12-26 14:00" or 2026-12-26T14:00:00Z, an age such as 3h or 2d, or the id of a backup`)
}

func parseAge(text string) (time.Duration, bool) {
	if number, ok := strings.CutSuffix(text, "d"); ok {
		days, err := strconv.ParseUint(number, 10, 16)
		return time.Duration(days) * 24 * time.Hour, err == nil
	}
	age, err := time.ParseDuration(text)
	return age, err == nil && age >= 0
}

// Flag registers -at.
func (m *Moment) Flag(fs *flag.FlagSet) {
	fs.Func("at", `Take the newest backup that is not after this `+"`time`"+
		`: 2026-12-26, "2026-12-26 14:00", RFC 3339, an age such as 3h or 2d, or a backup's id. Default: the newest.`,
		func(text string) (err error) {
			*m, err = ParseMoment(text, time.Now())
			return err
		})
}

// Admits reports whether a backup matches the Moment, given the backup's run and the time of its data.
func (m Moment) Admits(runID string, at int64) bool {
	if m.RunID != "" {
		return runID == m.RunID
	}
	return m.Until.IsZero() || !time.Unix(0, at).After(m.Until)
}

// Lists reports whether the Moment equals the time at, as a list of backups displays it.
func (m Moment) Lists(at int64) bool {
	return !m.Until.IsZero() && records.IsListedAs(at, m.Until.UnixNano())
}

// String describes the moment as a suffix for a sentence such as "there is no backup". The result is empty or begins with a space.
func (m Moment) String() string {
	switch {
	case m.RunID != "":
		return " with the id " + m.RunID
	case !m.Until.IsZero():
		return " from " + m.Until.Format(time.RFC3339) + " or before"
	}
	return ""
}

// Run returns the newest backup run that matches this moment and includes the cluster's state. The runs must be ordered oldest
// first, as Site.Runs returns them.
func (m Moment) Run(runs []*backup.Run) (*backup.Run, error) {
	for i := len(runs) - 1; i >= 0; i-- {
		if runs[i].State != "" && m.Admits(runs[i].ID, runs[i].Started) {
			return runs[i], nil
		}
	}
	return nil, model.Errorf(model.CodeNotFound, "there is no backup of the cluster's state%s; steppe backup extract ADDRESS lists all backups", m)
}
