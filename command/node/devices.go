package node

import (
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// devices prints the node's devices with their health and users.
func (s *status) devices(o *base.IO, n *model.Node, allocs []*model.Allocation) {
	var rows [][]string
	users := s.deviceUsers(o, allocs)
	if n.NodeResources != nil {
		for _, g := range n.NodeResources.Devices {
			group := g.Vendor + "/" + g.Type + "/" + g.Name
			for _, d := range g.Instances {
				rows = append(rows, []string{group, d.ID, base.YesNo(d.Healthy), base.Dash(users[[2]string{group, d.ID}]), base.Dash(d.HealthDescription)})
				delete(users, [2]string{group, d.ID})
			}
		}
	}
	for _, key := range slices.SortedFunc(maps.Keys(users), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
		rows = append(rows, []string{key[0], key[1], base.YesNo(false), users[key], "no CDI file or device plugin offers it any more"})
	}
	o.Section("Devices", []string{"Device", "ID", "Healthy", "Used By", "Message"}, rows)
}

// deviceUsers names the task that holds each device, by the device's group and id.
func (s *status) deviceUsers(o *base.IO, allocs []*model.Allocation) map[[2]string]string {
	users := map[[2]string]string{}
	for _, a := range allocs {
		if a.ClientTerminal() || a.AllocatedResources == nil {
			continue
		}
		for task, t := range a.AllocatedResources.Tasks {
			for _, g := range t.Devices {
				for _, id := range g.DeviceIDs {
					key := [2]string{g.Vendor + "/" + g.Type + "/" + g.Name, id}
					users[key] = o.Name(a.Namespace, a.JobID) + "/" + task + " (" + base.ShortID(a.ID, s.Verbose) + ")"
				}
			}
		}
	}
	return users
}

// deviceProblems prints the CDI files and device plugins that do not work.
func deviceProblems(o *base.IO, n *model.Node) {
	if problems := n.Attributes[model.AttrDeviceProblems]; problems != "" {
		o.Title("Device Problems")
		for line := range strings.SplitSeq(problems, "\n") {
			o.Print("%s", base.Clean(line))
		}
	}
}
