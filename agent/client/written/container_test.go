package written

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/apps"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// containerWith returns a container with a layer, and with an anonymous volume at /srv/db.
func containerWith(t *testing.T, layer, volume string) Container {
	c := Container{TaskDir: t.TempDir(), Volumes: []string{"/srv/db"}}
	for from, to := range map[string]string{layer: c.Upper(), volume: tasks.AnonymousVolume(c.TaskDir, "/srv/db")} {
		must(t, os.MkdirAll(filepath.Dir(to), 0o755))
		must(t, os.Rename(from, to))
	}
	return c
}

// finish moves a container of the job shop to the trash, and returns the request for its layer.
func (n *node) finish(c Container) *msg.LayersRequest {
	record := Record{Namespace: "team", NamespaceID: "id", Layer: apps.Layer{JobID: "shop", Instance: "shop[0]", EndTime: n.now.UnixNano()}}
	c.Survey(&record.Layer)
	layer, err := c.Gather(record.Folders)
	must(n.t, err)
	must(n.t, n.Keep(layer, record))
	q := of("shop")
	q.ID = n.List(q)[0].ID
	return q
}

func TestAnAwaitedVolumeStaysWhole(t *testing.T) {
	n := newNode(t)
	c := containerWith(t, t.TempDir(), layerWith(t, testDisk, "/rows", "/node_modules/plugin"))
	outside := t.TempDir()
	must(t, os.Symlink(outside, c.Upper()+"/srv"))
	q := n.finish(c)

	n.low, n.full = true, true
	n.Trim(n.now.Add(2 * apps.WrittenRetention))
	n.Store = Open(n.cfg)
	next := filepath.Join(t.TempDir(), "volume")
	q.Path = "/srv/db"
	must(t, n.Move(q, next))
	if !durable.Exists(next+"/rows") || !durable.Exists(next+"/node_modules/plugin") || durable.Exists(outside+"/db") {
		t.Error("the successor lacks files, or they have followed a link")
	}
	if n.List(of("shop"))[0].HasVolumes() {
		t.Error("the volume is offered again")
	}
}

func TestALinkIsNeverHandedOnAsAVolume(t *testing.T) {
	n := newNode(t)
	c := containerWith(t, treeWith(t, "/etc/uploads/cat /srv/other"), t.TempDir())
	must(t, os.Remove(tasks.AnonymousVolume(c.TaskDir, "/srv/db")))
	must(t, os.Symlink("../etc", c.Upper()+"/srv/db"))
	q := n.finish(c)
	q.Path = "/srv/db"
	if err := n.Move(q, filepath.Join(t.TempDir(), "volume")); err == nil || n.List(of("shop"))[0].HasVolumes() {
		t.Errorf("the link counts as a volume: %v", err)
	}
}

func TestASupersededVolumeExpires(t *testing.T) {
	n := newNode(t)
	q := n.finish(containerWith(t, t.TempDir(), layerWith(t, 1, "/rows")))
	n.Orphan(&msg.KeptLayers{Superseded: []string{q.ID}})
	n.Trim(n.now.Add(apps.WrittenRetention + time.Second))
	if n.Keys() != "" {
		t.Errorf("the node still announces %q", n.Keys())
	}
}

func TestAVolumeWithOnlyTheImagesFilesHasNoData(t *testing.T) {
	below, volume := layerWith(t, 1, "/srv/db/site/index.html"), layerWith(t, 1, "/site/index.html")
	built := time.Now().Add(-time.Hour)
	must(t, os.Chtimes(below+"/srv/db/site/index.html", built, built))
	must(t, os.Chtimes(volume+"/site/index.html", built, built))
	c := containerWith(t, t.TempDir(), volume)
	must(t, os.WriteFile(filepath.Join(c.TaskDir, tasks.KeptLayer, tasks.ImageLayers), []byte(below), 0o600))
	hasData := func() bool {
		var l apps.Layer
		c.Survey(&l)
		return l.HasVolumes()
	}
	if hasData() {
		t.Error("it would hide the files of the next image")
	}
	must(t, os.WriteFile(tasks.AnonymousVolume(c.TaskDir, "/srv/db")+"/site/index.html", []byte("x"), 0o644))
	if !hasData() {
		t.Error("a changed file is not kept")
	}
}

// copyTo passes a path of a layer to a target, as to a task.
func (n *node) copyTo(q *msg.LayersRequest, target Target) {
	var archive bytes.Buffer
	q.Path, q.ForTask, q.Except = target.Path, true, target.Except
	must(n.t, n.Read(q, &archive, func() *msg.LayersRequest {
		_, err := target.Store(&archive)
		must(n.t, err)
		return &msg.LayersRequest{}
	}))
}

func TestALayerReturnsWithItsDeletionsAndWithoutWhatVolumesHave(t *testing.T) {
	tier.CI(t, tier.Root)
	n := newNode(t)
	layer := treeWith(t, "+/app/shop.db /app/shop.db-wal /app/notes /app/themes/own.css")
	must(t, unix.Mknod(layer+"/app/install.php", unix.S_IFCHR, 0))
	must(t, unix.Setxattr(layer+"/app/themes", opaqueAttribute, []byte("y"), 0))
	q := n.finish(containerWith(t, layer, t.TempDir()))

	volume := t.TempDir()
	n.copyTo(q, Target{Path: "/app/shop.db", Dir: volume, Stage: t.TempDir(), Begin: func([]string) (bool, error) { return true, nil }})
	if names, _ := filepath.Glob(volume + "/*"); !slices.Equal(names, []string{volume + "/shop.db", volume + "/shop.db-wal"}) {
		t.Errorf("the file's volume has %v", names)
	}

	next := Container{TaskDir: t.TempDir()}
	target := next.Layer(t.TempDir())
	target.Except = []string{"/app/shop.db"}
	n.copyTo(q, target)
	root, err := os.OpenRoot(next.Upper())
	must(t, err)
	defer root.Close()
	deleted, err := deletedIn(root, func(string) bool { return true })
	if err != nil || !slices.Equal(deleted, []string{"app/install.php", "app/themes"}) {
		t.Errorf("deleted are %v, %v", deleted, err)
	}
	if !isFile(root, "/app/notes") || isFile(root, "/app/shop.db") || isFile(root, "/app/shop.db-wal") {
		t.Error("the layer lacks a file, or has a stale copy of the database")
	}
}
