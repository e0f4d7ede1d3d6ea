package upgrade

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model/feature"
)

const (
	previousFile = "previous.json"
	// SnapshotFile is where a server saves the cluster's state before it gives up its old binary, in its data directory.
	SnapshotFile = "before-upgrade.snap"
	// returnMark follows the version in the record of a return to the previous binary. That binary does not know of returns, but
	// keeps and reports the version.
	returnMark = " (back)"
)

// Returns reports whether a machine's upgrade is a return to its previous binary.
func Returns(s *msg.UpkeepStatus) bool { return strings.HasSuffix(s.NextVersion, returnMark) }

// previous describes the binary that the last upgrade has replaced.
type previous struct {
	Path, Digest string
	Level        feature.Level
	// ReplacedBy is the digest of its successor. Once another binary is installed, it is of no use.
	ReplacedBy string
}

// loadPrevious returns the zero value if there is no such binary.
func loadPrevious(dataDir string) (p previous) {
	text, _ := os.ReadFile(filepath.Join(dataDir, previousFile))
	if json.Unmarshal(text, &p) != nil {
		return previous{}
	}
	return p
}

func discardPrevious(dataDir string) error {
	return remove(loadPrevious(dataDir).Path, filepath.Join(dataDir, previousFile))
}

// keepInstalled gives the installed binary a second name, before it is replaced.
func (r *record) keepInstalled() error {
	dataDir := filepath.Dir(r.path)
	if verify(r.Installed, r.InstalledDigest) != nil { // the order is repeated
		return nil
	}
	if err := discardPrevious(dataDir); err != nil || strings.HasSuffix(r.Version, returnMark) {
		return err
	}
	p := previous{Path: r.dir() + "-previous", Digest: r.InstalledDigest, Level: r.InstalledLevel, ReplacedBy: r.Digest}
	text, err := json.Marshal(p)
	if err == nil {
		err = durable.WriteFile(filepath.Join(dataDir, previousFile), text, 0o600)
	}
	if err != nil {
		return err
	}
	return os.Link(r.Installed, p.Path)
}

// previous returns the binary that this one has replaced, or the zero value if that is not there.
func (m *Machine) previous(own string) previous {
	if p := loadPrevious(m.Config.DataDir); p.ReplacedBy == own && !OnTrial() && durable.Exists(p.Path) {
		return p
	}
	return previous{}
}

// stagePrevious begins an upgrade to the previous binary, which then goes through the same trial as a new one.
func (m *Machine) stagePrevious(ctx context.Context, old *record, req *msg.UpkeepRequest, own string) error {
	p := m.previous(own)
	var s msg.UpkeepStatus
	m.Observe(ctx, &s)
	switch {
	case p.Digest != req.Digest || req.Digest == "":
		return errors.New("it does not have its previous binary any more")
	case feature.Level(s.Level) > p.Level:
		return fmt.Errorf("the cluster has risen to feature level %d, which the previous version cannot read: only the snapshot %s leads back, "+
			"as the manual's page on upgrading describes", s.Level, filepath.Join(m.Config.DataDir, SnapshotFile))
	}
	r, err := m.begin(old, req, own)
	if err != nil {
		return err
	}
	if err := os.Link(p.Path, r.binary()); err != nil {
		return err
	}
	if err := r.seal(); err != nil {
		return err
	}
	b, err := r.describe(ctx)
	if err != nil {
		return fmt.Errorf("the previous binary does not accept the agent's configuration: %w", err)
	}
	r.Version = b.Version + returnMark
	return r.enter(Staged)
}

// InstallTime returns when the binary that runs got its place, or zero if that is unknown. Unlike the time of its last write, which
// packages and archives bring along, the time of its inode's last change cannot be earlier.
func InstallTime() time.Time {
	var info unix.Stat_t
	if unix.Stat(self, &info) != nil {
		return time.Time{}
	}
	return time.Unix(info.Ctim.Unix())
}
