package network

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/engine/poll"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/mesh"
)

const (
	// joinPatience is how long the command waits for another node to join, counted from the most recent join.
	joinPatience = 30 * time.Second
	pollEvery    = 250 * time.Millisecond
	// Links are tested in several rounds, because one may fail at first while the nodes are still learning of each other.
	rounds     = 3
	roundPause = time.Second
	// writePatience bounds a change of the settings, which Ctrl-C does not interrupt.
	writePatience = 20 * time.Second
)

var enableCommand = &base.Command{
	Name: "network enable", Synopsis: "Test and turn on the encrypted network between nodes", StopsSlowly: true,
	Long: `Sets up WireGuard tunnels between the nodes, and tests every pair of them, or a sample if there are more than 100 nodes. ` +
		`If all work, it turns the network on: every allocation with a network of its own then has an address that works on all nodes. ` +
		`No task is restarted, but namespaces and Compose projects are then closed to each other.
If a node has a problem or a pair fails, the command says what to do, turns the network off again and exits with 1. ` +
		`Ctrl-C turns it off too. Nodes that cannot take part are named, and go on using published ports.
If the network is on, the command changes its port or MTU, and goes back to the previous ones if the test fails. ` +
		`The range can only change while the network is off. Settings that you do not give stay as they are.`,
	Example: "steppe network enable\nsteppe network enable -range 172.28.0.0/15 -port 51820",
	New:     func() base.Runner { return &enable{} },
}

type enable struct {
	given mesh.Config
	force bool
	flags *flag.FlagSet
}

func (c *enable) Flags(fs *flag.FlagSet) {
	c.flags = fs
	fs.StringVar(&c.given.Range, "range", "", "The IPv4 `range` of the network, from /8 to /23. Each node takes a /24. At first it is "+mesh.DefaultRange+".")
	fs.IntVar(&c.given.Port, "port", 0, fmt.Sprintf("The UDP `port` of the tunnel on every node. At first it is %d.", mesh.DefaultPort))
	fs.IntVar(&c.given.MTU, "mtu", 0, "The largest packet inside the tunnel, in `bytes`. With 0, the nodes find it.")
	fs.BoolVar(&c.force, "force", false, "Turn the network on even if the test fails. Services are then out of reach between the nodes that failed.")
}

// wanted returns the current network settings, overridden by the options that were given.
func (c *enable) wanted(now mesh.Config) mesh.Config {
	if base.Given(c.flags, "range") {
		now.Range = c.given.Range
	}
	if base.Given(c.flags, "port") {
		now.Port = c.given.Port
	}
	if base.Given(c.flags, "mtu") {
		now.MTU = c.given.MTU
	}
	if !now.InUse() {
		now.Mode = mesh.Trial
	}
	return now
}

func (c *enable) Run(ctx context.Context, o *base.IO, _ []string) error {
	return c.run(ctx, o, o.Client.Network())
}

func (c *enable) run(ctx context.Context, o *base.IO, api cluster) error {
	before, err := api.Status(ctx)
	if err != nil {
		return err
	}
	wanted := c.wanted(before.Config)
	if err := wanted.Validate(); err != nil {
		return err
	}
	if before.Config.InUse() && wanted.Port != before.Config.Port {
		o.Say("Connections between nodes stall while the port changes. Where the new one does not work, that lasts until the test has failed.")
	}
	tried, err := set(ctx, api, wanted)
	if err != nil {
		return err
	}
	o.Say("Testing the network %s on UDP port %d.", tried.Range, tried.Port)
	err = test(ctx, o, api)
	if errors.Is(err, errFailed) && c.force {
		o.Say("Going on because of -force.")
		err = nil
	}
	if err == nil {
		on := *tried
		on.Mode = mesh.On
		_, err = set(ctx, api, on)
	}
	if err != nil {
		return goBack(ctx, o, api, before.Config, *tried, err)
	}
	o.Print("The network is on. steppe network status shows its links, and what it does not cover.")
	return nil
}

// set changes the network settings even if ctx has ended, so that the command always knows which settings are in effect.
func set(ctx context.Context, api cluster, c mesh.Config) (*mesh.Config, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), writePatience)
	defer cancel()
	return api.Set(ctx, c)
}

