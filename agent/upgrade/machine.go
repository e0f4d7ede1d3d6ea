package upgrade

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	semver "github.com/hashicorp/go-version"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/consensus/datadir"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/failpoint"
	"github.com/steppe-project/steppe/internal/version"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

const (
	// spareBytes must stay free beside the new files, because the disk may also hold a server's log.
	spareBytes = 128 << 20
	// returnTime is allowed for ending a new agent that hangs and for starting the old one.
	returnTime = 15 * time.Second
	// answerTime lets the answer to an order leave before the agent stops. If it is lost, the order is repeated.
	answerTime = 100 * time.Millisecond
	// settledAge is the age from which a task's restart is blamed on the new binary. A younger one may be in a crash loop.
	settledAge = 5 * time.Minute
)

// Build is what steppe agent -describe prints, once it has found its configuration valid.
type Build struct {
	Version string
	Level   feature.Level
	Format  int
}

// NewestLevel is the newest feature level that this binary supports.
func NewestLevel() feature.Level { return feature.Level(failpoint.FeatureLevel(int(feature.Newest))) }

// Describe describes the binary that runs, to the agent of a data directory that is about to try it. It refuses one that is too old.
func Describe(dataDir string) (Build, error) {
	build := Build{version.Short(), feature.Newest, datadir.Format}
	r, err := load(dataDir)
	if err != nil || r.Phase == "" {
		return build, err
	}
	return build, feature.CheckAgent("the agent that runs", r.InstalledLevel)
}

// Machine carries out the orders for one agent. Its caller checks where they come from.
type Machine struct {
	Config *config.Config
	Log    *slog.Logger
	// Observe adds the agent's health to a status.
	Observe func(context.Context, *msg.UpkeepStatus)
	// Refusal says why the agent takes no orders, or returns "".
	Refusal func() string
	// SaveSnapshot, if set, writes the cluster's state to a file.
	SaveSnapshot func(ctx context.Context, path string) error
	// Forget, if set, makes a server's data readable for the previous release, or says why it is not.
	Forget func(ctx context.Context, index uint64) error
	// Restart is closed when the agent must stop, and the installed binary start.
	Restart chan struct{}

	mu         sync.Mutex // held during an order
	restarting atomic.Bool
	rebooted   time.Time
}

