// Command fleet measures what a fleet of simulated nodes costs three real
// servers, and how a storm of reconnecting nodes settles after the leader is
// killed. The servers are processes on loopback addresses; the nodes are
// production's sessions, each with a connection of its own (TLS, stream, tunnel),
// in this process. They are no members of gossip. It prints a Markdown table
// with the target of each figure.
//
//	go run ./bench/fleet -steppe bin/steppe [-nodes 10000] [-rounds 3] [-steady 60s]
//
// With -console it measures the console and steppe top on such a cluster instead, and
// with -joins what it costs that a node joins the cluster's network.
//
// Servers and nodes share the machine's cores, so the nodes' side of the handshakes competes with the servers.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/simnode"
)

// Performance targets.
const (
	targetCores  = 1
	targetMB     = 2048
	targetSettle = 15 * time.Second
	targetStall  = time.Second
)

// options are the command's flags.
type options struct {
	steppe string
	nodes  int
	rounds int
	joins  int
	steady time.Duration
	idle   bool

	console, keep bool
}

const (
	// nodesMemory is the heap size at which the simulated nodes' garbage is collected.
	nodesMemory = 12 << 30
	// nodesTouched is the memory that is faulted in at the start. With garbage collection off, every heap allocation would
	// otherwise cause a page fault. Those faults are a tenth of the cost of a reconnect storm, and real nodes do not have them.
	nodesTouched = 6 << 30
)

// touch faults in that many bytes of heap and leaves them to the runtime for reuse.
func touch(bytes int) {
	ballast := make([]byte, bytes)
	for i := 0; i < len(ballast); i += os.Getpagesize() {
		ballast[i] = 1
	}
	runtime.KeepAlive(ballast)
	runtime.GC()
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "fleet:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) (err error) {
	var o options
	flag.StringVar(&o.steppe, "steppe", "bin/steppe", "the `binary` of the servers")
	flag.IntVar(&o.nodes, "nodes", 10_000, "how many nodes")
	flag.IntVar(&o.rounds, "rounds", 3, "how often the leader is killed, or a view is timed")
	flag.DurationVar(&o.steady, "steady", time.Minute, "for how long the steady state is measured")
	flag.BoolVar(&o.idle, "idle", false, "run no tasks on the nodes")
	flag.BoolVar(&o.console, "console", false, "measure the console and top, with ten instances for each node")
	flag.BoolVar(&o.keep, "keep", false, "with -console: keep the large cluster running to look at, in place of measuring it")
	flag.IntVar(&o.joins, "joins", 0, "turn the cluster's network on, and measure how so many more nodes join it")
	profile := flag.String("cpuprofile", "", "write the simulated nodes' processor profile to this `file`")
	flag.Parse()
	if o.console && (o.nodes < smallCluster || o.rounds < 1) {
		return fmt.Errorf("-console needs at least %d nodes and one round", smallCluster)
	}
	if *profile != "" {
		out, err := os.Create(*profile)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, out.Close()) }()
		if err := pprof.StartCPUProfile(out); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	if o.console || o.joins > 0 {
		return measure(ctx, o)
	}
	// All nodes share this process, so a garbage collection would stall them all for seconds, unlike real
	// machines.
	debug.SetGCPercent(-1)
	debug.SetMemoryLimit(nodesMemory)
	touch(nodesTouched)
	restore, err := roomy()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, restore()) }()
	return measure(ctx, o)
}

func measure(ctx context.Context, o options) (err error) {
	c, err := startCluster(ctx, o.steppe)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.stop()) }()
	ended := &reasons{counts: map[string]int{}}
	f, err := simnode.New(simnode.Config{
		Servers: seq.Map(c.servers, func(s *server) string { return s.addr + ":4647" }), Key: c.key,
		Nodes: o.nodes + o.joins, Network: o.joins > 0, Logger: slog.New(ended),
	})
	if err != nil {
		return err
	}
	defer f.Stop()
	m := &measurer{options: o, cluster: c, fleet: f, ended: ended}
	fmt.Println("| figure | measured | target | |")
	fmt.Println("|---|---|---|---|")
	if o.console {
		return m.viewers(ctx)
	}
	if o.joins > 0 {
		return m.joining(ctx)
	}
	for _, part := range []struct {
		name string
		run  func(context.Context) error
	}{{"registration", m.register}, {"placement", m.place}, {"steady state", m.rest}, {"storm", m.storms}} {
		if o.idle && part.name == "placement" {
			continue
		}
		if err := part.run(ctx); err != nil {
			return fmt.Errorf("%s: %w\n%s", part.name, err, c.tails())
		}
	}
	return nil
}

// row prints one figure, and marks it as good if the measured value does not exceed the target. A target of 0
// means none.
func row(name string, measured, target float64, unit string) {
	if target == 0 {
		fmt.Printf("| %s | %.4g %s | | |\n", name, measured, unit)
		return
	}
	verdict := "ok"
	if measured > target {
		verdict = "**missed**"
	}
	fmt.Printf("| %s | %.4g %s | ≤ %.4g %s | %s |\n", name, measured, unit, target, unit, verdict)
}
