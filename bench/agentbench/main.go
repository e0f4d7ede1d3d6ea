// Command agentbench measures a real agent through its HTTP API, and prints a table. It needs root. See bench/method.md.
//
//	go run ./bench/agentbench -steppe bin/steppe [-quick] containers|builds|node|idle
//
// The agent is started from a copy of the binary, so that its processes (agent, drivers, shims) can be told from others.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// scale holds the sizes and durations of the measurements.
type scale struct {
	submissions int           // single containers to time
	tasks       int           // number of tasks in the large job
	bursts      int           // how often to time that job with containers
	extra       int           // extra tasks for measuring memory per task
	wakeUps     int           // how often to time the first answer of an idle app
	settle      time.Duration // wait before memory is measured
	idle        time.Duration // wait before the memory of an idle node is measured
}

var (
	full  = scale{submissions: 100, tasks: 100, bursts: 5, extra: 50, wakeUps: 3, settle: 10 * time.Second, idle: 70 * time.Second}
	quick = scale{submissions: 30, tasks: 100, bursts: 1, extra: 20, wakeUps: 1, settle: 3 * time.Second, idle: 10 * time.Second}
)

func main() {
	if len(os.Args) == 2 && os.Args[1] == sleepArg {
		time.Sleep(time.Hour)
		return
	}
	if len(os.Args) == 2 && os.Args[1] == serveArg {
		fmt.Fprintln(os.Stderr, serve())
		os.Exit(1)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "agentbench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) (err error) {
	steppe := flag.String("steppe", "bin/steppe", "the `binary` to measure")
	released := flag.String("released", "bin/steppe-released", "the `binary` of the last release, to compare with if it exists")
	isQuick := flag.Bool("quick", false, "measure less")
	flag.Parse()
	part := flag.Arg(0)
	measure := map[string]func(*measurer, context.Context) error{
		"containers": (*measurer).containers, "builds": (*measurer).builds, "node": (*measurer).node, "idle": (*measurer).fromZero,
	}[part]
	if measure == nil {
		return errors.New("name a part: containers, builds, node or idle")
	}
	size := full
	if *isQuick {
		size = quick
	}
	a, err := startAgent(ctx, *steppe, part == "node" || part == "idle", "")
	if err != nil {
		return err
	}
	defer func() {
		stopErr := a.stop()
		if err == nil {
			err = stopErr
		}
	}()
	if err := measure(&measurer{agent: a, size: size, released: *released}, ctx); err != nil {
		return fmt.Errorf("%s: %w (agent log: %s)", part, err, a.tail())
	}
	return nil
}

func row(name string, measured float64, unit string) {
	fmt.Printf("| %s | %.4g %s |\n", name, measured, unit)
}
