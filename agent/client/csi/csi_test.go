package csi

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

func attachedNode(t *testing.T, mode string) (n *node, stopPlugin func()) {
	t.Parallel()
	n = newNode(t)
	stopPlugin = n.startPlugin("p1")
	n.attach(mode)
	return n, stopPlugin
}

func TestVolumeIsStagedOnceAndHeldUntilItsLastUserEnds(t *testing.T) {
	n, _ := attachedNode(t, model.AccessMultiWriter)
	first := n.mount("a")
	second := n.mount("b")
	must(t, os.WriteFile(filepath.Join(first, "file"), nil, 0o600))
	_, err := os.Stat(filepath.Join(second, "file"))
	must(t, err)
	record, err := os.ReadFile(n.recordFile("default/data"))
	if err != nil || strings.Contains(string(record), "hunter2") || strings.Contains(string(record), "swordfish") {
		t.Errorf("the record is %s, %v", record, err)
	}
	n.end("a")
	wantError(t, n.letGo(false), "allocation b still has the volume mounted")
	n.end("b")
	n.wantCalls("Stage Publish Publish Unpublish Unpublish Unstage")
	must(t, n.letGo(false))
	eventually(t, "nothing is left", n.isClean)
}

func TestReleaseOfWritersLeavesReaders(t *testing.T) {
	n, _ := attachedNode(t, model.AccessMultiNodeSingleWriter)
	n.mount("writer")
	reader, err := n.Mount(t.Context(), n.use("reader", true))
	must(t, err)
	wantError(t, n.letGo(true), "allocation writer")
	n.setLive("writer", false) // it is unknown, so nothing has detached it
	must(t, n.letGo(true))
	n.wantCalls("Stage Publish Publish Unpublish")
	if err := os.WriteFile(filepath.Join(reader, "file"), nil, 0o600); !errors.Is(err, unix.EROFS) {
		t.Errorf("writing to the reader's mount: %v", err)
	}
}

func TestReleaseVoidsAGrantThatIsOnItsWay(t *testing.T) {
	n, _ := attachedNode(t, model.AccessWriter)
	n.setGrant(func() (*msg.CSIGrantResponse, error) {
		n.setGrant(func() (*msg.CSIGrantResponse, error) { return &msg.CSIGrantResponse{Waiting: "it has moved"}, nil })
		if err := n.letGo(false); err != nil {
			t.Errorf("an allocation that only waits holds the volume: %v", err)
		}
		return n.granted(), nil
	})
	ctx, stop := context.WithCancel(t.Context())
	done := n.mountLater(ctx, "a")
	n.awaitReport(`Waiting for volume "data": it has moved`)
	n.wantCalls("")
	stop()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	eventually(t, "nothing is left", n.isClean)
}

func TestNewAgentNeedsNeitherServerNorPluginForAMount(t *testing.T) {
	n, stopPlugin := attachedNode(t, model.AccessWriter)
	target := n.mount("a")
	n.restart()
	if !n.info().Healthy {
		t.Errorf("the plugin was not found again: %+v", n.info())
	}
	stopPlugin()
	n.setGrant(func() (*msg.CSIGrantResponse, error) { return nil, errors.New("no server") })
	if again := n.mount("a"); again != target {
		t.Errorf("got %s, want %s", again, target)
	}
	wantError(t, n.letGo(false), "allocation a")
	n.startPlugin("p1")
	n.end("a")
	n.wantCalls("Stage Publish Unpublish Unstage")
}

func TestRecordsOfAnEarlierBootHoldNothing(t *testing.T) {
	n, stopPlugin := attachedNode(t, model.AccessWriter)
	n.mount("a")
	stopPlugin()
	must(t, unmountIn(n.cfg.Dir, 0))
	n.cfg.BootID = "second"
	n.restart()
	wantError(t, n.letGo(false), "the plugin is not healthy")
	n.startPlugin("p1")
	must(t, n.letGo(false))
	n.wantCalls("Stage Publish Unpublish Unstage")
	if mounted, err := isMounted(n.mount("a")); !mounted {
		t.Errorf("it is not mounted again: %v", err)
	}
}

