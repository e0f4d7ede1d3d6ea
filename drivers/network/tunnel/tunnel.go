// Package tunnel carries the cluster's network between machines, in one WireGuard link: the kernel's if it has one,
// and otherwise wireguard-go in a process of its own.
//
//	t := tunnel.New(dir, log)
//	err := t.Sync(update)
//	repaired, err := t.Reconcile() // every few seconds
//
// Invariants:
//   - A peer's packets are accepted only from its own blocks, and those of the peers that it relays.
//   - The whole range is routed to the link, and to a black hole behind it, so that no packet takes another way.
//   - The link, its peers and its process outlive this process, whose successor goes on with them.
//   - The link outlives its process too. A new one is started at once, and is told where the peers were last seen.
package tunnel

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"net/netip"
	"reflect"
	"sync"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/plugins"
)

// Tunnel keeps the link in step with the peers. It is safe for concurrent use.
type Tunnel struct {
	dir  string
	name string
	log  *slog.Logger

	// work holds the goroutines that watch the process and probe peers. They end with ctx.
	work   sync.WaitGroup
	ctx    context.Context
	cancel context.CancelFunc

	mu       sync.Mutex
	settings plugins.MeshSettings
	peers    map[string]*peer
	relayed  map[string]*peer // peers that are reached through another peer (Via is set)
	// configured is false before the first Sync and after an error. All peers are then written to the device again.
	configured bool
	link       link
	process    *process // nil with the kernel's WireGuard
	control    *wgctrl.Client
	lastRead   time.Time
	measuring  bool
	diverted   string // ID of the last peer whose packets another route diverted from the link
}

// New returns the tunnel of the agent whose networks are kept in dir. It does not change the kernel's state.
func New(dir string, log *slog.Logger) *Tunnel {
	t := &Tunnel{
		dir: dir, name: fmt.Sprintf("%s%08x", firewall.TunnelPrefix, crc32.ChecksumIEEE([]byte(dir))), log: log,
		peers: map[string]*peer{}, relayed: map[string]*peer{},
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// Name returns the name of the link.
func (t *Tunnel) Name() string { return t.name }

// NodeAddress returns a machine's own address in the cluster's network: the second address of the first subnet leased to it.
func NodeAddress(blocks []netip.Prefix) netip.Addr { return blocks[0].Addr().Next() }

// Kernel reports whether the link is the kernel's WireGuard.
func (t *Tunnel) Kernel() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.link.kernel
}

// HasPeersAfter reports whether any peer is left once an update has been applied.
func (t *Tunnel) HasPeersAfter(u *plugins.MeshUpdate) bool {
	if u.Full || len(u.Peers) > 0 {
		return len(u.Peers) > 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	left := len(t.peers)
	for _, id := range u.Removed {
		if t.peers[id] != nil {
			left--
		}
	}
	return left > 0
}

// Sync applies an update to the tunnel. The update must include this machine's subnets (blocks), and leave at least one peer.
// After an error Reconcile tries again.
func (t *Tunnel) Sync(u *plugins.MeshUpdate) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if u.Full || !reflect.DeepEqual(t.settings, u.MeshSettings) {
		t.configured = false
	}
	t.settings = u.MeshSettings
	changed, gone := t.merge(u)
	if !t.configured {
		_, err := t.ensure()
		return err
	}
	err := t.configure(changed, gone)
	t.configured = err == nil
	return err
}

// ensure creates the missing parts of the tunnel, and describes what was missing. The caller holds t.mu.
func (t *Tunnel) ensure() (made []string, err error) {
	if t.ctx.Err() != nil {
		return nil, nil // a newer plugin process owns the link now
	}
	was := t.link
	t.link, made, err = ensureLink(t.name, t.settings)
	if err != nil {
		return nil, err
	}
	if t.link != was {
		t.configured = false
		t.closeControl() // reconnect: the kernel may have just loaded the WireGuard module
	}
	if !t.link.kernel {
		if err := t.ensureProcess(); err != nil {
			return nil, err
		}
	}
	if t.configured {
		return made, nil
	}
	err = t.configureAll()
	t.configured = err == nil
	return made, err
}

// readPausePerPeer spaces out the reads of the device, whose cost grows with its peers.
const readPausePerPeer = 5 * time.Millisecond

// Reconcile undoes other programs' changes to the tunnel since the last Sync, and lists the repairs. It also records the peers'
// current endpoints, and measures the MTU of the paths that are in use.
func (t *Tunnel) Reconcile() ([]string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.peers) == 0 {
		return nil, nil
	}
	repaired, err := t.ensure()
	if err != nil || time.Since(t.lastRead) < time.Duration(len(t.peers))*readPausePerPeer {
		return repaired, err
	}
	device, err := t.read()
	if err != nil {
		return repaired, err
	}
	if len(device.Peers) != len(t.peers)-len(t.relayed) {
		repaired = append(repaired, "the peers of link "+t.name+" were changed")
		t.configured = false
		_, err = t.ensure()
	}
	t.measureDue()
	return repaired, err
}

// Remove deletes the link and the routes to a range, and stops wireguard-go, even if an earlier plugin process created them.
func (t *Tunnel) Remove(addresses netip.Prefix) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.peers)
	clear(t.relayed)
	t.configured = false
	t.link = link{}
	t.closeControl()
	return errors.Join(t.removeProcess(), removeLink(t.name, addresses))
}

// Close stops the background work. The link and its process keep working.
func (t *Tunnel) Close() {
	t.cancel()
	t.mu.Lock()
	if t.process != nil {
		t.process.watch.Close()
	}
	t.closeControl()
	t.mu.Unlock()
	t.work.Wait()
}

func (t *Tunnel) closeControl() {
	if t.control != nil {
		t.control.Close()
		t.control = nil
	}
}

// client returns the client that configures the link, for both kernel WireGuard and wireguard-go. The caller holds t.mu.
func (t *Tunnel) client() (*wgctrl.Client, error) {
	if t.control != nil {
		return t.control, nil
	}
	var err error
	t.control, err = wgctrl.New()
	return t.control, err
}
