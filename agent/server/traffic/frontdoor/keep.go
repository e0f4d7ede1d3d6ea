package frontdoor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/server/traffic/frontdoor/provider"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	// tick is the least time between two comparisons of a zone. At two requests each, that is half of Cloudflare's rate limit.
	tick = time.Second
	// recheck is how often a zone is read although nothing has changed, and the longest pause after a failure.
	recheck = 30 * time.Second
	// keepUnused is how long a name outlives its routes. Resolvers remember for long that a name is missing, which a job that
	// is stopped and started again should not suffer.
	keepUnused = time.Hour
	// maxFailures ends a comparison, so that a full zone does not use up a rate limit.
	maxFailures = 5
)

// outcome is the result of a comparison. It is immutable.
type outcome struct {
	index   uint64 // of the zone's row
	at      int64
	problem string
	listing *listing // nil if the zone could not be read
	names   map[string]routing.NameStatus
}

// outcomeOf returns an empty outcome until this version of a zone has been compared. z may be nil.
func (d *Door) outcomeOf(z *routing.Zone) *outcome {
	d.mu.Lock()
	defer d.mu.Unlock()
	if z == nil || d.zones[z.Name] == nil || d.zones[z.Name].index != z.ModifyIndex {
		return &outcome{}
	}
	return d.zones[z.Name]
}

// keeper keeps one zone during a term.
type keeper struct {
	*Door
	busy   atomic.Bool
	zone   *routing.Zone
	access provider.Provider
	last   wanted
	due    time.Time
	pause  time.Duration
	unused map[string]time.Time // since when
}

// keepZones runs while there are zones. A slow provider delays no other.
func (d *Door) keepZones(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	keepers := map[string]*keeper{}
	for snap := d.cfg.Store.Snapshot(); snap.Count(state.TableZones) > 0; snap = d.cfg.Store.Snapshot() {
		for z := range snap.Zones() {
			k := cmp.Or(keepers[z.Name], &keeper{Door: d})
			keepers[z.Name] = k
			if d.isSettled(snap) && k.busy.CompareAndSwap(false, true) {
				running.Go(func() {
					defer k.busy.Store(false)
					k.step(ctx, snap, z, time.Now())
				})
			}
		}
		if !wake.Sleep(ctx, tick) {
			return
		}
	}
}

// isSettled reports whether the records can be written without undoing what the last leader has found out about the links.
func (d *Door) isSettled(snap *state.Snapshot) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Now().After(d.settled) || len(ingressNodes(snap)) < 2
}

