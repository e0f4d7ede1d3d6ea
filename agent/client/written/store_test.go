package written

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

const testDisk = 10 << 20

type node struct {
	*Store
	t         *testing.T
	now       time.Time
	low, full bool
}

func newNode(t *testing.T) *node {
	n := &node{t: t, now: time.Now()}
	n.Store = Open(Config{Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler), Disk: func() (int64, bool, bool) { return testDisk, n.low, n.full }})
	return n
}

// layerWith returns a writable layer whose files have some size each.
func layerWith(t *testing.T, size int, names ...string) string {
	layer := t.TempDir()
	for _, name := range names {
		_ = os.MkdirAll(filepath.Dir(layer+name), 0o755)
		if err := os.WriteFile(layer+name, make([]byte, size), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return layer
}

// end keeps the files of an instance that ends a second after the last.
func (n *node) end(job string, size int, names ...string) {
	n.now = n.now.Add(time.Second)
	record := Record{Namespace: "team", NamespaceID: "id", Layer: apps.Layer{JobID: job, Instance: job + "[0]", EndTime: n.now.UnixNano()}}
	layer := layerWith(n.t, size, names...)
	if record.Folders = Survey(layer, ""); len(record.Folders) == 0 {
		return
	}
	if err := n.Keep(layer, record); err != nil {
		n.t.Fatal(err)
	}
	n.Trim(n.now)
}

func of(job string) *msg.LayersRequest {
	return &msg.LayersRequest{Namespace: "team", NamespaceID: "id", Jobs: []string{job}}
}

func TestSurveyNamesFoldersWithData(t *testing.T) {
	layer := layerWith(t, 1, "/app/uploads/a/b.png", "/app/uploads/c.png", "/app/.data/x.db", "/app/dist/y", "/app/state.json", "/etc/todos/db",
		"/tmp/x", "/app/.cache/x", "/app/src/__pycache__/m.pyc", "/var/log/x", "/app/logs/debug.log", "/run/x.pid")
	got := seq.Map(Survey(layer, ""), func(f apps.Folder) string { return fmt.Sprint(f.Path, " ", f.Files, " ", f.HoldsCode) })
	want := []string{"/app/uploads 2 false", "/app 1 true", "/app/.data 1 false", "/app/dist 1 false", "/etc/todos 1 false"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFilesMoveOnceAndOnlyWithinTheirNamespace(t *testing.T) {
	n := newNode(t)
	n.end("shop", 3, "/data/cat", "/data/.cache/x", "/other/dog")
	n.end("idle", 3, "/tmp/x")
	n.Store = Open(n.cfg)
	if n.Keys() != apps.WrittenKey("team", "shop") {
		t.Errorf("the node announces %q", n.Keys())
	}
	q := of("shop")
	q.ID, q.Path = n.List(q)[0].ID, "/data"

	stranger := *q
	stranger.NamespaceID = "a later team's"
	if err := n.Read(&stranger, io.Discard, nil); model.CodeOf(err) != model.CodeNotFound || len(n.List(&stranger)) > 0 {
		t.Errorf("another namespace of the name reads them: %v", err)
	}

	var archive bytes.Buffer
	target := Target{Path: "/data", Dir: t.TempDir(), Stage: t.TempDir(), Begin: func([]string) (bool, error) { return true, nil }}
	err := n.Read(q, &archive, func() *msg.LayersRequest {
		if _, err := target.Store(&archive); err != nil {
			t.Error(err)
		}
		return &msg.LayersRequest{}
	})
	if names, _ := filepath.Glob(target.Dir + "/*"); err != nil || !slices.Equal(names, []string{target.Dir + "/cat"}) {
		t.Errorf("the volume has %v, %v", names, err)
	}
	if waiting := Open(n.cfg).List(of("shop"))[0].Waiting(); len(waiting) != 1 || waiting[0].Path != "/other" {
		t.Errorf("still waiting: %v", waiting)
	}
}

func TestManyReleasesStayWithinTheBound(t *testing.T) {
	n := newNode(t)
	n.end("quiet", 100<<10, "/data/precious")
	n.now = n.now.Add(time.Hour)
	const size = 200 << 10
	for range 200 {
		n.end("busy", size, "/data/junk")
	}
	var used int64
	files, _ := filepath.Glob(n.cfg.Dir + "/*/files/data/*")
	for _, name := range files {
		info, _ := os.Stat(name)
		used += info.Size()
	}
	if used > testDisk/diskShare+size || used < testDisk/diskShare/2 {
		t.Errorf("the trash has %d bytes", used)
	}
	if why := n.List(of("quiet"))[0].Erased; why != "" {
		t.Errorf("another job's files were erased, because %s", why)
	}
	if erased := seq.Select(n.List(of("busy")), func(l *apps.Layer) bool { return l.Erased != "" }); len(erased) != 1 {
		t.Errorf("%d records tell of erased files", len(erased))
	}
}

func TestFilesGiveWayAndExpire(t *testing.T) {
	n := newNode(t)
	n.end("shop", 1, "/data/old")
	n.low = true
	n.end("shop", 1, "/data/new")
	reasons := func() []string { return seq.Map(n.List(of("shop")), func(l *apps.Layer) string { return l.Erased }) }
	if got := reasons(); !strings.Contains(got[0], "nearly full") || got[1] != "" {
		t.Errorf("on a disk that is nearly full: %q", got)
	}
	n.full = true
	n.Trim(n.now)
	if slices.Contains(reasons(), "") {
		t.Errorf("on a full disk: %q", reasons())
	}
	n.Trim(n.now.Add(apps.WrittenRetention + time.Second))
	if left, _ := os.ReadDir(n.cfg.Dir); len(left) > 0 || n.Keys() != "" {
		t.Errorf("after a week: %v", left)
	}
}

// The databases are SQLite's own, in WAL mode, with one table. The open ones were copied while it ran.
func TestADatabaseWithARowOutweighsAnEmptyOne(t *testing.T) {
	weight := func(layer string) int64 { return Survey("testdata/"+layer, "/data")[0].Bytes }
	for _, empty := range []string{"empty-open", "empty-closed"} {
		for _, rows := range []string{"rows-open", "rows-closed"} {
			if weight(rows) <= weight(empty) {
				t.Errorf("%s has %d bytes of data, and %s has %d", rows, weight(rows), empty, weight(empty))
			}
		}
	}
}

func TestOrphansLeaveTheDisk(t *testing.T) {
	n := newNode(t)
	n.end("erased", 3, "/data/cat")
	n.end("shop", 3, "/data/dog")
	n.Orphan(&msg.KeptLayers{Layers: n.Kept()[:1]})
	n.Trim(n.now)
	onDisk, _ := os.ReadDir(n.cfg.Dir)
	if kept := n.Kept(); len(kept) != 1 || kept[0].JobID != "shop" || len(onDisk) != 1 || onDisk[0].Name() != kept[0].ID {
		t.Errorf("kept %v, with the directories %v", kept, onDisk)
	}
}
