// Command agentbench measures a real dev agent through its HTTP API: how long a
// job takes from its submission until its task runs, how long a hundred tasks
// take, and what the Steppe processes cost when idle and for each task. It
// prints a Markdown table with the target of each figure.
//
//	go run ./bench/agentbench -steppe bin/steppe [-quick] [-only latency,tasks,memory]
//
// The agent is started from a copy of the binary, so that its processes (agent,
// drivers, shims) can be told from others, and is stopped at the end. Being
// root is needed for the exec driver; its figures are left out otherwise.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

// scale holds the sizes and durations of the measurements.
type scale struct {
	submissions int           // job submissions to time for each driver
	tasks       int           // number of tasks in the large job
	bursts      int           // how often to time that job with containers
	extra       int           // extra tasks for measuring memory per task
	wakeUps     int           // how often to time the first container start after an idle period
	settle      time.Duration // wait before memory is measured
	idle        time.Duration // period over which idle CPU time is measured
}

var (
	full  = scale{submissions: 200, tasks: 100, bursts: 5, extra: 50, wakeUps: 5, settle: 10 * time.Second, idle: 60 * time.Second}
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
	isQuick := flag.Bool("quick", false, "measure less: half a minute instead of three")
	only := flag.String("only", "memory,latency,tasks,templates,containers",
		"what to measure, a `list` with commas; or node or idle alone, for the agent of steppe init")
	pprofDir := flag.String("pprof", "", "write a CPU profile of the agent during the latency figures into this `directory`")
	flag.Parse()
	size := full
	if *isQuick {
		size = quick
	}
	a, err := startAgent(ctx, *steppe, *only == "node" || *only == "idle", "")
	if err != nil {
		return err
	}
	defer func() {
		stopErr := a.stop()
		if err == nil {
			err = stopErr
		}
	}()
	m := &measurer{agent: a, size: size, profiles: *pprofDir, released: *released}
	fmt.Println("| figure | measured | target | |")
	fmt.Println("|---|---|---|---|")
	for _, part := range []struct {
		name string
		run  func(context.Context) error
	}{{"memory", m.memory}, {"latency", m.latency}, {"tasks", m.hundred}, {"templates", m.templates},
		{"containers", m.containers}, {"builds", m.builds}, {"node", m.node}, {"idle", m.fromZero}} {
		if !strings.Contains(","+*only+",", ","+part.name+",") {
			continue
		}
		if err := part.run(ctx); err != nil {
			return fmt.Errorf("%s: %w (agent log: %s)", part.name, err, a.tail())
		}
	}
	return nil
}

// row prints one figure, and marks it as good if the measured value does not exceed the target.
func row(name string, measured, target float64, unit string) {
	verdict := "ok"
	if measured > target {
		verdict = "**missed**"
	}
	fmt.Printf("| %s | %.4g %s | ≤ %.4g %s | %s |\n", name, measured, unit, target, unit, verdict)
}
