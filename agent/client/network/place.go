package network

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// runDir is emptied by a boot, as the kernel's networks are.
	runDir = "/run/steppe/networks"
	// maxPlaces bounds the agents of one machine: the last one's range ends with 172.16.0.0/12.
	maxPlaces = 92
	// firstSubnet is the range of a machine's only agent; further ones take the next.
	firstSubnet = "172.26.64.0/20"
	ownerFile   = "owner"
)

// Place is where the bridge of one agent is: several agents may run on a machine, each
// with networks of its own.
type Place struct {
	// Dir is for the plugin's records.
	Dir string
	// Bridge and Subnet are what the agent uses if its operator says nothing.
	Bridge, Subnet string

	lock *os.File // shared, on Dir: the agent runs
}

// FindPlace finds the place of the agent whose state lies in stateDir, or takes a free
// one. A process that is not root has one too, and no use for it.
func FindPlace(stateDir string) (*Place, error) {
	if os.Geteuid() != 0 {
		return place(filepath.Join(stateDir, "network"), 0), nil
	}
	return findPlace(runDir, stateDir)
}

func findPlace(base, stateDir string) (*Place, error) {
	if err := os.MkdirAll(base, 0o711); err != nil {
		return nil, fmt.Errorf("folder for networks: %w", err)
	}
	turn, err := lockDir(base, unix.LOCK_EX) // agents choose one after the other
	if err != nil {
		return nil, fmt.Errorf("folder for networks: %w", err)
	}
	defer turn.Close()
	var free *Place
	var orphans []*Place
	for n := range maxPlaces {
		p := place(filepath.Join(base, strconv.Itoa(n)), n)
		text, err := os.ReadFile(filepath.Join(p.Dir, ownerFile))
		switch owner := strings.TrimSpace(string(text)); {
		case errors.Is(err, fs.ErrNotExist):
			free = cmp.Or(free, p)
		case err != nil:
			return nil, fmt.Errorf("folder for networks: %w", err)
		case owner == stateDir:
			return p, p.claim(stateDir)
		default:
			if _, err := os.Stat(owner); errors.Is(err, fs.ErrNotExist) {
				orphans = append(orphans, p)
			}
		}
	}
	for _, p := range orphans {
		if free == nil && p.reclaim() {
			free = p
		}
	}
	if free == nil {
		return nil, fmt.Errorf("%d agents of this machine have networks already: remove those that are gone from %s", maxPlaces, base)
	}
	return free, free.claim(stateDir)
}

func lockDir(dir string, how int) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), how); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// reclaim frees the place of an agent whose state directory is gone. The lock tells of an
// agent that runs with another view of the file system.
func (p *Place) reclaim() bool {
	var err error
	p.lock, err = lockDir(p.Dir, unix.LOCK_EX|unix.LOCK_NB)
	return err == nil && p.Leave() == nil
}

func place(dir string, n int) *Place {
	first := netip.MustParsePrefix(firstSubnet)
	a := first.Addr().As4()
	at := (int(a[0])<<24 | int(a[1])<<16 | int(a[2])<<8) + n<<(32-first.Bits())
	a = [4]byte{byte(at >> 24), byte(at >> 16), byte(at >> 8), 0}
	return &Place{Dir: dir, Bridge: "steppe" + strconv.Itoa(n), Subnet: netip.PrefixFrom(netip.AddrFrom4(a), first.Bits()).String()}
}

// claim makes the place this agent's.
func (p *Place) claim(stateDir string) error {
	err := os.MkdirAll(p.Dir, 0o711)
	if err == nil {
		err = os.WriteFile(filepath.Join(p.Dir, ownerFile), []byte(stateDir+"\n"), 0o644)
	}
	if err == nil {
		p.lock, err = lockDir(p.Dir, unix.LOCK_SH)
	}
	if err != nil {
		return fmt.Errorf("folder for networks: %w", err)
	}
	return nil
}

// Close says that the agent ends. The place stays its own while its state directory exists.
func (p *Place) Close() {
	if p.lock != nil {
		p.lock.Close()
		p.lock = nil
	}
}

// Leave gives the place up: the agent and its networks are gone for good. What is left of
// a network keeps it.
func (p *Place) Leave() error {
	defer p.Close()
	for _, dir := range []string{"records", "namespaces", "."} {
		if dir == "." {
			for _, file := range []string{"common.json", "services.json", "turn", ownerFile} {
				if err := os.Remove(filepath.Join(p.Dir, file)); err != nil && !errors.Is(err, fs.ErrNotExist) {
					return err
				}
			}
		}
		if err := os.Remove(filepath.Join(p.Dir, dir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
