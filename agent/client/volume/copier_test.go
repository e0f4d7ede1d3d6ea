package volume

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/drivers/storage/btrfs"
	"github.com/steppe-project/steppe/drivers/storage/host"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/internal/test/treetest"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

func TestMain(m *testing.M) {
	if !cgroup.FreezerMain(os.Args) && !pauserMain() {
		treetest.Main(m)
	}
}

// fakeAlloc has one running task, "t".
type fakeAlloc struct {
	assigned  *msg.AssignedAlloc
	suspended atomic.Bool
	ended     atomic.Bool
	stops     atomic.Int32
}

func (a *fakeAlloc) Assigned() *msg.AssignedAlloc { return a.assigned }
func (a *fakeAlloc) Suspended() bool              { return a.suspended.Load() }

func (a *fakeAlloc) Status() *model.AllocUpdate {
	return &model.AllocUpdate{TaskStates: map[string]*model.TaskState{"t": {State: model.TaskRunning}}}
}

func (a *fakeAlloc) EndedAt() (at time.Time) {
	if a.ended.Load() {
		return time.Now()
	}
	return at
}

func (a *fakeAlloc) AwaitReport(context.Context) {}

func (a *fakeAlloc) Suspend(context.Context, string) (func(), error) {
	a.stops.Add(1)
	a.suspended.Store(true)
	return func() { a.suspended.Store(false) }, nil
}

type testNode struct {
	*Copier
	t      *testing.T
	caller rpc.Caller
	mu     sync.Mutex
	allocs []Allocation
}

func newNode(t *testing.T) *testNode {
	treetest.NeedRoot(t)
	log := slog.New(slog.DiscardHandler)
	n := &testNode{t: t, Copier: &Copier{Dir: t.TempDir(), Logger: log}}
	n.Attacher = &Attacher{Seen: t.TempDir(), Provider: func(_ context.Context, use func(plugins.Storage) error) error { return use(host.New(n.Dir)) }}
	n.Allocations = func() []Allocation {
		n.mu.Lock()
		defer n.mu.Unlock()
		return slices.Clone(n.allocs)
	}
	server := rpc.NewServer(rpc.Config{Logger: log})
	rpc.HandleStream(server, msg.ClientCopy, n.Handle)
	n.caller = server.Caller()
	t.Cleanup(func() {
		n.stop()
		must(t, btrfs.UnmountAll(n.Dir))
	})
	return n
}

// create makes an empty volume.
func (n *testNode) create(sizeMB int) model.HostVolume {
	v := model.HostVolume{ID: uuid.NewString(), Name: "db", PluginID: model.VolumePlugin, SizeMB: sizeMB}
	var err error
	if sizeMB == 0 {
		v.HostPath, err = host.New(n.Dir).CreateVolume(n.t.Context(), v.ID, nil)
	} else {
		tier.Needs(n.t, tier.Root, "btrfs-progs")
		if err := btrfs.Supported(); err != nil {
			tier.Excuse(n.t, err.Error())
		}
		v.HostPath, err = CreateImage(n.t.Context(), n.Dir, &v)
	}
	must(n.t, err)
	return v
}

// place adds an allocation whose task has the given claims.
func (n *testNode) place(task *model.Task, claims ...*model.VolumeClaim) *fakeAlloc {
	task.Name = "t"
	a := &fakeAlloc{assigned: &msg.AssignedAlloc{
		Alloc: &model.Allocation{ID: uuid.NewString(), Name: "job.g[0]", JobID: "job", TaskGroup: "g", Volumes: claims},
		Job:   &model.Job{TaskGroups: []*model.TaskGroup{{Name: "g", Tasks: []*model.Task{task}}}},
	}}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.allocs = append(n.allocs, a)
	return a
}

func (n *testNode) use(v model.HostVolume) *fakeAlloc {
	task := &model.Task{Driver: "docker", VolumeMounts: []*model.VolumeMount{{Volume: "v", Destination: "/v"}}}
	return n.place(task, &model.VolumeClaim{Request: "v", ID: v.ID, HostPath: v.HostPath})
}

