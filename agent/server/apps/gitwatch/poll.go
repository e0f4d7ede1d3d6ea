package gitwatch

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"path"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/engine/git"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/repos"
)

const (
	pollInterval = time.Minute
	// hookPause is the least time between two checks of a repository.
	hookPause     = time.Second
	parallelLists = 16
	maxReason     = 1000
)

// pollTask keeps one goroutine for each watched repository, so that a server that hangs delays no other.
func (h *Handlers) pollTask() loop.Task {
	var watchers sync.WaitGroup
	return loop.Task{Tables: []state.Table{state.TableSources}, Interval: pollInterval, Close: watchers.Wait, Run: func(ctx context.Context) error {
		for s := range h.Store.Snapshot().Sources(state.Range{}) {
			if _, running := h.hooks.Load(s.Key()); isPolled(s) && !running {
				hooked := make(chan struct{}, 1)
				h.hooks.Store(s.Key(), hooked)
				watchers.Go(func() { h.watch(ctx, s, hooked) })
			}
		}
		return nil
	}}
}

// isPolled reports whether the leader looks for a source's commits. One that is not watched needs its first.
func isPolled(s *repos.Source) bool { return s.Watch || s.Main.Commit == "" }

func (h *Handlers) watch(ctx context.Context, s *repos.Source, hooked <-chan struct{}) {
	defer h.hooks.Delete(s.Key())
	for ; s != nil && isPolled(s) && ctx.Err() == nil; s = h.Store.Snapshot().SourceOrWatch(s.Namespace, s.App) {
		if !h.Store.Snapshot().SchedulerConfig().RestoreHold {
			_, _ = h.poll(ctx, s, func(c *change, found listing) error { // a write that fails is repeated by the next check
				c.record(found)
				return nil
			})
		}
		wake.Sleep(ctx, hookPause)
		select {
		case <-hooked:
		case <-time.After(pollInterval - hookPause):
		case <-ctx.Done():
		}
	}
}

// hook does not read the body, and does not tell a stranger whether the app exists.
func (h *Handlers) hook(ctx context.Context, r *msg.GitHookRequest) (*msg.Empty, error) {
	refusal := model.Errorf(model.CodeDenied,
		"the webhook's signature is wrong, or the app is not watched: use the address and secret that steppe deploy -watch prints")
	s := h.Store.Snapshot().SourceOrWatch(r.RequestNamespace(), r.Name)
	if s == nil || !s.Watch {
		return nil, refusal
	}
	login, err := h.open(ctx, s)
	mac := hmac.New(sha256.New, []byte(login.HookSecret))
	mac.Write(r.Body)
	signed := hmac.Equal([]byte(r.Signature), hex.AppendEncode(nil, mac.Sum(nil))) || hmac.Equal([]byte(r.Secret), []byte(login.HookSecret))
	if err != nil || !signed {
		return nil, refusal
	}
	if hooked, running := h.hooks.Load(s.Key()); running { // otherwise its first check is yet to come
		wake.Signal(hooked.(chan struct{}))
	}
	return &msg.Empty{}, nil
}

// listing is the result of checking a repository. Without an error, it has the app's own branch, unless the app follows tags.
type listing struct {
	*git.Refs
	hostKey string
	err     error
}

// advance returns the name that the app's branch gets, which has the highest tag if it follows tags. An error says why it stays.
func (l listing) advance(b *repos.Branch) (string, error) {
	last, followsTags := git.ParseTagChoice(b.Name)
	if !followsTags {
		return b.Name, nil
	}
	next, err := l.Highest(last.Pattern)
	if err != nil {
		return b.Name, err
	}
	if next.Below(last) && b.Deployed != "" && l.Tags[next.Tag].Commit != b.Deployed {
		return b.Name, fmt.Errorf("the tag %s is deleted, and the app stays: push a higher one, or go back to %s with steppe deploy REPOSITORY -watch '%s'",
			last.Tag, next.Tag, git.TagChoice{Pattern: last.Pattern})
	}
	return next.String(), nil
}

// headsWith returns the commits of all branches. The app's own is among them even if it is a tag.
func (l listing) headsWith(main *repos.Branch) map[string]string {
	heads := maps.Clone(l.Heads)
	head, _ := l.Head(main.Name) // a deleted tag has no commit
	heads[main.Name] = head.Commit
	return heads
}

// poll checks a repository, and lets edit record the result.
func (h *Handlers) poll(ctx context.Context, of *repos.Source, edit func(*change, listing) error) (*repos.Source, error) {
	unlock, err := h.listing.Lock(ctx, of.Key())
	if err != nil {
		return nil, err
	}
	defer unlock()
	s := h.Store.Snapshot().SourceOrWatch(of.Namespace, of.App)
	if s == nil {
		return nil, repos.NotFound(of.App)
	}
	login, err := h.open(ctx, s)
	found := listing{err: cmp.Or(err, identity.CheckAuthor(h.Store.Snapshot(), s))}
	if found.err == nil {
		found = h.list(ctx, s, login)
	}
	return h.update(ctx, s, func(c *change) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return edit(c, found)
	})
}

