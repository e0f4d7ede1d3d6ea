package firewall

import (
	"errors"
	"maps"
	"net/netip"
	"reflect"
	"slices"

	"github.com/google/nftables"

	"github.com/steppe-project/steppe/internal/seq"
)

// amend takes the installed table from earlier guards and sets to the present ones, in one transaction that touches only what
// differs. Every container has a guard, so a start must not cost a new table.
func (p *Policy) amend(was *PolicyConfig, wereSets [][]netip.Addr) error {
	sameConfig := reflect.DeepEqual(was.Guards, p.config.Guards) && slices.Equal(was.Shortcuts, p.config.Shortcuts)
	if sameConfig && slices.EqualFunc(wereSets, p.sets, slices.Equal) {
		return nil
	}
	t := p.table()
	var written []*nftables.Chain
	var changes []guardChanges
	if !sameConfig {
		p.restamp()
		changes = seq.Map(directionsOf(t), func(d direction) guardChanges { return p.changesOf(d, was.Guards) })
	}
	err := p.run(func(c *nftables.Conn) error {
		errs := []error{
			p.amendSets(c, wereSets),
			chunked(c.SetDeleteElements, shortcutMap(t), shortcutsBut(was.Shortcuts, p.config.Shortcuts)),
			chunked(c.SetAddElements, shortcutMap(t), shortcutsBut(p.config.Shortcuts, was.Shortcuts)),
		}
		for _, change := range changes {
			errs = append(errs, chunked(c.SetDeleteElements, change.jumps, change.goneJumps))
			for _, name := range change.goneChains {
				c.FlushChain(&nftables.Chain{Table: t, Name: name})
				c.DelChain(&nftables.Chain{Table: t, Name: name})
				delete(p.handles, name)
			}
			for name, rules := range change.chains {
				written = append(written, rewriteChain(c, t, name))
				chainsOf(c, t)(name, "", nil, nil, rules...)
			}
			errs = append(errs, chunked(c.SetAddElements, change.jumps, change.newJumps))
		}
		if !sameConfig {
			written = append(written, rewriteChain(c, t, stampChain))
			p.addStamp(c, t)
		}
		return errors.Join(errs...)
	})
	if err != nil {
		return err
	}
	return p.withConn(func(c *nftables.Conn) error {
		found, err := readHandles(c, t, written)
		maps.Copy(p.handles, found)
		return err
	})
}

// rewriteChain makes a chain, or empties it.
func rewriteChain(c *nftables.Conn, t *nftables.Table, name string) *nftables.Chain {
	chain := c.AddChain(&nftables.Chain{Table: t, Name: name})
	c.FlushChain(chain)
	return chain
}

func (p *Policy) amendSets(c *nftables.Conn, was [][]netip.Addr) error {
	var errs []error
	for i, members := range p.sets {
		set := peerSet(p.table(), i)
		var before []netip.Addr
		if i < len(was) {
			before = was[i]
		} else {
			errs = append(errs, c.AddSet(set, nil))
		}
		errs = append(errs, chunked(c.SetDeleteElements, set, membersBut(before, members)), chunked(c.SetAddElements, set, membersBut(members, before)))
	}
	return errors.Join(errs...)
}

// guardChanges is what must change in one direction.
type guardChanges struct {
	jumps               *nftables.Set
	goneJumps, newJumps []nftables.SetElement
	goneChains          []string
	chains              map[string][]rule
}

func (p *Policy) changesOf(d direction, was []Guarded) guardChanges {
	before, now := d.elements(was), d.elements(p.config.Guards)
	out := guardChanges{jumps: d.jumps, goneJumps: jumpsBut(before, now), newJumps: jumpsBut(now, before), chains: map[string][]rule{}}
	earlier := map[string]Guarded{}
	for _, g := range was {
		if d.filter(g) != nil {
			earlier[g.ID] = g
		}
	}
	for _, g := range p.config.Guards {
		if d.filter(g) == nil {
			continue
		}
		old, existed := earlier[g.ID]
		delete(earlier, g.ID)
		sameRules := existed && reflect.DeepEqual(d.filter(old), d.filter(g)) && slices.Equal(old.Routed, g.Routed) &&
			(!g.IsLocal() || slices.Equal(old.Addresses, g.Addresses))
		var refused uint64
		if existed && !sameRules {
			refused = p.count(d.chain(g.ID))
		}
		if !sameRules {
			out.chains[d.chain(g.ID)] = p.guardRules(g, d, refused)
		}
	}
	out.goneChains = seq.Map(seq.SortedKeys(earlier), d.chain)
	return out
}

// jumpsBut returns the elements of a verdict map that another list lacks, or that lead elsewhere there.
func jumpsBut(all, but []nftables.SetElement) []nftables.SetElement {
	chains := make(map[string]string, len(but))
	for _, e := range but {
		chains[string(e.Key)] = e.VerdictData.Chain
	}
	return seq.Select(all, func(e nftables.SetElement) bool { return chains[string(e.Key)] != e.VerdictData.Chain })
}
