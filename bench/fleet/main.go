// Command fleet measures what a fleet of simulated nodes costs three real
// servers, and how a storm of reconnecting nodes settles after the leader is
// killed. The servers are processes on loopback addresses; the nodes are
// production's sessions, each with a connection of its own (TLS, stream, tunnel),
// in this process. They are no members of gossip. It prints a Markdown table.
//
//	go run ./bench/fleet -steppe bin/steppe [-nodes 10000] [-rounds 3] [-steady 60s]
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

// options are the command's flags.
type options struct {
	steppe string
	nodes  int
	rounds int
	steady time.Duration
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
	flag.IntVar(&o.rounds, "rounds", 3, "how often the leader is killed")
	flag.DurationVar(&o.steady, "steady", time.Minute, "for how long the steady state is measured")
	profile := flag.String("cpuprofile", "", "write the simulated nodes' processor profile to this `file`")
	flag.Parse()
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
		Nodes: o.nodes, Logger: slog.New(ended),
	})
	if err != nil {
		return err
	}
	defer f.Stop()
	m := &measurer{options: o, cluster: c, fleet: f, ended: ended}
	for _, part := range []struct {
		name string
		run  func(context.Context) error
	}{{"registration", m.register}, {"steady state", m.rest}, {"storm", m.storms}} {
		if err := part.run(ctx); err != nil {
			return fmt.Errorf("%s: %w\n%s", part.name, err, c.tails())
		}
	}
	return nil
}

func row(name string, measured float64, unit string) {
	fmt.Printf("| %s | %.4g %s |\n", name, measured, unit)
}