// The instance of a plugin is lost with its node, and the next one comes some time after the boot.
func TestMountOfAnEarlierBootIsUndoneWhenThePluginReturns(t *testing.T) {
	n, stopPlugin := attachedNode(t, model.AccessWriter)
	n.mount("a")
	stopPlugin()
	must(t, unmountIn(n.cfg.Dir, 0))
	n.cfg.BootID = "second"
	n.restart()
	n.end("p1")
	n.end("a")
	must(t, n.letGo(false))
	n.startPlugin("p2")
	eventually(t, "nothing is left", n.isClean)
	n.wantCalls("Stage Publish Unpublish Unstage")
}

func TestMountOfAnEarlierBootIsUndoneBeforeTheNext(t *testing.T) {
	n, stopPlugin := attachedNode(t, model.AccessWriter)
	n.mount("a")
	stopPlugin()
	must(t, unmountIn(n.cfg.Dir, 0))
	n.cfg.BootID = "second"
	n.restart()
	done := n.mountLater(t.Context(), "a")
	n.awaitReport("the plugin is not healthy")
	n.startPlugin("p1")
	must(t, <-done)
	n.wantCalls("Stage Publish Unpublish Unstage Stage Publish")
}

func TestStagingThatCannotBeUndoneServesTheSuccessor(t *testing.T) {
	n, _ := attachedNode(t, model.AccessWriter)
	n.mount("a")
	n.fault("NodeUnstageVolume", "fail")
	n.end("a")
	if mounted, err := isMounted(n.mount("b")); !mounted {
		t.Errorf("it is not mounted for the successor: %v", err)
	}
}

func TestMountWaitsForAPluginThatHasCrashed(t *testing.T) {
	n, stopPlugin := attachedNode(t, model.AccessWriter)
	n.fault("NodePublishVolume", "crash-after")
	done := n.mountLater(t.Context(), "a")
	n.awaitReport("NodePublishVolume: the plugin is not available")
	stopPlugin()
	n.startPlugin("p1")
	must(t, <-done)
	n.end("a")
	eventually(t, "nothing is left", n.isClean)
}