// step compares the zone if that is due.
func (k *keeper) step(ctx context.Context, snap *state.Snapshot, z *routing.Zone, now time.Time) {
	w := wantedIn(snap, z, k.cfg.Servers(), k.lastVerdict())
	if z != k.zone {
		k.zone = z
		k.access = nil
	} else if now.Before(k.due) && reflect.DeepEqual(w, k.last) {
		return
	}
	k.last = w
	k.due = now.Add(recheck)
	out := &outcome{index: z.ModifyIndex, at: now.UnixNano(), names: map[string]routing.NameStatus{}}
	err := k.compare(ctx, snap, out, now)
	if err != nil {
		out.problem = alert.Line(err.Error(), alert.MaxText)
		k.pause = retry.Double(k.pause, tick, recheck)
		k.due = now.Add(k.pause)
	}
	if err == nil || errors.Is(err, errHeld) {
		k.pause = 0
	} else if ctx.Err() == nil && out.problem != k.outcomeOf(z).problem {
		k.cfg.Logger.Warn("cannot keep the records of a DNS zone", "zone", z.Name, "error", out.problem)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.zones[z.Name] = out
}

func (k *keeper) compare(ctx context.Context, snap *state.Snapshot, out *outcome, now time.Time) (err error) {
	if held(snap) {
		return errHeld
	}
	if k.access == nil {
		var secret string
		if k.zone.Secret != "" {
			if secret, err = k.cfg.Secrets.OpenText(ctx, k.zone.SecretLabel(), k.zone.Secret); err != nil {
				return fmt.Errorf("its secret cannot be decrypted, so run steppe dns connect again: %w", err)
			}
		}
		if k.access, err = k.provider(k.zone, secret); err != nil {
			return err
		}
	}
	all, err := k.access.List(ctx)
	if err != nil {
		return err
	}
	out.listing = newListing(k.zone, snap.ClusterMetadata().CreateTime, all)
	if err := k.apply(ctx, k.plan(out, now), out); err != nil {
		return err
	}
	if theirs := seq.Select(seq.SortedKeys(k.last.values), out.listing.keptByAnother); len(theirs) > 0 {
		return fmt.Errorf("another cluster keeps %s, which may not lead here. To take a name back, add the TXT record %sNAME with the text %q",
			strings.Join(seq.Abridge(theirs, 3), ", "), markerLabel, handOver)
	}
	if len(k.last.ingress) > 0 {
		return nil
	}
	return errors.New("no node has a working ingress and an address for this zone, so the records stay as they are: see steppe ingress status")
}

// plan returns the changes that the zone needs, and notes the present state of each name.
func (k *keeper) plan(out *outcome, now time.Time) (changes []change) {
	l := out.listing
	names := maps.Clone(k.last.values)
	unused := map[string]time.Time{}
	for _, name := range l.own() {
		if _, used := names[name]; used {
			continue
		}
		unused[name] = cmp.Or(k.unused[name], now)
		if strings.HasPrefix(name, challengeLabel) || now.Sub(unused[name]) >= keepUnused {
			changes = append(changes, l.change(name, nil))
		} else {
			names[name] = k.last.ingress
		}
	}
	k.unused = unused
	for host, why := range k.last.refused {
		out.names[host] = routing.NameStatus{Name: host, Problem: why}
	}
	for name, values := range names { // in random order, so that names which keep failing starve no others
		s := routing.NameStatus{Name: name, Problem: l.obstacle(name)}
		s.Values = seq.Map(l.records(name, "A", "AAAA", "CNAME"), func(r provider.Record) string { return r.Value })
		switch c := l.change(name, values); {
		case s.Problem != "" || len(values) == 0:
		case len(c.add)+len(c.remove) > 0:
			changes = append(changes, c)
		default:
			s.Values = values
		}
		s.Problem = cmp.Or(k.last.refused[name], s.Problem)
		out.names[name] = s
	}
	// Dead addresses go first: that is urgent, and works even in a full zone.
	slices.SortStableFunc(changes, func(a, b change) int { return cmp.Compare(len(a.add)-len(a.remove), len(b.add)-len(b.remove)) })
	return changes
}

// apply writes the changes in batches. After a failure it goes on name by name, as one bad record fails its whole batch.
func (k *keeper) apply(ctx context.Context, changes []change, out *outcome) (last error) {
	for failures := 0; len(changes) > 0 && failures < maxFailures; {
		var add, remove []provider.Record
		count := 0
		for _, c := range changes {
			full := len(add)+len(remove)+len(c.add)+len(c.remove) > provider.MaxChanges
			if count > 0 && (full || failures > 0 || k.zone.Provider == routing.ProviderCommand) {
				break
			}
			add = append(add, c.add...)
			remove = append(remove, c.remove...)
			count++
		}
		if _, err := k.cfg.Host.ReadIndex(ctx); err != nil { // a deposed leader must not write
			return err
		}
		if snap := k.cfg.Store.Snapshot(); held(snap) || snap.Zone(k.zone.Name) != k.zone {
			return errors.New("the connection has changed")
		}
		if err := k.access.Apply(ctx, add, remove); err != nil {
			failures++
			if count == 1 {
				last = fmt.Errorf("%s: %w", changes[0].name, err)
				changes = changes[1:]
			}
			continue
		}
		for _, c := range changes[:count] {
			k.cfg.Logger.Info("changed a name in DNS", "name", c.name, "values", c.values)
			if len(c.values) > 0 {
				out.names[c.name] = routing.NameStatus{Name: c.name, Values: c.values}
			}
		}
		changes = changes[count:]
	}
	return last
}
