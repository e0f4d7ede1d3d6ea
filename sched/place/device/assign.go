package device

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/place/inuse"
)

// maxTries limits the backtracking search for device groups. Real jobs have few requests, and nodes have few
// groups.
const maxTries = 4096

// Grant is the devices assigned to one request of a task.
type Grant struct {
	Task   string
	Device *model.AllocatedDeviceResource
}

// Assign chooses devices for all requests, skipping the devices in used. If a request cannot be met, its name is
// returned as lack.
func Assign(groups []Group, used []Use, asks []Ask) (granted []Grant, lack string) {
	s := &search{groups: groups, used: used, asks: asks, granted: make([]Grant, 0, len(asks))}
	if s.from(0) {
		return s.granted, ""
	}
	return nil, s.lack
}

// Fits returns the name of a request that cannot be met, or "" if all can.
func Fits(groups []Group, used []Use, asks []Ask) (lack string) {
	_, lack = Assign(groups, used, asks)
	return lack
}

// search is a backtracking search for device groups that satisfy all requests.
type search struct {
	groups  []Group
	used    []Use
	asks    []Ask
	granted []Grant
	taken   []string // keys of devices
	deepest int
	lack    string
	tries   int
}

// from tries to satisfy request i and all later ones.
func (s *search) from(i int) bool {
	if i == len(s.asks) {
		return true
	}
	a := &s.asks[i]
	if i >= s.deepest {
		s.deepest, s.lack = i, a.Name
	}
	for _, g := range s.candidates(a) {
		ids := s.free(g, a.Count)
		s.tries++
		if len(ids) < a.Count || s.tries > maxTries {
			continue
		}
		grants, taken := len(s.granted), len(s.taken)
		s.granted = append(s.granted, Grant{a.Task, &model.AllocatedDeviceResource{Vendor: g.Vendor, Type: g.Type, Name: g.Name, DeviceIDs: ids}})
		for _, id := range ids {
			s.taken = append(s.taken, g.key+id)
		}
		if s.from(i + 1) {
			return true
		}
		s.granted, s.taken = s.granted[:grants], s.taken[:taken]
	}
	return false
}

// candidates returns the device groups that match a request, most preferred first.
func (s *search) candidates(a *Ask) []*Group {
	var out []*Group
	for i := range s.groups {
		if g := &s.groups[i]; a.matchesName(g.NodeDeviceResource) && a.unmet(g.NodeDeviceResource) == nil {
			out = append(out, g)
		}
	}
	if len(a.affinities) > 0 {
		slices.SortStableFunc(out, func(x, y *Group) int {
			return cmp.Compare(a.affinityScore(y.NodeDeviceResource), a.affinityScore(x.NodeDeviceResource))
		})
	}
	return out
}

// free returns up to n healthy, unused devices of a group.
func (s *search) free(g *Group, n int) []string {
	var out []string
	for _, id := range g.healthy {
		if len(out) == n {
			break
		}
		if k := g.key + id; !inuse.Has(s.used, k) && !slices.Contains(s.taken, k) {
			out = append(out, id)
		}
	}
	return out
}
