package base

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// startingFor is the age up to which an agent's process counts as starting.
	startingFor = 15 * time.Second
	// nodePatience is how long to wait for an agent's node to be ready, once the agent's API answers.
	nodePatience = 5 * time.Second
	// execPatience is the time allowed for a shell to start an agent that was launched just before this command.
	execPatience = 100 * time.Millisecond
	awaitPace    = 25 * time.Millisecond
	// clockTicks is the unit of times in /proc, on every architecture that Steppe runs on.
	clockTicks = time.Second / 100
)

// AwaitAgent waits for a local agent that is just starting to answer at the default address. For a dev agent it also waits for
// the node. It returns at once if no agent process is starting. It reports no error, because the command's next request will.
func (o *IO) AwaitAgent(ctx context.Context) { o.awaitAgent(ctx, os.DirFS("/proc")) }

func (o *IO) awaitAgent(ctx context.Context, proc fs.FS) {
	// Wait only for the default address. With any other, an agent that is starting on this machine is probably not the one being called.
	if address := addressKey(o.Client.Config().Address); strings.Replace(address, "https:", "http:", 1) != api.DefaultAddress || o.Tunnel != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, startingFor)
	defer cancel()
	began := time.Now()
	lastSilent := began
	for ; ctx.Err() == nil; wake.Sleep(ctx, awaitPace) {
		ready, _, err := o.Client.Nodes().List(ctx, &api.Query{Filter: `Status == "ready"`, PerPage: 1, Stale: true})
		silent := errors.Is(err, api.ErrNoAgent)
		if len(ready) > 0 || err != nil && model.CodeOf(err) != model.CodeUnavailable {
			return
		}
		starting, dev := startingAgent(proc)
		if silent {
			lastSilent = time.Now()
		}
		if silent && !starting && time.Since(began) > execPatience || !silent && (!dev || time.Since(lastSilent) > nodePatience) {
			return
		}
	}
}

// startingAgent reports whether a recently started process runs `steppe agent`, directly or through sudo, and whether
// it has the -dev flag. It finds none on systems without /proc.
func startingAgent(proc fs.FS) (starting, dev bool) {
	text, _ := fs.ReadFile(proc, "uptime")
	seconds, _, _ := strings.Cut(string(text), " ")
	uptime, err := time.ParseDuration(seconds + "s")
	if err != nil {
		return false, false
	}
	processes, _ := fs.Glob(proc, "[1-9]*")
	for _, pid := range processes {
		line, _ := fs.ReadFile(proc, pid+"/cmdline")
		args := strings.Split(string(line), "\x00")
		i := slices.Index(args, "agent")
		if i < 1 || !strings.HasPrefix(path.Base(args[i-1]), "steppe") {
			continue
		}
		if at, ok := startTime(proc, pid); ok && uptime-at < startingFor {
			starting = true
			dev = dev || slices.Contains(args, "-dev") || slices.Contains(args, "--dev")
		}
	}
	return starting, dev
}

// startTime returns when a process started, counted from the boot. See proc_pid_stat(5).
func startTime(proc fs.FS, pid string) (time.Duration, bool) {
	const field = 22 - 3 // starttime is field 22, and the fields after the name start at field 3
	stat, _ := fs.ReadFile(proc, pid+"/stat")
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	if len(fields) <= field {
		return 0, false
	}
	ticks, err := strconv.ParseInt(fields[field], 10, 64)
	return time.Duration(ticks) * clockTicks, err == nil
}
