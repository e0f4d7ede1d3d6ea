package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
)

const (
	// The number of instances per job, and of nodes per job. Together the jobs fill three quarters of the nodes' memory.
	instancesOfJob = 50
	nodesForJob    = 5
	instanceMB     = 600
	smallCluster   = 10
	// changePause is the time between two replacements of an instance.
	changePause = time.Second / 3
	// browserScript drives the web console. It prints table rows in the same format as this program.
	browserScript = "website/console/bench/measure.js"
	// targetViewer is the target for the server CPU load per viewer, in percent of a core.
	targetViewer = 5
	// Several viewers are measured at once, because one costs less than the servers' load varies by itself. Browsers are few,
	// because they share the servers' cores.
	pageViewers = 3
	topViewers  = 10
)

// viewing benchmarks the web console and the steppe top command.
type viewing struct {
	*measurer
	// agent is a follower, which has to ask the leader before it answers.
	agent   *server
	started int // number of nodes started so far
}

// A viewer opens a UI on the cluster, and returns once the UI shows data.
type viewer func(context.Context) (leave func() error, err error)

func (m *measurer) viewers(ctx context.Context) error {
	leader := m.cluster.leader(ctx)
	v := &viewing{measurer: m}
	v.agent = m.cluster.servers[slices.IndexFunc(m.cluster.servers, func(s *server) bool { return s != leader })]
	rounds := strconv.Itoa(m.rounds)
	if err := v.grow(ctx, smallCluster); err != nil {
		return err
	}
	if err := v.browser(ctx, "first", rounds, "small").Run(); err != nil {
		return err
	}
	if err := v.grow(ctx, m.nodes); err != nil {
		return err
	}

	var changing sync.WaitGroup
	defer changing.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	changing.Go(func() { fail(v.change(ctx)) })
	wake.Sleep(ctx, usage.Step) // wait until all nodes have reported their usage
	if m.keep {
		fmt.Fprintf(os.Stderr, "the console is at %s/ui/ until Ctrl-C\n", v.address())
		<-ctx.Done()
		return context.Cause(ctx)
	}
	for _, step := range []func() error{
		v.browser(ctx, "first", rounds, "large").Run,
		v.browser(ctx, "lists", rounds).Run,
		func() error { return v.topTimes(ctx) },
		func() error { return v.costs(ctx) },
	} {
		if err := step(); err != nil {
			return errors.Join(err, context.Cause(ctx))
		}
	}
	return nil
}

func (v *viewing) address() string { return v.agent.api.Config().Address }

// grow starts nodes until the given number is running, and fills them with jobs.
func (v *viewing) grow(ctx context.Context, nodes int) error {
	v.fleet.Start(v.fleet.Nodes[v.started:nodes]...)
	v.fleet.ReportUsage(instanceMB, v.fleet.Nodes[v.started:nodes]...)
	err := await(ctx, "the nodes register", func() error {
		if n := v.fleet.Fresh(time.Unix(0, 0)); n < nodes {
			return fmt.Errorf("%d of %d have", n, nodes)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for i := v.started / nodesForJob; i < nodes/nodesForJob; i++ {
		j := job(fmt.Sprintf("app-%d", i), model.JobTypeService, instancesOfJob)
		j.TaskGroups[0].Tasks[0].Resources.MemoryMB = instanceMB
		if _, err := v.agent.api.Jobs().Register(ctx, j, nil); err != nil {
			return err
		}
	}
	v.started = nodes
	return await(ctx, "all instances run", func() error {
		jobs, _, err := v.agent.api.Standings().Jobs(ctx, api.JobFilter{}, nil)
		for _, j := range jobs {
			if j.Running != instancesOfJob {
				return fmt.Errorf("%s has %d", j.ID, j.Running)
			}
		}
		return err
	})
}

// change replaces one instance after another until ctx ends. Every second instance belongs to the job whose page is being viewed.
func (v *viewing) change(ctx context.Context) error {
	tick := time.NewTicker(changePause)
	defer tick.Stop()
	for i := 0; ctx.Err() == nil; i++ {
		id := v.fleet.InstanceOf(fmt.Sprintf("app-%d", i%2*i%(v.nodes/nodesForJob)))
		if _, err := v.agent.api.Allocations().Stop(ctx, id, false); err != nil {
			return fmt.Errorf("replacing an instance: %w", err)
		}
		<-tick.C
	}
	return nil
}

func (v *viewing) browser(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "node", append([]string{browserScript, v.address()}, args...)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // so that it closes the browser
	return cmd
}

// page views a page of the console.
func (v *viewing) page(path string) viewer {
	return func(ctx context.Context) (func() error, error) {
		cmd := v.browser(ctx, "watch", path)
		cmd.Stdout = nil
		in, inErr := cmd.StdinPipe()
		out, outErr := cmd.StdoutPipe()
		if err := errors.Join(inErr, outErr); err != nil {
			return nil, err
		}
		if err := cmd.Start(); err != nil {
			return nil, err
		}
		leave := func() error { return errors.Join(in.Close(), cmd.Wait()) }
		if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
			return nil, errors.Join(io.ErrUnexpectedEOF, leave())
		}
		return leave, nil
	}
}

// costs measures what a viewer of each page and each list adds to the servers' load.
func (v *viewing) costs(ctx context.Context) error {
	viewers := []struct {
		name  string
		count int
		open  viewer
	}{
		{"the overview", pageViewers, v.page("")},
		{"the instances", pageViewers, v.page("allocations")},
		{"the nodes", pageViewers, v.page("clients")},
		{"a job", pageViewers, v.page("jobs/app-0")},
		{"top jobs", topViewers, v.top("jobs")},
		{"top instances", topViewers, v.top("instances")},
		{"top nodes", topViewers, v.top("nodes")},
	}
	before, err := v.load(ctx)
	if err != nil {
		return err
	}
	for _, one := range viewers {
		load, err := v.loadWith(ctx, one.count, one.open)
		if err != nil {
			return fmt.Errorf("%s: %w", one.name, err)
		}
		after, err := v.load(ctx)
		if err != nil {
			return err
		}
		count := float64(one.count)
		row("viewer of "+one.name, (load-(before+after)/2)/count, targetViewer, "%")
		row("noise in that", math.Abs(before-after)/count, 0, "%")
		before = after
	}
	return nil
}

// loadWith returns the servers' load while count viewers are open.
func (v *viewing) loadWith(ctx context.Context, count int, open viewer) (load float64, err error) {
	for range count {
		leave, failure := open(ctx)
		if failure != nil {
			return 0, failure
		}
		defer func() { err = errors.Join(err, leave()) }()
	}
	return v.load(ctx)
}

// load returns the percent of a core that all servers take from now on.
func (v *viewing) load(ctx context.Context) (float64, error) {
	_, before, err := v.cluster.usage()
	if err != nil {
		return 0, err
	}
	start := time.Now()
	if !wake.Sleep(ctx, v.steady) {
		return 0, ctx.Err()
	}
	_, after, err := v.cluster.usage()
	return 100 * (after - before).Seconds() / time.Since(start).Seconds(), err
}