// remoteOf returns a source's repository, with its login and the limits on its addresses.
func (h *Handlers) remoteOf(s *repos.Source, login repos.Credentials) (*git.Remote, error) {
	remote, err := git.Parse(s.Repository)
	if err != nil {
		return nil, err
	}
	snap := h.Store.Snapshot()
	trusted := s.Managed || snap.ACLSettings() == nil
	if ns := snap.Namespace(s.Namespace); ns != nil && !trusted && ns.BackendViolation(remote.URL.Hostname()) != "" {
		return nil, errors.New(ns.BackendViolation(remote.URL.Hostname()))
	}
	remote.Login, remote.HostKey = login, s.HostKey
	remote.Dialer.Control = func(_, address string, _ syscall.RawConn) error {
		return checkAddress(snap, h.Servers(), address, trusted)
	}
	return remote, nil
}

func (h *Handlers) list(ctx context.Context, s *repos.Source, login repos.Credentials) listing {
	remote, err := h.remoteOf(s, login)
	if err != nil {
		return listing{err: err}
	}
	release, err := h.slots.Acquire(ctx, s.Namespace)
	if err != nil {
		return listing{err: err}
	}
	defer release()
	refs, err := remote.List(ctx)
	if _, followsTags := git.ParseTagChoice(s.Main.Name); err == nil && !followsTags {
		_, err = refs.Head(cmp.Or(s.Main.Name, refs.Default))
	}
	return listing{refs, remote.HostKey, err}
}

// clusterRanges returns the addresses of services and containers.
func clusterRanges(snap *state.Snapshot) (ranges []string) {
	var whole netip.Prefix
	if services := snap.ServiceNetwork(); services != nil {
		ranges = append(ranges, services.Range)
	}
	if mesh := snap.MeshConfig(); mesh != nil {
		ranges = append(ranges, mesh.Range)
		whole, _ = netip.ParsePrefix(mesh.Range)
	}
	for n := range snap.Nodes(state.Range{}) {
		subnet, err := netip.ParsePrefix(n.Attributes["network.bridge.subnet"])
		if covered := whole.Contains(subnet.Addr()) && whole.Bits() <= subnet.Bits(); err == nil && !covered {
			ranges = append(ranges, subnet.String())
		}
	}
	slices.Sort(ranges)
	return slices.Compact(ranges)
}

// checkAddress keeps the leader, for which no network policy holds, from what a task could not reach. It sees the address
// that a name has resolved to.
func checkAddress(snap *state.Snapshot, servers []string, address string, trusted bool) error {
	if err := git.CheckAddress(address, clusterRanges(snap)); err != nil {
		return err
	}
	to, _ := netip.ParseAddrPort(address)
	ip := to.Addr().Unmap().WithZone("")
	machines := snap.MachineAddresses(servers)
	own, err := net.InterfaceAddrs()
	for _, a := range own {
		machines = append(machines, path.Dir(a.String())) // without the length of its prefix
	}
	if !trusted && slices.Contains(machines, ip.String()) && !slices.Contains([]uint16{22, 80, 443}, to.Port()) {
		return errors.New("on the cluster's own machines, ports other than 22, 80 and 443 need a management token")
	}
	return err
}

// record brings a source in line with its repository's branches.
func (c *change) record(found listing) {
	wasDown := c.Problem != ""
	c.HostKey, c.Problem = cmp.Or(c.HostKey, found.hostKey), ""
	if found.err != nil {
		c.Problem = alert.Line(found.err.Error(), maxReason)
		if c.Main.Commit+c.Main.Deployed == "" { // a server answers a wrong path as it does a key that it lacks
			c.Problem += fmt.Sprintf(" (if the address is wrong: steppe git delete -namespace %s %s)", c.Namespace, c.App)
		}
		return
	}
	c.Main.Name = cmp.Or(c.Main.Name, found.Default)
	name, held := found.advance(&c.Main)
	c.Main.Name = name
	heads := found.headsWith(&c.Main)
	c.choosePreviews(heads)
	for _, b := range c.Branches() {
		if b == &c.Main && held != nil {
			c.Problem = alert.Line(held.Error(), maxReason)
			continue
		}
		lost := b.Status == repos.Deployed && c.snap.Namespace(b.Namespace) == nil                   // a restore can take a preview away
		isBack := c.Files != nil && b.Status == repos.Failed && b.Attempts >= maxAttempts && wasDown // its server, for all attempts
		if lost || isBack || b.Reason == c.stoppedReason() && c.appRuns() || b.Commit != heads[b.Name] {
			c.want(b, heads[b.Name])
		}
	}
}
