package source

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/drivers/storage/backup"
)

func TestMoments(t *testing.T) {
	now := time.Date(2026, 12, 27, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"2026-12-26":                "2026-12-26T22:59:59.999999999Z",
		"2026-12-26 14:00":          "2026-12-26T13:00:59.999999999Z",
		"2026-12-26t14:00:05":       "2026-12-26T13:00:05.999999999Z",
		"2026-12-26T14:00:05Z":      "2026-12-26T14:00:05.999999999Z",
		"2026-12-26T14:00:05.5Z":    "2026-12-26T14:00:05.5Z",
		"2026-12-26T14:00:05-02:00": "2026-12-26T16:00:05.999999999Z",
		"11:59:30":                  "2026-12-27T10:59:30.999999999Z",
		"3h":                        "2026-12-27T08:00:00Z",
		" 2d ago":                   "2026-12-25T11:00:00Z",
	} {
		m, err := ParseMoment(text, now)
		if got := m.Until.UTC().Format(time.RFC3339Nano); err != nil || got != want {
			t.Errorf("%q: got %s, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "-3h", "yesterday", "26.12.2026", "2026-13-01", "3", "99999999d"} {
		if m, err := ParseMoment(text, now); err == nil {
			t.Errorf("%q: got %v", text, m)
		}
	}
	id := backup.NewID(now)
	if m, _ := ParseMoment(id, now); !m.Admits(id, now.Add(time.Hour).UnixNano()) || m.Admits("other", 0) {
		t.Errorf("an id gives %v", m)
	}
}

func TestAPipedKeyLeavesTheNextLine(t *testing.T) {
	t.Setenv(KeyVariable, "")
	key := backup.NewKey()
	in := strings.NewReader(key.String() + "\r\nyes\n")
	got, err := new(Options).Key(&base.IO{In: in})
	if rest, _ := io.ReadAll(in); err != nil || got != key || string(rest) != "yes\n" {
		t.Errorf("got %v, and %q is left", err, rest)
	}
}
