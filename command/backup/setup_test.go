package backup

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/model/backup"
)

func TestSurvivors(t *testing.T) {
	now := time.Date(2026, 1, 20, 12, 0, 0, 0, time.UTC)
	var runs []*backup.Run
	for day := range 5 {
		runs = append(runs, &backup.Run{Started: now.AddDate(0, 0, -day-1).UnixNano()})
	}
	for daily, want := range map[int]int{0: 0, 3: 2, 7: 5} {
		if got := survivors(backup.Settings{Keep: backup.Retention{Daily: daily}}, runs, now); got != want {
			t.Errorf("%d daily backups keep %d of the present ones, want %d", daily, got, want)
		}
	}
}
