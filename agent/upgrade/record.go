// Package upgrade replaces an agent's binary and reboots its machine, on the orders of root on a server.
//
//	receiving → staged → armed → trying → running → accepted → (installed)
//	                               └─────────┴─► failed
//
// Invariants:
//
//   - The installed binary stays as it is until the last step. So whatever starts the agent, also after a power cut, starts
//     a binary that is known to work. That one reads the record, and runs the new binary as its child (Supervise).
//   - Going back needs no free space and no other machine.
//   - The replaced binary is kept until the next upgrade. A return to it is an upgrade like any other.
//   - The agent's process keeps its id, so a service manager notices nothing.
//   - An old binary and a new one share the record, the signal, the exit code and the variable of the environment.
package upgrade

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model/feature"
)

// The phases of a machine's upgrade.
const (
	Receiving = "receiving"
	Staged    = "staged"   // the files have passed their checks
	Armed     = "armed"    // the next start tries the new binary
	Trying    = "trying"   // it has been started once
	Running   = "running"  // it has become healthy
	Accepted  = "accepted" // the watchdog no longer goes back
	Failed    = "failed"
)

const recordFile = "upgrade.json"

// record is the state of a machine's upgrade. Without one, its phase is "".
type record struct {
	path string

	Phase, Failure string
	// ID tells apart the files of agents that share a binary.
	ID                             string
	Installed, InstalledDigest     string
	Version, Digest, PackageDigest string
	Timeout                        time.Duration
	// InstalledLevel is the newest feature level of the installed binary.
	InstalledLevel feature.Level
	// Working and Tasks are from the old agent's last status.
	Working []string
	Tasks   map[string]int64
}

func load(dataDir string) (*record, error) {
	r := &record{path: filepath.Join(dataDir, recordFile)}
	text, err := durable.ReadFile(r.path)
	if text == nil || err != nil {
		return r, err
	}
	if err := json.Unmarshal(text, r); err != nil {
		return &record{path: r.path}, fmt.Errorf("%s is damaged; delete it: %w", r.path, err)
	}
	return r, nil
}

func (r *record) enter(phase string) error {
	r.Phase = phase
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return durable.WriteFile(r.path, text, 0o600)
}

// dir lies beside the installed binary, because programs may run from there, and installing is then a rename.
func (r *record) dir() string {
	return filepath.Join(filepath.Dir(r.Installed), ".steppe-"+filepath.Base(r.ID))
}

func (r *record) binary() string { return filepath.Join(r.dir(), "steppe") }

func (r *record) deb() string { return filepath.Join(r.dir(), "steppe.deb") }

func (r *record) removeFiles() error {
	if r.Phase == "" {
		return nil
	}
	return remove(r.binary(), r.deb(), r.dir())
}

func (r *record) discard() error { return errors.Join(r.removeFiles(), remove(r.path)) }

// Discard removes what upgrades have left of an agent that is stopped.
func Discard(dataDir string) error {
	r, _ := load(dataDir) // a damaged record goes too
	return errors.Join(r.discard(), discardPrevious(dataDir), remove(filepath.Join(dataDir, SnapshotFile)))
}

func remove(paths ...string) error {
	for _, path := range paths {
		err := os.Remove(path)
		if err == nil {
			err = durable.SyncDir(filepath.Dir(path))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// DigestOf returns the SHA-256 of a file, as sha256sum prints it.
func DigestOf(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, f)
	return hex.EncodeToString(sum.Sum(nil)), err
}

func verify(path, want string) error {
	got, err := DigestOf(path)
	if err == nil && got != want {
		return fmt.Errorf("%s has the SHA-256 %.12s, not %.12s", path, got, want)
	}
	return err
}

const (
	self = "/proc/self/exe"
	// trialVariable gives the watchdog's child the digest of its binary.
	trialVariable = "STEPPE_ON_TRIAL"
)

var trialDigest = sync.OnceValue(func() string {
	defer os.Unsetenv(trialVariable) // tasks must not inherit it
	return os.Getenv(trialVariable)
})

// OnTrial reports whether this process is a new binary under the watchdog.
func OnTrial() bool { return trialDigest() != "" }

var ownDigest = sync.OnceValues(func() (string, error) {
	if OnTrial() {
		return trialDigest(), nil
	}
	return DigestOf(self)
})
