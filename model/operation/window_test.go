package operation

import (
	"strings"
	"testing"
	"time"
)

func TestNextWindow(t *testing.T) {
	for _, c := range []struct{ window, now, want string }{
		{"sunday 03:00-05:00 UTC", "2027-01-04T00:00:00Z", "01-10 03:00 to 01-10 05:00"},
		{"Sun 03:00-05:00 UTC", "2027-01-10T04:59:59Z", "01-10 03:00 to 01-10 05:00"},
		{"Sun 03:00-05:00 UTC", "2027-01-10T05:00:00Z", "01-17 03:00 to 01-17 05:00"},
		{"Sat 23:00-01:00 Asia/Tokyo", "2027-01-09T15:30:00Z", "01-09 14:00 to 01-09 16:00"},
		{"Sat 22:00-24:00 UTC", "2027-01-04T00:00:00Z", "01-09 22:00 to 01-10 00:00"},
		// Berlin's clocks skip from 02:00 to 03:00 on March 28, and show that hour twice on October 31.
		{"Sun 01:00-04:00 Europe/Berlin", "2027-03-27T00:00:00Z", "03-28 00:00 to 03-28 02:00"},
		{"Sun 02:30-04:00 Europe/Berlin", "2027-03-27T00:00:00Z", "03-28 01:00 to 03-28 02:00"},
		{"Sun 02:00-03:00 Europe/Berlin", "2027-03-27T00:00:00Z", "04-04 00:00 to 04-04 01:00"},
		{"Sun 02:15-02:45 Europe/Berlin", "2027-10-30T00:00:00Z", "10-31 00:15 to 10-31 00:45"},
		{"Sun 02:15-02:45 Europe/Berlin", "2027-10-31T01:00:00Z", "11-07 01:15 to 11-07 01:45"},
		{"Sun 02:00-03:00 Europe/Berlin", "2027-10-30T00:00:00Z", "10-31 00:00 to 10-31 02:00"},
		{"Sun 02:30-04:00 America/New_York", "2027-03-13T00:00:00Z", "03-14 07:00 to 03-14 08:00"},
	} {
		words := strings.Fields(c.window)
		w, err := ParseRebootWindow(words[0], words[1], words[2])
		if err != nil {
			t.Fatal(err)
		}
		now, _ := time.Parse(time.RFC3339, c.now)
		start, end := w.Next(now)
		if got := start.UTC().Format("01-02 15:04") + " to " + end.UTC().Format("01-02 15:04"); got != c.want {
			t.Errorf("%s at %s: got %s, want %s", c.window, c.now, got, c.want)
		}
	}
}

func TestBadWindows(t *testing.T) {
	for text, want := range map[string]string{
		"Someday 03:00-05:00 UTC": "no day", "Sun 3-5 UTC": "no span", "Sun 03:00-25:00 UTC": "no span", "Sun 03:00-03:00 UTC": "different times",
		"Sun 03:00-05:00 Europe/Atlantis": "no time zone", "Sun 03:00-05:00 Local": "no time zone",
	} {
		words := strings.Fields(text)
		if _, err := ParseRebootWindow(words[0], words[1], words[2]); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