func (n *testNode) open(start msg.CopyStart) *msg.CopyConn {
	if start.Volume.Managed() {
		start.Volume.HostPath = start.Volume.PathIn(n.Dir)
	}
	conn, err := msg.OpenCopy(n.t.Context(), n.caller, &start)
	must(n.t, err)
	n.t.Cleanup(conn.Close)
	return conn
}

func (n *testNode) call(op string, v model.HostVolume, epoch uint64) (*msg.CopyResult, error) {
	v.Epoch = epoch
	return n.open(msg.CopyStart{Op: op, Volume: v, Lossless: true}).Result()
}

// sendTo runs a pass as the leader does.
func (n *testNode) sendTo(to *testNode, v model.HostVolume, mode string) *msg.CopyResult {
	n.t.Helper()
	result, err := n.pass(to, msg.CopyStart{Volume: v, Mode: mode})
	must(n.t, err)
	return result
}

func (n *testNode) pass(to *testNode, start msg.CopyStart) (*msg.CopyResult, error) {
	start.Op = msg.CopySend
	sender := n.open(start)
	start.Op = msg.CopyReceive
	receiver := to.open(start)
	var back sync.WaitGroup
	back.Go(func() {
		_, _ = io.Copy(sender, receiver)
		_ = sender.CloseWrite()
	})
	_, _ = io.Copy(receiver, sender)
	_ = receiver.CloseWrite()
	back.Wait()
	result, err := sender.Result()
	_, failure := receiver.Result()
	return result, errors.Join(err, failure)
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want %q", err, text)
	}
}

func eachKind(t *testing.T, test func(t *testing.T, sizeMB int)) {
	t.Run("directory", func(t *testing.T) { test(t, 0) })
	t.Run("image", func(t *testing.T) { test(t, 32) })
}

func TestMoveThereAndBack(t *testing.T) {
	eachKind(t, func(t *testing.T, sizeMB int) {
		a, b := newNode(t), newNode(t)
		v := a.create(sizeMB)
		r := rand.New(rand.NewPCG(1, 2))
		user := a.use(v)
		treetest.Change(r, v.HostPath, 60)
		a.sendTo(b, v, msg.SendLive)
		_, err := b.call(msg.CopyActivate, v, 1)
		wantError(t, err, "no whole copy")
		treetest.Change(r, v.HostPath, 20)
		a.sendTo(b, v, msg.SendInstant)
		if durable.Exists(v.PathIn(b.Dir)) {
			t.Fatal("a copy is where the data is looked for")
		}
		treetest.Change(r, v.HostPath, 20)
		user.suspended.Store(true)
		sent := a.sendTo(b, v, msg.SendStopped)
		want := treetest.Describe(t, v.HostPath)
		for range 2 {
			got, err := b.call(msg.CopyActivate, v, 1)
			must(t, err)
			if got.At != sent.At || got.At == 0 {
				t.Errorf("activated the instant %d, and sent %d", got.At, sent.At)
			}
			treetest.Equal(t, got.HostPath, want)
		}

		_, err = a.call(msg.CopyRetire, v, 1)
		wantError(t, err, "still uses")
		b.sendTo(a, v, msg.SendInstant)
		_, err = a.call(msg.CopyActivate, v, 2)
		wantError(t, err, "still uses")
		user.ended.Store(true)
		back, err := a.call(msg.CopyActivate, v, 2)
		must(t, err)
		if !durable.Exists(back.SetAside) {
			t.Error("the older data was not set aside")
		}
		_, err = a.call(msg.CopyRetire, v, 1) // comes late, and finds newer data
		must(t, err)
		treetest.Equal(t, v.HostPath, want)

		retired, err := b.call(msg.CopyRetire, v, 2)
		must(t, err)
		if durable.Exists(v.PathIn(b.Dir)) {
			t.Fatal("retired data is still in place")
		}
		for _, days := range []time.Duration{0, 2, 31} {
			now := time.Now().Add(days * 24 * time.Hour)
			must(t, a.sweep(t.Context(), now), b.sweep(t.Context(), now))
			if durable.Exists(retired.SetAside) != (days == 0) || durable.Exists(back.SetAside) != (days < 30) {
				t.Errorf("after %d days the wrong data is left", days)
			}
		}
		treetest.Equal(t, v.HostPath, want)
		must(t, host.New(a.Dir).DeleteVolume(t.Context(), v.ID), os.Remove(a.Dir), os.Remove(b.Dir))
	})
}

