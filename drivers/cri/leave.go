package cri

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	api "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/steppe-project/steppe/internal/durable"
)

const (
	// usedFile, in the agent's state directory, names the runtime that may have pods and images of the agent.
	usedFile = "cri.json"
	// leaveGrace is how long a container may take to end when its agent leaves the runtime.
	leaveGrace = 10 * time.Second
)

// used is the content of usedFile.
type used struct{ Socket, Owner string }

// usedBy reads the container driver's configuration.
func usedBy(socket string, config map[string]any) used {
	return used{strings.TrimPrefix(socket, "unix://"), shortHash(config["data_dir"], config["alloc_dir"])}
}

func readUsed(stateDir string) (u used, err error) {
	file := filepath.Join(stateDir, usedFile)
	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return u, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &u)
	}
	if err != nil {
		return u, fmt.Errorf("%s is damaged: make sure that containerd or CRI-O runs no pod of this agent, and delete it: %w", file, err)
	}
	return u, nil
}

// Join records the runtime that the container driver's configuration names, and leaves any other that the agent has used.
func Join(ctx context.Context, stateDir string, config map[string]any) error {
	block, _ := config[Name].(map[string]any)
	socket, _ := block["socket"].(string)
	next := usedBy(socket, config)
	before, err := readUsed(stateDir)
	if err != nil || before == next {
		return err
	}
	if before.Owner != next.Owner || !sameFile(before.Socket, next.Socket) {
		if err := Leave(ctx, stateDir); err != nil {
			return err
		}
	}
	data, err := json.Marshal(next)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(stateDir, usedFile), data, 0o600)
}

func sameFile(a, b string) bool {
	first, err := os.Stat(a)
	second, other := os.Stat(b)
	return err == nil && other == nil && os.SameFile(first, second)
}

// Leave removes an agent's pods and images from the runtime that it has joined, if any. It fails if a pod still runs afterwards,
// because nothing else can end one.
func Leave(ctx context.Context, stateDir string) error {
	u, err := readUsed(stateDir)
	if err != nil || u.Socket == "" {
		return err
	}
	switch err := u.clear(ctx); {
	case err == nil:
		return os.Remove(filepath.Join(stateDir, usedFile))
	case u.runs():
		return fmt.Errorf("tasks of this node still run as pods of the runtime at %s, which must stop them: start it, or reboot the machine: %w", u.Socket, err)
	default:
		slog.Warn("copies of images, whose names contain /steppe/"+u.Owner+", may be left in the runtime", "socket", u.Socket, "error", err)
		return nil
	}
}

func (u used) clear(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	r, err := connect(u.Socket)
	if err != nil {
		return err
	}
	defer r.conn.Close()
	d := &Driver{runtime: r, owner: u.Owner}
	pods, err := d.pods(ctx, nil)
	if err != nil {
		return err
	}
	errs := make([]error, len(pods))
	var all sync.WaitGroup
	for i, p := range pods {
		all.Go(func() { errs[i] = d.endPod(ctx, p) })
	}
	all.Wait()
	names, err := d.copies(ctx)
	for _, name := range names {
		errs = append(errs, d.removeCopy(ctx, name))
	}
	return errors.Join(append(errs, err)...)
}

// endPod gives a pod's containers time to stop, and removes it.
func (d *Driver) endPod(ctx context.Context, p *api.PodSandbox) error {
	containers, _ := d.containers(ctx, p.Id) // removePod kills those that these calls miss
	var all sync.WaitGroup
	for _, c := range containers {
		all.Go(func() { _ = d.runtime.stop(ctx, c.Id, leaveGrace) })
	}
	all.Wait()
	return d.removePod(ctx, p)
}

// runs reports whether a process is in one of the agent's pods. It needs no runtime, because their cgroups are named after their owner.
func (u used) runs() bool {
	files, _ := filepath.Glob("/proc/[0-9]*/cgroup") // Glob fails only for an invalid pattern
	return slices.ContainsFunc(files, func(file string) bool {
		groups, _ := os.ReadFile(file) // the process may have ended
		return strings.Contains(string(groups), u.Owner)
	})
}
