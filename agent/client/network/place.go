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

	"github.com/steppe-project/steppe/internal/durable"
)

const (
	// runDir holds the network state. A reboot clears it, along with the networks themselves.
	runDir = "/run/steppe/networks"
	// maxPlaces is the most agents on one machine. The last one's subnet reaches the end of 172.16.0.0/12.
	maxPlaces = 92
	// firstSubnet is the subnet of the first agent on a machine. Further agents take the following subnets.
	firstSubnet = "172.26.64.0/20"
	ownerFile   = "owner"
)

// Place is one agent's slot on the machine: a directory, a bridge name and a subnet. Slots let several agents run
// on a machine, each with its own networks.
type Place struct {
	// Dir is for the plugin's records.
	Dir string
	// Bridge and Subnet are the defaults for an agent that does not configure them.
	Bridge, Subnet string

	lock *os.File // a shared lock on Dir, held while the agent runs
	base string   // the directory of all slots, once the agent has claimed one of them
}

// FindPlace returns the slot (directory, bridge name and subnet) that is reserved on this machine for the agent with the given
// state directory, or claims a free one. A non-root agent gets a private slot, although it cannot create networks.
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
	turn, err := durable.LockDir(base, unix.LOCK_EX) // only one agent at a time chooses a slot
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
			return p, p.claim(base, stateDir)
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
	return free, free.claim(base, stateDir)
}

// reclaim frees the bridge name and subnet that were reserved for an agent whose state directory is gone. It fails if the
// reservation is locked, which means that the agent still runs, in another mount namespace.
func (p *Place) reclaim() bool {
	var err error
	p.lock, err = durable.LockDir(p.Dir, unix.LOCK_EX|unix.LOCK_NB)
	return err == nil && p.Leave() == nil
}

func place(dir string, n int) *Place {
	first := netip.MustParsePrefix(firstSubnet)
	a := first.Addr().As4()
	at := (int(a[0])<<24 | int(a[1])<<16 | int(a[2])<<8) + n<<(32-first.Bits())
	a = [4]byte{byte(at >> 24), byte(at >> 16), byte(at >> 8), 0}
	return &Place{Dir: dir, Bridge: "steppe" + strconv.Itoa(n), Subnet: netip.PrefixFrom(netip.AddrFrom4(a), first.Bits()).String()}
}

// claim reserves the slot for this agent.
func (p *Place) claim(base, stateDir string) error {
	p.base = base
	err := os.MkdirAll(p.Dir, 0o711)
	if err == nil {
		err = os.WriteFile(filepath.Join(p.Dir, ownerFile), []byte(stateDir+"\n"), 0o644)
	}
	if err == nil {
		p.lock, err = durable.LockDir(p.Dir, unix.LOCK_SH)
	}
	if err != nil {
		return fmt.Errorf("folder for networks: %w", err)
	}
	return nil
}

// Close releases the lock when the agent exits. The bridge name and subnet stay reserved for as long as the agent's state directory exists.
func (p *Place) Close() {
	if p.lock != nil {
		p.lock.Close()
		p.lock = nil
	}
}

// Leave frees the agent's bridge name and subnet for reuse, once the agent and its networks are permanently gone. It fails if
// records of a network remain. The plugin's other files go, also one that it was writing when it was stopped.
func (p *Place) Leave() error {
	defer p.Close()
	for _, name := range []string{"records", "namespaces", cniDir} {
		if err := os.Remove(filepath.Join(p.Dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	// Once the owner's file is gone, another agent may claim the slot. So none chooses one until the directory is gone too.
	if p.base != "" {
		turn, err := durable.LockDir(p.base, unix.LOCK_EX)
		if err != nil {
			return err
		}
		defer turn.Close()
	}
	return os.RemoveAll(p.Dir)
}