func TestPromotionDoesNotWaitForADeadSender(t *testing.T) {
	a, b := newNode(t), newNode(t)
	v := a.create(0)
	sent := a.sendTo(b, v, msg.SendInstant)
	hanging := b.open(msg.CopyStart{Op: msg.CopyReceive, Volume: v})
	_, err := hanging.Read(make([]byte, 64))
	must(t, err)
	got, err := b.call(msg.CopyActivate, v, 1)
	must(t, err)
	if got.At != sent.At {
		t.Errorf("activated the instant %d, and sent %d", got.At, sent.At)
	}
	_, err = hanging.Result()
	wantError(t, err, "taken over")
}

func fillWith(text string) func(string) error {
	return func(dir string) error { return os.WriteFile(filepath.Join(dir, "f"), []byte(text), 0o600) }
}

func wantFile(t *testing.T, dir, text string) {
	t.Helper()
	if got, err := os.ReadFile(filepath.Join(dir, "f")); string(got) != text {
		t.Fatalf("%s has %q, want %q: %v", dir, got, text, err)
	}
}

func TestReplace(t *testing.T) {
	check := func(t *testing.T, n *testNode, v model.HostVolume) {
		user := n.use(v)
		first, err := n.Replace(t.Context(), &v, "", fillWith("first"))
		must(t, err)
		if first.SetAside != "" || first.HostPath != v.HostPath {
			t.Fatalf("%+v", first)
		}
		stops := user.stops.Load()
		_, err = n.Replace(t.Context(), &v, "", func(dir string) error { return errors.Join(fillWith("half")(dir), io.ErrUnexpectedEOF) })
		wantError(t, err, "unexpected EOF")
		wantFile(t, v.HostPath, "first")
		if user.stops.Load() != stops {
			t.Error("a failed restore stopped the task")
		}
		second, err := n.Replace(t.Context(), &v, "", fillWith("second"))
		must(t, err)
		wantFile(t, v.HostPath, "second")
		if user.stops.Load() == stops || user.Suspended() {
			t.Error("the task was not restarted")
		}
		if v.SizeMB == 0 {
			wantFile(t, second.SetAside, "first")
		}
		must(t, n.sweep(t.Context(), time.Now().Add(29*24*time.Hour)))
		if !durable.Exists(second.SetAside) {
			t.Error("the old data is gone early")
		}
		must(t, n.sweep(t.Context(), time.Now().Add(31*24*time.Hour)))
		if durable.Exists(filepath.Dir(second.SetAside)) {
			t.Error("the old data stays")
		}
		wantFile(t, v.HostPath, "second")
	}
	eachKind(t, func(t *testing.T, sizeMB int) {
		n := newNode(t)
		v := n.create(sizeMB)
		must(t, host.New(n.Dir).DeleteVolume(t.Context(), v.ID))
		check(t, n, v)
	})
	t.Run("registered", func(t *testing.T) {
		check(t, newNode(t), model.HostVolume{ID: uuid.NewString(), HostPath: t.TempDir() + "/srv/db"})
	})
}

// writeUntilRefused returns how many MB a volume has taken.
func writeUntilRefused(t *testing.T, path string) int {
	f, err := os.Create(path)
	must(t, err)
	defer f.Close()
	for mb := range 1000 {
		if _, err := f.Write(make([]byte, 1<<20)); errors.Is(err, unix.EDQUOT) {
			return mb
		} else if err != nil {
			t.Fatal(err)
		}
	}
	return 1000
}

