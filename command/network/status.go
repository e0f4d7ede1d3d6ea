package network

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/mesh"
)

// mostTabulated is the largest number of nodes for which every pair of nodes is listed.
const mostTabulated = 10

var statusCommand = &base.Command{
	Name: "network status", Synopsis: "Test the links between nodes, and show what is not encrypted", Args: "[NODE]", MaxArgs: 1,
	Long: `Shows the network's settings and nodes, and has the nodes test their tunnels, ` +
		`from a container's network on one node to one on the other. Each pair has its last handshake, round trip and MTU, ` +
		`and the node that relays its packets if one does. With more than 10 nodes only the pairs that fail are listed, unless you give -verbose. ` +
		`With more than 100, each node tests a sample. With NODE, that node tests all of its links.
The last part names the nodes and jobs that the network does not cover, whose traffic between nodes is in the clear. ` +
		`The exit code is 1 if a pair fails or a node cannot be asked.`,
	Example: "steppe network status\nsteppe network status worker-3 -json",
	New:     base.WithData(runStatus),
}

func runStatus(ctx context.Context, o *base.IO, args []string, data base.DataOptions) error {
	only := ""
	if len(args) > 0 {
		n, err := o.Node(ctx, args[0])
		if err != nil {
			return err
		}
		only = n.ID
	}
	return showStatus(ctx, o, o.Client.Network(), only, data)
}

// showStatus tests and prints the whole network or, if the argument "only" is a node ID, just that node's links.
func showStatus(ctx context.Context, o *base.IO, api cluster, only string, data base.DataOptions) error {
	status, err := api.Status(ctx)
	if err != nil {
		return err
	}
	s := survey{Links: []link{}, Silent: map[string]string{}}
	if status.Config.Active() {
		s.run(ctx, api, status, only)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if only != "" {
		status.Nodes = slices.DeleteFunc(status.Nodes, func(n *mesh.NodeStatus) bool { return n.ID != only })
		status.Uncovered.Nodes = slices.DeleteFunc(status.Uncovered.Nodes, func(n *mesh.UncoveredNode) bool { return n.ID != only })
		status.Uncovered.Jobs = status.Uncovered.Jobs[:0] // the job counts are for the whole cluster, so omit them for a single node
	}
	done, err := o.Data(data, struct {
		*mesh.Status
		survey
	}{status, s})
	if !done {
		printSettings(o, &status.Config)
	}
	if !done && status.Config.Active() {
		printNodes(o, status.Nodes)
		printLinks(o, &s, data.Verbose || len(status.Testable()) <= mostTabulated, status.Config.Port)
		printUncovered(o, &status.Uncovered)
	}
	if err == nil && len(s.failing())+len(s.Silent) > 0 {
		return &base.Exit{Code: base.ExitError}
	}
	return err
}

func printSettings(o *base.IO, c *mesh.Config) {
	mtu := "found by the nodes"
	if c.MTU != 0 {
		mtu = fmt.Sprintf("at most %d", c.MTU)
	}
	o.Fields("Mode", c.Mode, "Range", c.Range, "Port", fmt.Sprintf("%d/udp", c.Port), "MTU", mtu)
	switch c.Mode {
	case mesh.Off:
		o.Print("\nTraffic between nodes is in the clear, through published ports. To test the network and turn it on: steppe network enable")
	case mesh.Trial:
		o.Print("\nThe tunnels are being tested, and no task uses them. If steppe network enable no longer runs, run it again, or steppe network disable.")
	}
}

func printNodes(o *base.IO, nodes []*mesh.NodeStatus) {
	o.Section("Nodes", []string{"Name", "Status", "Blocks", "Address", "NAT", "Aliases", "Problem"}, base.Rows(nodes, func(n *mesh.NodeStatus) []string {
		return []string{n.Name, n.Status, base.Dash(strings.Join(n.Blocks, ", ")), base.Dash(n.Address),
			base.Dash(n.NAT), strconv.Itoa(n.Aliases), base.Dash(n.Problem)}
	}))
}

// printLinks lists the test results for all pairs of nodes, or only for the failing pairs.
func printLinks(o *base.IO, s *survey, all bool, port int) {
	o.Title("Links")
	if len(s.Links)+len(s.Silent) == 0 {
		o.Print("There is none to test: a link needs two ready nodes that have joined.")
		return
	}
	shown := s.failing()
	if all {
		shown = s.pairs()
	}
	if len(shown) > 0 {
		o.Table([]string{"From", "To", "Handshake", "Round Trip", "MTU", "Path"}, base.Rows(shown, s.row))
	}
	if len(s.Links) > 0 {
		o.Print("%s", s.summary())
	}
	if len(s.Silent) > 0 {
		o.Print("%s", listed(s.silences(), "\n"))
	}
	if remedy := s.remedy(port); remedy != "" {
		o.Print("%s", remedy)
	}
}

func (s *survey) row(l link) []string {
	row := []string{s.names[l.From], s.names[l.NodeID], base.Ago(l.Handshake)}
	if !l.works() {
		return append(row, "-", "-", "failed: "+l.Problem)
	}
	path := "direct"
	if l.Via != "" {
		path = "through " + cmp.Or(s.names[l.Via], l.Via)
	}
	if l.Problem != "" {
		path += ": " + l.Problem
	}
	return append(row, fmt.Sprintf("%.2f ms", float64(l.RoundTrip)/float64(time.Millisecond)), strconv.Itoa(l.MTU), path)
}

func printUncovered(o *base.IO, u *mesh.Uncovered) {
	rows := seq.Map(u.Nodes, func(n *mesh.UncoveredNode) []string { return []string{"node " + n.Name, n.Reason} })
	for _, j := range u.Jobs {
		rows = append(rows, []string{fmt.Sprintf("job %s (%s)", o.Name(j.Namespace, j.JobID), english.Plural(j.Allocations, "allocation", "")), j.Reason})
	}
	o.Section("Not covered", []string{"What", "Why"}, rows)
	if len(rows) > 0 {
		o.Print("Their traffic between nodes is in the clear.")
	}
}