func TestDisconnectedFUSEMountIsReplaced(t *testing.T) {
	n, _ := attachedNode(t, model.AccessWriter)
	target := n.mount("a")
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		tier.Excuse(t, "the kernel has no FUSE")
	}
	must(t, unix.Unmount(target, 0))
	must(t, unix.Mount("test", target, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", fd)))
	must(t, unix.Close(fd))
	must(t, os.WriteFile(filepath.Join(n.mount("a"), "file"), nil, 0o600))
	n.awaitReport("is mounted again")
	n.wantCalls("Stage Publish Unpublish Unstage Stage Publish")
}

func TestFailedMountIsUndone(t *testing.T) {
	n, _ := attachedNode(t, model.AccessWriter)
	n.fault("NodePublishVolume", "fail-after")
	err := <-n.mountLater(t.Context(), "a")
	wantError(t, err, `volume "data" cannot be mounted: plugin "strict": NodePublishVolume`)
	if !plugins.IsRecoverable(err) {
		t.Error("the task would not be restarted")
	}
	eventually(t, "nothing is left", n.isClean)
}

func TestHangingMountOutlivesItsCallerAndIsUndone(t *testing.T) {
	n, _ := attachedNode(t, model.AccessWriter)
	n.fault("NodePublishVolume", "hang")
	ctx, stop := context.WithCancel(t.Context())
	done := n.mountLater(ctx, "a")
	eventually(t, "the plugin hangs", func() bool { return n.calls() == "Stage Publish" })
	stop()
	wantError(t, <-done, "canceled")
	n.end("a")
	soon, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	wantError(t, n.Release(soon, "strict", "default/data", false), "has not finished")
	n.fault("NodePublishVolume", "")
	eventually(t, "nothing is left", n.isClean)
	n.wantCalls("Stage Publish Publish Unpublish Unstage") // the plugin logs a call that hangs twice
}

func TestFailedUnmountKeepsTheVolumeAndItsNextWriterWaiting(t *testing.T) {
	n, _ := attachedNode(t, model.AccessWriter)
	n.mount("a")
	n.fault("NodeUnpublishVolume", "fail")
	n.end("a")
	wantError(t, n.letGo(false), "NodeUnpublishVolume")
	done := n.mountLater(t.Context(), "b")
	n.awaitReport("an earlier mount on this node is not undone yet")
	n.fault("NodeUnpublishVolume", "")
	must(t, <-done)
}

func TestStagedVolumeWaitsForItsPluginToReturn(t *testing.T) {
	n, stopPlugin := attachedNode(t, model.AccessWriter)
	n.mount("a")
	stopPlugin()
	n.end("p1")
	n.end("a")
	if points, err := mountsIn(n.cfg.Dir); err != nil || len(points) != 1 {
		t.Errorf("only the plugin's directory should be mounted: %v, %v", points, err)
	}
	wantError(t, n.letGo(false), "only its plugin can unstage it")
	n.startPlugin("p2")
	eventually(t, "nothing is left", n.isClean)
	n.wantCalls("Stage Publish Unpublish Unstage")
}

func TestReleaseSeesAMountWhoseRecordIsLost(t *testing.T) {
	n, _ := attachedNode(t, model.AccessWriter)
	n.mount("a")
	must(t, os.WriteFile(n.recordFile("default/data"), []byte("{"), 0o600))
	n.restart()
	wantError(t, n.letGo(false), "without a record")
}

func TestRemoveKeepsTheDataOfVolumes(t *testing.T) {
	n, stopPlugin := attachedNode(t, model.AccessWriter)
	must(t, os.WriteFile(filepath.Join(n.mount("a"), "file"), nil, 0o600))
	stopPlugin()
	must(t, Remove(n.cfg.Dir))
	if _, err := os.Stat(n.cfg.Dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the directory is left: %v", err)
	}
	_, err := os.Stat(filepath.Join(n.storage, "volumes", n.volume.ExternalID, "data", "file"))
	must(t, err)
}

func TestTwoAllocationsOfAPluginOverlap(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	stopOld := n.startPlugin("old")
	before := n.info()
	_, err := n.Prepare(Task{AllocID: "new", Task: pluginTask})
	must(t, err)
	must(t, n.watcher(taskName("old", pluginTask.Name)).probe(t.Context()))
	if now := n.info(); now.AllocID != "old" || !now.UpdateTime.Equal(before.UpdateTime) {
		t.Errorf("a starting task or a probe has changed the state: %+v", now)
	}
	stopNew := n.startPlugin("new")
	stopOld()
	n.end("old")
	stopNew()
	if now := n.info(); now.Healthy || now.NodeInfo == nil {
		t.Errorf("the state of a task that restarts is %+v", now)
	}
	n.end("new")
	left, _ := filepath.Glob(filepath.Join(n.cfg.Dir, "*", "*"))
	if n.info() != nil || len(left) > 0 {
		t.Errorf("left: %+v, %v", n.info(), left)
	}
}

func TestSilentPluginIsReported(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	task := &model.Task{Name: "mute", CSIPluginConfig: &model.TaskCSIPluginConfig{ID: "mute", Type: model.CSINode, HealthTimeout: 200 * time.Millisecond}}
	_, err := n.Prepare(Task{AllocID: "p1", Task: task})
	must(t, err)
	wantError(t, n.Watch(t.Context(), "p1", task), `"mute" was not healthy within its health_timeout of 200ms: Probe: `)
}

// pretender is a storage plugin that reports success and mounts nothing.
type pretender struct{}

func (pretender) MountVolume(context.Context, *plugins.SharedVolume, string) error { return nil }
func (pretender) UnmountVolume(context.Context, string, string) error              { return nil }

func TestSuccessWithoutAMountIsAFailure(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	if _, err := os.Stat(n.cfg.Dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("an unused manager has a directory: %v", err)
	}
	use := func(ctx context.Context, use func(context.Context, plugins.VolumeMounter) error) error {
		return use(ctx, pretender{})
	}
	n.cfg.Direct = map[string]Direct{"strict": {Use: use}}
	n.restart()
	n.volume = &model.CSIVolume{ExternalID: "x"}
	n.attached = &model.CSIAttachment{AccessMode: model.AccessWriter}
	wantError(t, <-n.mountLater(t.Context(), "a"), "nothing is mounted")
	eventually(t, "nothing is left", n.isClean)
}
