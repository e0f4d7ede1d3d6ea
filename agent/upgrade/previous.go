package upgrade

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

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

// Returning reports whether the machine is on its way back to its previous binary.
func Returning(dataDir string) bool {
	r, _ := load(dataDir) // a damaged record starts nothing
	return r.returns() && r.Phase != Failed
}

func (r *record) returns() bool { return strings.HasSuffix(r.Version, returnMark) }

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
	if err := discardPrevious(dataDir); err != nil || r.returns() {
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
	if p.Digest != req.Digest || req.Digest == "" {
		return errors.New("it does not have its previous binary any more")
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