// Do carries out an order, or without one returns the status.
func (m *Machine) Do(ctx context.Context, req *msg.UpkeepRequest) (*msg.UpkeepStatus, error) {
	if req.Op == "" {
		return m.status(ctx)
	}
	if why := m.Refusal(); why != "" {
		return nil, model.Errorf(model.CodeDenied, "%s", why)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	r, err := load(m.Config.DataDir)
	if m.restarting.Load() || r.Phase == Trying && OnTrial() { // the record belongs to the watchdog
		return nil, model.Errorf(model.CodeUnavailable, "the agent is restarting")
	}
	if req.Op != msg.UpkeepWrite {
		m.Log.Info("order from root on a server", "order", req.Op, "sha256", req.Digest)
	}
	if err == nil {
		err = m.step(ctx, r, req)
	}
	if err != nil {
		return nil, model.Errorf(model.CodeConflict, "%v", err)
	}
	return new(msg.UpkeepStatus), nil
}

func (m *Machine) step(ctx context.Context, r *record, req *msg.UpkeepRequest) error {
	digest, err := ownDigest()
	switch op := req.Op; {
	case err != nil:
		return err
	case op == msg.UpkeepReboot:
		return m.reboot(ctx, req)
	case op == msg.UpkeepBack && r.Phase != Accepted:
		if OnTrial() {
			defer m.restart()
		}
		return r.discard()
	case op == msg.UpkeepBegin && r.Phase == Staged && r.Digest == req.Digest && r.PackageDigest == req.PackageDigest && r.Timeout == req.Timeout:
		return nil // an interrupted command has sent the files
	case op == msg.UpkeepBegin && !OnTrial():
		_, err := m.begin(r, req, digest)
		return err
	case op == msg.UpkeepPrevious && !OnTrial():
		return m.stagePrevious(ctx, r, req, digest)
	case op == msg.UpkeepInstall && !OnTrial() && digest == req.Digest:
		return nil
	case req.Digest != r.Digest:
	case op == msg.UpkeepWrite && r.Phase == Receiving:
		return r.write(req)
	case op == msg.UpkeepCheck && (r.Phase == Receiving || r.Phase == Staged):
		return r.check(ctx)
	case op == msg.UpkeepTry && r.Phase == Staged:
		return m.arm(ctx, r)
	case op == msg.UpkeepTry && r.Phase != Receiving:
		return nil
	case op == msg.UpkeepAccept && OnTrial():
		return m.accept(ctx, r)
	case op == msg.UpkeepInstall && r.Phase == Accepted:
		if err := r.install(ctx); err != nil {
			return err
		}
		m.restart()
		return nil
	}
	return fmt.Errorf("the step %q is not possible while the machine's upgrade is %q; steppe upgrade shows where it stands",
		req.Op, cmp.Or(r.Phase, "not begun"))
}

func (m *Machine) status(ctx context.Context) (*msg.UpkeepStatus, error) {
	r, loadErr := load(m.Config.DataDir)
	digest, err := ownDigest()
	s := &msg.UpkeepStatus{
		Arch: runtime.GOARCH, Version: version.Short(), Digest: digest, OnTrial: OnTrial(), Packaged: packaged(), Refusal: m.Refusal(),
		Phase: r.Phase, NextDigest: r.Digest, NextVersion: r.Version, Failure: r.Failure,
		Boot: durable.BootID(), RebootRequired: rebootRequired(),
	}
	p := m.previous(digest)
	s.PreviousDigest, s.PreviousLevel = p.Digest, int(p.Level)
	if m.rebootCommand() == nil {
		s.RebootRefusal = noRebootCommand
	}
	m.Observe(ctx, s)
	expectsTrial := r.Phase == Trying || r.Phase == Running || r.Phase == Armed && !durable.Exists(r.binary())
	switch {
	case loadErr != nil:
		s.Refusal = loadErr.Error()
	case m.restarting.Load():
		s.Trouble = "the agent is restarting"
	case expectsTrial && !OnTrial():
		s.Phase, s.Failure = Failed, "its disk may be full: see the agent's log"
	}
	return s, err
}

// packaged reports whether the package steppe owns the binary that runs.
func packaged() bool {
	path, err := os.Executable()
	files, _ := os.ReadFile("/var/lib/dpkg/info/steppe.list")
	return err == nil && strings.Contains(string(files), "\n"+path+"\n")
}

func (m *Machine) restart() {
	m.restarting.Store(true)
	time.AfterFunc(answerTime, func() { close(m.Restart) })
}

func (m *Machine) begin(old *record, req *msg.UpkeepRequest, digest string) (*record, error) {
	path, err := os.Executable()
	var disk unix.Statfs_t
	if err != nil {
		return nil, err
	}
	if err := old.discard(); err != nil {
		return nil, err
	}
	if err := unix.Statfs(path, &disk); err != nil {
		return nil, err
	}
	free, needed := int64(disk.Bavail)*disk.Bsize, req.Size+spareBytes
	if req.PackageDigest != "" {
		needed += req.Size // dpkg unpacks another copy
	}
	switch grace := config.Duration(m.Config.Client.RestartGrace); {
	case verify(path, digest) != nil:
		return nil, fmt.Errorf("%s was replaced since the agent started: restart the agent first", path)
	case req.PackageDigest != "" && !packaged():
		return nil, fmt.Errorf("%s is not from the package", path)
	case free < needed && req.Op != msg.UpkeepPrevious: // that needs no room
		return nil, fmt.Errorf("the disk of %s is full: %d MiB are free, and %d MiB are needed", filepath.Dir(path), free>>20, needed>>20)
	case m.Config.Client.Enabled && grace < req.Timeout+returnTime:
		return nil, fmt.Errorf("its client.restart_grace of %s would not keep its tasks through a failed attempt: set it to %s, or give a shorter -timeout",
			grace, req.Timeout+returnTime)
	}
	r := &record{
		path: old.path, ID: rand.Text()[:8], Installed: path, InstalledDigest: digest, InstalledLevel: NewestLevel(),
		Digest: req.Digest, PackageDigest: req.PackageDigest, Timeout: req.Timeout,
	}
	if req.Op == msg.UpkeepPrevious {
		r.Version = returnMark
	}
	if err := r.enter(Receiving); err != nil {
		return nil, err
	}
	return r, durable.MkdirAll(r.dir(), 0o755)
}

func (r *record) write(req *msg.UpkeepRequest) error {
	path := r.binary()
	if req.Package {
		path = r.deb()
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(req.Data, req.Offset)
	return errors.Join(err, f.Close())
}

// seal verifies the files, and makes them last.
func (r *record) seal() error {
	if r.PackageDigest != "" {
		if err := verify(r.deb(), r.PackageDigest); err != nil {
			return err
		}
		if err := durable.Sync(r.deb()); err != nil {
			return err
		}
	}
	if err := verify(r.binary(), r.Digest); err != nil {
		return err
	}
	if err := os.Chmod(r.binary(), 0o755); err != nil {
		return err
	}
	if err := durable.Sync(r.binary()); err != nil {
		return err
	}
	return durable.SyncDir(r.dir())
}

// describe has the next binary read the agent's configuration.
func (r *record) describe(ctx context.Context) (b Build, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	out, err := run(ctx, r.binary(), append(append([]string{}, os.Args[1:]...), "-describe")...)
	if err == nil {
		err = json.Unmarshal(out, &b)
	}
	return b, err
}

func (r *record) check(ctx context.Context) error {
	if err := r.seal(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	out, err := run(ctx, r.binary(), "version") // every release has this command
	if err != nil {
		return fmt.Errorf("the new binary does not run: %w", err)
	}
	line, _, _ := strings.Cut(string(out), "\n")
	next, err := semver.NewVersion(strings.TrimPrefix(line, "Steppe v"))
	if err != nil {
		return fmt.Errorf("the new binary is not Steppe: it gives its version as %.60q", line)
	}
	if next.LessThan(semver.Must(semver.NewVersion(version.Number))) {
		return fmt.Errorf("version %s is older than its %s: to go back, use steppe upgrade -back", next, version.Number)
	}
	b, err := r.describe(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("the new binary does not accept the agent's configuration: %w", err)
	case b.Level < feature.Newest:
		return fmt.Errorf("the new binary is older than its own: it understands feature level %d, not %d", b.Level, feature.Newest)
	case b.Format != datadir.Format:
		return fmt.Errorf("version %s changes the format of the data directory, so there would be no way back: install it by hand", next)
	}
	r.Version = b.Version
	return r.enter(Staged)
}

func (m *Machine) arm(ctx context.Context, r *record) error {
	var s msg.UpkeepStatus
	m.Observe(ctx, &s)
	maps.DeleteFunc(s.Tasks, func(_ string, started int64) bool {
		return started == 0 || time.Since(time.Unix(started, 0)) < settledAge
	})
	r.Working, r.Tasks = s.Working, s.Tasks
	// The watchdog is a new start of this binary, so the files of the configuration must still be valid for it.
	if _, err := run(ctx, self, append(append([]string{}, os.Args[1:]...), "-describe")...); err != nil {
		return fmt.Errorf("the old binary would not start again: %w", err)
	}
	if r.returns() && m.Forget != nil && loadPrevious(m.Config.DataDir).Level < NewestLevel() {
		if err := m.Forget(ctx, 0); err != nil {
			return err
		}
	}
	if err := r.enter(Armed); err != nil {
		return err
	}
	m.restart()
	return nil
}

// accept ends the trial. The new binary saves the snapshot, because the old one and its command may not know of that. The newest feature
// level is not active yet, so the old one can restore it.
func (m *Machine) accept(ctx context.Context, r *record) error {
	if m.SaveSnapshot != nil && r.Phase != Accepted && !r.returns() {
		if err := m.SaveSnapshot(ctx, filepath.Join(m.Config.DataDir, SnapshotFile)); err != nil {
			return fmt.Errorf("cannot save a snapshot: %w", err)
		}
	}
	return r.enter(Accepted)
}

// install leaves the record in place. The next start finds another binary installed, and discards it.
func (r *record) install(ctx context.Context) (err error) {
	if err := r.keepInstalled(); err != nil {
		return fmt.Errorf("cannot keep the old binary: %w", err)
	}
	if r.PackageDigest != "" {
		// The variable keeps the package's script from restarting the service in the middle of this.
		_, err = run(context.WithoutCancel(ctx), "env", "STEPPE_UPGRADE=1", "dpkg", "--force-confold", "--install", r.deb())
	} else if durable.Exists(r.binary()) {
		err = os.Rename(r.binary(), r.Installed)
	}
	if err != nil {
		return err
	}
	if err := durable.SyncDir(filepath.Dir(r.Installed)); err != nil {
		return err
	}
	return verify(r.Installed, r.Digest)
}

func run(ctx context.Context, program string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		return nil, fmt.Errorf("%w: %.600s", cmp.Or(ctx.Err(), err), bytes.TrimSpace(exit.Stderr))
	}
	return out, err
}
