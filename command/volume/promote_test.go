package volume

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/copies"
)

func TestABackupNewerThanTheStandbyIsMentioned(t *testing.T) {
	for at, want := range map[int64]bool{1: false, 3: true} {
		var said strings.Builder
		mentionBackup(&base.IO{Err: &said}, []*backup.Volume{{Points: []backup.Point{{At: at}}}}, &copies.Promotion{At: 2})
		if strings.Contains(said.String(), "newer than the standby") != want {
			t.Errorf("of a backup at %d and a standby at 2, it says %q", at, &said)
		}
	}
}
