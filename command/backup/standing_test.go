package backup

import (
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