func TestImage(t *testing.T) {
	n := newNode(t)
	v := n.create(32)
	must(t, fillWith("before")(v.HostPath))
	instant, err := n.Quiet(t.Context(), &v, nil)
	must(t, err, fillWith("after")(v.HostPath))
	if got := contents(t, instant)["f"]; got != "before" || instant.Paused != 0 {
		t.Errorf("the snapshot has %q", got)
	}
	must(t, instant.Close())
	if mb := writeUntilRefused(t, v.HostPath+"/a"); mb < 24 || mb > 32 {
		t.Errorf("32 MB hold %d", mb)
	}

	// A mount of another namespace keeps the loop device, which must then be used again.
	other := t.TempDir()
	must(t, unix.Mount(v.HostPath, other, "", unix.MS_BIND, ""), btrfs.UnmountAll(n.Dir))
	defer unix.Unmount(other, 0)
	if durable.Exists(v.HostPath) {
		t.Fatal("an image that is not mounted looks empty")
	}
	attacher := &Attacher{Seen: t.TempDir()}
	for _, sizeMB := range []int{64, 32} { // the second claim is an older one
		must(t, attacher.find(t.Context(), &model.VolumeClaim{ID: v.ID, HostPath: v.HostPath, SizeMB: sizeMB}))
	}
	must(t, fillWith("shared")(v.HostPath))
	wantFile(t, other, "shared")
	if mb := writeUntilRefused(t, v.HostPath+"/b"); mb < 24 || mb > 40 {
		t.Errorf("32 more MB hold %d", mb)
	}
}

func TestBeforeBackup(t *testing.T) {
	n := newNode(t)
	v := n.create(0)
	v.Policy = &model.VolumePolicy{BeforeBackup: []string{"dump"}, SetBy: "job"}
	n.Exec = func(_ context.Context, _, _ string, _ []string, output func([]byte)) (int, error) {
		output([]byte(strings.Repeat("noise\n", 10_000)))
		output([]byte("no space\n"))
		return 3, nil
	}
	n.use(v).assigned.Alloc.JobID = "other"
	warnings, err := n.BeforeBackup(t.Context(), &v)
	must(t, err)
	if !strings.Contains(strings.Join(warnings, ""), `did not run, because no running task of job "job"`) {
		t.Errorf("without a task it warns %q", warnings)
	}
	n.use(v)
	_, err = n.BeforeBackup(t.Context(), &v)
	wantError(t, err, `exit code 3 in task "t" of allocation job.g[0]`)
	if text := err.Error(); !strings.HasSuffix(text, "no space") || len(text) > 2000 {
		t.Error(text)
	}
}

func TestAVolumeIsEmptyBeforeItsFirstUse(t *testing.T) {
	eachKind(t, func(t *testing.T, sizeMB int) {
		a, b := newNode(t), newNode(t)
		v := a.create(sizeMB)
		v.OnFirstUse = true
		must(t, a.home(&v).remove())
		if sent := a.sendTo(b, v, msg.SendInstant); sent.Files != 0 || sent.At == 0 {
			t.Errorf("%+v", sent)
		}
		must(t, a.home(&v).remove())
		_, err := a.Quiet(t.Context(), &v, nil)
		wantError(t, err, "does not exist")
	})
}

func TestLeftoversAreRemovedAtStart(t *testing.T) {
	n := newNode(t)
	v := n.create(0)
	staging, draft := filepath.Join(n.Dir, scratchPrefix+"1"), filepath.Join(n.Dir, v.ID, draftName)
	must(t, os.Mkdir(staging, 0o700), os.Mkdir(draft, 0o700))
	n.Recover()
	instant, err := n.Quiet(t.Context(), &v, nil)
	must(t, err, n.sweep(t.Context(), time.Now()))
	if left, _ := os.ReadDir(n.Dir); len(left) != 2 || durable.Exists(staging) || durable.Exists(draft) {
		t.Errorf("left %v, want the volume and the new staging directory", left)
	}
	must(t, instant.Close())
}
