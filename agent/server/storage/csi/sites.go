package csi

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// A plugin for local disks has a controller on each node, which knows only that node's volumes and snapshots. To any other it answers
// that there is nothing, and that a deletion has succeeded. CSI does not say which plugins are like that. So every controller that is
// also the node plugin, and has a topology, is trusted only within that topology: its site.

const (
	// sitesAtOnce bounds the calls that ask all sites.
	sitesAtOnce = 16
	// maxPages bounds the pages that are read of one list.
	maxPages = 100
)

// siteOf returns the topology to which a node's controller of a plugin is bound, or nil.
func siteOf(n *model.Node, pluginID string) *model.CSITopology {
	here := n.NodePlugin(pluginID)
	if here == nil || here.NodeInfo == nil || here.AllocID != n.ControllerPlugin(pluginID).AllocID {
		return nil
	}
	if t := here.NodeInfo.AccessibleTopology; t != nil && len(t.Segments) > 0 {
		return t
	}
	return nil
}

// sites returns one healthy controller for each site that reaches v, or only one if that is bound to no site. v may be nil.
// missing is set if a site has no healthy controller, and always if the list is empty.
func sites(snap *state.Snapshot, pluginID string, v *model.CSIVolume) (found []*controller, missing error) {
	healthy, problems := map[string]*controller{}, map[string]string{}
	for n := range seq.Filter(snap.Nodes(state.Range{}), func(n *model.Node) bool { return n.ControllerPlugin(pluginID) != nil }) {
		site := siteOf(n, pluginID)
		c, problem := controllerOn(n, pluginID)
		switch key := fmt.Sprint(site); {
		case site != nil && v != nil && !v.Reaches(site):
		case c == nil && site == nil && n.NodePlugin(pluginID) != nil: // a plugin that does not run has not said where it is
			problems[n.ID] = problem
		case c == nil:
			problems[key] = problem
		case site == nil:
			return []*controller{c}, nil
		default:
			healthy[key] = cmp.Or(healthy[key], c)
		}
	}
	for _, key := range seq.SortedKeys(healthy) {
		found = append(found, healthy[key])
		delete(problems, key)
	}
	if len(found) == 0 {
		_, err := findController(snap, pluginID, v, "")
		return nil, err
	}
	// A node whose plugin is stopped no longer lists it, but its volumes say that there is such a site.
	for other := range snap.CSIVolumes(state.Range{}) {
		if v == nil && other.PluginID == pluginID && !slices.ContainsFunc(found, func(c *controller) bool { return other.Reaches(c.site) }) {
			problems["~"] = "none runs where some of its volumes are"
		}
	}
	if keys := seq.SortedKeys(problems); len(keys) > 0 {
		missing = model.Errorf(model.CodeConflict, "plugin %.128q has a controller for each place, and one cannot be asked (%s). "+
			"If that node is gone for good, run steppe node lost", pluginID, problems[keys[0]])
	}
	return found, missing
}

// askAll calls every controller.
func askAll(all []*controller, ask func(int, *controller) error) error {
	var calls errgroup.Group
	calls.SetLimit(sitesAtOnce)
	for i, c := range all {
		calls.Go(func() error { return ask(i, c) })
	}
	return calls.Wait()
}

// listAll returns one page of the volumes or snapshots of several sites. Its token is the last ID of the page before.
func (h *Handlers) listAll(ctx context.Context, all []*controller, m nodeMethod, r msg.ClientCSIRequest) (*msg.ClientCSIResponse, error) {
	lists := make([]msg.ClientCSIResponse, len(all))
	err := askAll(all, func(i int, c *controller) error {
		next := msg.ClientCSIRequest{Snapshot: new(*r.Snapshot)}
		for range maxPages {
			page, err := h.callController(ctx, c, m, next)
			if err != nil {
				return err
			}
			lists[i].Volumes, lists[i].Snapshots = append(lists[i].Volumes, page.Volumes...), append(lists[i].Snapshots, page.Snapshots...)
			if next.NextToken = page.NextToken; next.NextToken == "" {
				return nil
			}
		}
		return model.Errorf(model.CodeConflict, "the list of plugin %s has more than %d pages on one node", c.pluginID, maxPages)
	})
	if err != nil {
		return nil, err
	}
	out := &msg.ClientCSIResponse{}
	for _, list := range lists {
		out.Volumes, out.Snapshots = append(out.Volumes, list.Volumes...), append(out.Snapshots, list.Snapshots...)
	}
	var afterVolume, afterSnapshot string
	out.Volumes, afterVolume = pageOf(out.Volumes, func(v *model.CSIExternalVolume) string { return v.ExternalID }, r)
	out.Snapshots, afterSnapshot = pageOf(out.Snapshots, func(s *model.CSISnapshot) string { return s.ID }, r)
	out.NextToken = cmp.Or(afterVolume, afterSnapshot)
	return out, nil
}

// pageOf also drops duplicates, because the sites of a cloud's plugin all list the same.
func pageOf[T any](items []T, id func(T) string, r msg.ClientCSIRequest) (page []T, next string) {
	items = slices.DeleteFunc(items, func(item T) bool { return id(item) <= r.NextToken })
	slices.SortFunc(items, func(a, b T) int { return strings.Compare(id(a), id(b)) })
	items = slices.CompactFunc(items, func(a, b T) bool { return id(a) == id(b) })
	if r.PerPage == 0 || len(items) <= r.PerPage {
		return items, ""
	}
	return items[:r.PerPage], id(items[r.PerPage-1])
}

// provisionCopy creates a volume from a snapshot or another volume, at the site that has it. source is nil unless it is a known volume.
func (h *Handlers) provisionCopy(ctx context.Context, v, source *model.CSIVolume, diskName string) error {
	snap := h.cfg.Store.Snapshot()
	all, missing := sites(snap, v.PluginID, &model.CSIVolume{Topologies: requiredTopologies(v)})
	near := func(c *controller) bool { return c.site == nil || source == nil || source.Reaches(c.site) }
	var err error
	// Other sites are tried too, because a cloud's plugin may copy between them.
	for _, c := range append(seq.Select(all, near), slices.DeleteFunc(slices.Clone(all), near)...) {
		if err := c.require(v.CloneID == "" || c.can.SupportsClone, "clone volumes"); err != nil {
			return err
		}
		if err = h.provision(ctx, c, v, diskName); model.CodeOf(err) != model.CodeNotFound {
			return err
		}
	}
	if missing != nil {
		return missing
	}
	return err
}