// goBack undoes a failed change: it restores the previous settings if the network was on before, and otherwise turns it off. It
// returns the command's error.
func goBack(ctx context.Context, o *base.IO, api cluster, before, tried mesh.Config, cause error) error {
	outcome := "The network stays on, with its previous settings."
	if !before.InUse() {
		before.Mode = mesh.Off
		outcome = "The network is off, with its previous settings, and tasks go on as before."
	}
	if err := restore(ctx, api, before, tried); err != nil {
		outcome = fmt.Sprintf("The settings could not be put back: %v\nsteppe network status shows them, and steppe network disable turns the network off.",
			err)
	}
	o.Say("%s", outcome)
	if errors.Is(cause, errFailed) {
		return &base.Exit{Code: base.ExitError, Text: "Remove the cause and run this command again, or give -force."}
	}
	return cause
}

// restore replaces the settings that failed the test with the previous ones. The address range is changed in a separate step,
// once the network is off.
func restore(ctx context.Context, api cluster, before, tried mesh.Config) error {
	first := before
	first.Range, first.ModifyIndex = tried.Range, tried.ModifyIndex
	now, err := set(ctx, api, first)
	if err == nil && now.Range != before.Range {
		now.Range = before.Range
		_, err = set(ctx, api, *now)
	}
	return err
}

var errFailed = errors.New("the network's test has failed")

// test waits for the nodes to join, tests their links and prints the result. It returns errFailed if something does
// not work.
func test(ctx context.Context, o *base.IO, api cluster) error {
	status, err := awaitNodes(ctx, api)
	if err != nil {
		return err
	}
	var s survey
	for round := 1; ; round++ {
		s.run(ctx, api, status, "")
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if len(faults(status, &s)) == 0 || round == rounds {
			break
		}
		if !wake.Sleep(ctx, roundPause) {
			return ctx.Err()
		}
		if status, err = api.Status(ctx); err != nil {
			return err
		}
	}
	sayUntested(o, status)
	if len(s.Links) > 0 {
		o.Say("%s", s.summary())
	}
	found := faults(status, &s)
	if len(found) == 0 {
		return nil
	}
	o.Say("The test has failed:\n  %s", listed(found, "\n  "))
	if remedy := s.remedy(status.Config.Port); remedy != "" && !slices.ContainsFunc(status.Nodes, troubled) {
		o.Say("%s", remedy)
	}
	return errFailed
}

// joining reports whether a node is expected to join the network, and has neither joined nor reported a problem.
func joining(n *mesh.NodeStatus) bool {
	return n.Ready() && n.Supported && !n.Joined() && n.Problem == ""
}

// troubled reports whether a node has reported a network problem.
func troubled(n *mesh.NodeStatus) bool { return n.Ready() && n.Supported && n.Problem != "" }

// awaitNodes returns the status once no node is joining, or none has joined for joinPatience.
func awaitNodes(ctx context.Context, api cluster) (*mesh.Status, error) {
	most := 0
	progress := time.Now()
	return poll.Every(pollEvery, api.Status).Until(ctx, func(status *mesh.Status) bool {
		if joined := len(status.Testable()); joined > most {
			most = joined
			progress = time.Now()
		}
		return !slices.ContainsFunc(status.Nodes, joining) || time.Since(progress) > joinPatience
	})
}

// faults returns a line for each node that does not work, and for each pair of nodes that cannot reach each other.
func faults(status *mesh.Status, s *survey) []string {
	var lines []string
	for _, n := range status.Nodes {
		switch {
		case joining(n):
			lines = append(lines, n.Name+" has not joined: see its agent's log")
		case troubled(n):
			lines = append(lines, n.Name+": "+n.Problem)
		}
	}
	lines = append(lines, s.silences()...)
	for _, l := range s.failing() {
		lines = append(lines, fmt.Sprintf("%s does not reach %s: %s", s.names[l.From], s.names[l.NodeID], l.Problem))
	}
	return lines
}

// sayUntested lists the nodes that the connectivity test skips. They do not make the test fail.
func sayUntested(o *base.IO, status *mesh.Status) {
	reasons := map[string]string{}
	for _, n := range status.Uncovered.Nodes {
		reasons[n.ID] = n.Reason
	}
	var unable, absent []string
	for _, n := range status.Nodes {
		switch {
		case !n.Ready():
			absent = append(absent, n.Name)
		case !n.Supported:
			unable = append(unable, n.Name+": "+reasons[n.ID])
		}
	}
	if len(unable) > 0 {
		o.Say("These nodes go on using published ports, in the clear:\n  %s", listed(unable, "\n  "))
	}
	if len(absent) > 0 {
		o.Say("Not ready, and so not tested: %s", listed(absent, ", "))
	}
}
