package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

func (s *status) list(ctx context.Context, o *base.IO) error {
	q := s.Query()
	q.Params["os"] = strconv.FormatBool(s.os)
	nodes, meta, err := o.Client.Nodes().List(ctx, q)
	if err != nil {
		return err
	}
	defer o.More(meta)
	if done, err := o.Data(s.DataOptions, nodes); done {
		return err
	}
	if s.quiet {
		for _, n := range nodes {
			o.Print("%s", n.ID)
		}
		return nil
	}
	if len(nodes) == 0 {
		o.Print("No nodes")
		return nil
	}
	if slices.ContainsFunc(nodes, func(n *model.NodeListStub) bool { return n.Status == model.NodeStatusDisconnected }) {
		if b, err := o.Client.Cluster().Brake(ctx); err == nil && b.Engaged {
			o.Say("ALARM: %s", b.Alarm)
		}
	}
	slices.SortStableFunc(nodes, func(a, b *model.NodeListStub) int { return strings.Compare(a.Name, b.Name) })
	header := []string{"ID", "Node Pool", "DC", "Name", "Class", "Address", "Version", "Drain", "Eligibility", "Status"}
	if s.os {
		header = append(header, "OS")
	}
	var counts map[string]int
	if s.allocs {
		header = append(header, "Running Allocs")
		if counts, err = running(ctx, o); err != nil {
			return err
		}
	}
	var rows [][]string
	for _, n := range nodes {
		row := []string{
			base.ShortID(n.ID, s.Verbose), n.NodePool, n.Datacenter, n.Name, base.Dash(n.NodeClass), base.Dash(n.Address), base.Dash(n.SteppeVersion),
			base.YesNo(n.Drain), n.SchedulingEligibility, n.Status,
		}
		if s.os {
			row = append(row, base.Dash(n.Attributes["os.name"]))
		}
		if s.allocs {
			row = append(row, fmt.Sprint(counts[n.ID]))
		}
		rows = append(rows, row)
	}
	o.Table(header, rows)
	sayProblems(o, nodes)
	return nil
}

// sayProblems prints a line for each node whose agent announced a planned stop, or that has a problem which prevents placements on it.
func sayProblems(o *base.IO, nodes []*model.NodeListStub) {
	for _, n := range nodes {
		if n.Status == model.NodeStatusAway {
			o.Say("%s is away: %s", base.Clean(n.Name), n.StatusDescription)
		}
		if n.Status != model.NodeStatusReady {
			continue
		}
		if problem := n.Attributes[model.AttrNetworkProblem]; problem != "" {
			o.Say("%s has a problem. Network: %s", base.Clean(n.Name), base.Clean(problem))
		}
		if problem := cmp.Or(n.Attributes[model.AttrDiskProblem], n.Attributes[model.AttrMemoryProblem]); problem != "" {
			o.Say("%s takes no new work: %s", base.Clean(n.Name), base.Clean(problem))
		}
		for _, line := range standing.DriverProblems(n.Drivers) {
			o.Say("%s has a problem. %s", base.Clean(n.Name), base.Clean(line))
		}
	}
}

// running counts the running allocations of every node.
func running(ctx context.Context, o *base.IO) (map[string]int, error) {
	all, _, err := o.Client.Allocations().List(ctx, &api.Query{
		Namespace: model.AllNamespaces, Filter: `ClientStatus == "` + model.ClientRunning + `"`,
	})
	counts := map[string]int{}
	for _, a := range all {
		counts[a.NodeID]++
	}
	return counts, err
}
