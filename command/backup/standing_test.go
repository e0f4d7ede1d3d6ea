package backup

import (
	"math"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model/backup"
)

func TestARestoreDoesNotHideAFailedBackup(t *testing.T) {
	v := &backup.Volume{Restore: &backup.Restore{Phase: backup.Restored, Ended: 1}, Problem: "mount its disk"}
	if got := standing(v); !strings.HasPrefix(got, "restored") || !strings.Contains(got, v.Problem) {
		t.Error(got)
	}
}

func TestCheckFailsWhileALogIsNotShipped(t *testing.T) {
	for unsaved, fails := range map[string]bool{"its log stalls": true, "": false} {
		v := &backup.Volume{Points: []backup.Point{{At: 1}}, Warnings: []string{"the socket NOT BACKED UP was left out"}, Unsaved: unsaved}
		if got := exposure(&backup.Status{Config: &backup.Config{OverdueAt: math.MaxInt64}, Volumes: []*backup.Volume{v}}); (got != "") != fails {
			t.Errorf("%s: got %q", unsaved, got)
		}
	}
}

func TestARestoreDoesNotHideALogWithoutABase(t *testing.T) {
	const unsaved = "its log has no base"
	v := &backup.Volume{Restore: &backup.Restore{Phase: backup.Restored, Ended: 1}, Unsaved: unsaved, Warnings: []string{unsaved}}
	if got := standing(v); got != "restored; "+unsaved {
		t.Error(got)
	}
}
