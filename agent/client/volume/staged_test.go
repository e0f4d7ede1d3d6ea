package volume

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/durable"
)

func TestSwapStagedData(t *testing.T) {
	eachKind(t, func(t *testing.T, sizeMB int) {
		n := newNode(t)
		v := n.create(sizeMB)
		user := n.use(v)
		call := func(op, tag, earlier string) (*msg.CopyResult, error) {
			return n.open(msg.CopyStart{Op: op, Volume: v, Tag: tag, Earlier: earlier}).Result()
		}
		wantEarlier := func(remove string, want ...string) {
			t.Helper()
			list, err := call(msg.CopyEarlier, "", remove)
			must(t, err)
			if !slices.Equal(list.Earlier, want) {
				t.Fatalf("set aside: %q, want %q", list.Earlier, want)
			}
		}
		staged := filepath.Join(v.HostPath, msg.StagedName)
		must(t, fillWith("old")(v.HostPath))

		must(t, os.Symlink(t.TempDir(), staged))
		_, err := call(msg.CopySwap, "link", "")
		wantError(t, err, "nothing was changed")
		wantFile(t, v.HostPath, "old")
		must(t, os.Remove(staged))

		must(t, os.Mkdir(staged, 0o700))
		must(t, fillWith("new")(staged))
		var first *msg.CopyResult
		for range 2 { // as after a change of leader
			first, err = call(msg.CopySwap, "first", "")
			must(t, err)
			wantFile(t, v.HostPath, "new")
			wantEarlier("", first.SetAside)
		}
		if user.stops.Load() == 0 || user.Suspended() {
			t.Error("the task was not restarted")
		}

		var back *msg.CopyResult
		for range 2 {
			back, err = call(msg.CopySwap, "back", first.SetAside)
			must(t, err)
			wantFile(t, v.HostPath, "old")
			wantEarlier("", back.SetAside)
		}
		if durable.Exists(staged) {
			t.Error("the staged data was set aside too")
		}

		wantEarlier(v.HostPath, back.SetAside) // no other path is removed
		again, err := call(msg.CopySwap, "again", back.SetAside)
		must(t, err)
		must(t, n.sweep(t.Context(), time.Now().Add(29*24*time.Hour)))
		wantEarlier("", again.SetAside)
		must(t, n.sweep(t.Context(), time.Now().Add(31*24*time.Hour)))
		wantEarlier("")
		wantFile(t, v.HostPath, "new")
	})
}
