package alloc

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/agent/client/artifact"
	"github.com/steppe-project/steppe/agent/client/hook"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
)

// artifacts is the preparer that downloads a task's artifact blocks before it starts.
type artifacts struct{ noSteps }

// Fetch implements preparer.
func (artifacts) Fetch(ctx context.Context, p *startPlan) error {
	b, err := p.layOut(ctx)
	if err != nil {
		return err
	}
	for i, a := range p.task.Artifacts {
		if err := fetchArtifact(ctx, p, b, i, *a); err != nil {
			return fmt.Errorf("artifact %s: %w", artifact.Shown(a.GetterSource), err)
		}
	}
	return nil
}

// fetchArtifact downloads an artifact once per allocation, so that a restart does not depend on its source.
func fetchArtifact(ctx context.Context, p *startPlan, b *hook.Build, index int, a model.TaskArtifact) (err error) {
	if a.RelativeDest, err = b.Path(cmp.Or(a.RelativeDest, allocdir.Local)); err != nil {
		return err
	}
	marks := allocdir.Private
	if subpath.Within(a.RelativeDest, p.task.Name+"/"+allocdir.Secrets) {
		marks = allocdir.Secrets // a reboot empties secrets/, so the .fetched file must vanish too
	}
	mark := filepath.Join(b.Dir.TaskPath(p.task.Name), marks, ".fetched-"+strconv.Itoa(index))
	if _, err := os.Lstat(mark); err == nil {
		return nil
	}
	p.note(task.Event("Downloading Artifacts", time.Now(), "Fetching "+artifact.Shown(a.GetterSource)))
	fill := func(m map[string]string) map[string]string {
		out := make(map[string]string, len(m))
		for k, v := range m {
			out[k] = b.Env.Replace(v)
		}
		return out
	}
	a.GetterSource = b.Env.Replace(a.GetterSource)
	a.GetterOptions = fill(a.GetterOptions)
	a.GetterHeaders = fill(a.GetterHeaders)
	config := p.r.deps.Artifacts
	if raw := b.Node.Drivers["raw_exec"]; config.LocalPaths == nil && raw != nil && raw.Healthy {
		config.LocalPaths = []string{"/"} // with raw_exec, jobs can read any path anyway
	}
	if err := artifact.Fetch(ctx, config, b.Dir, p.task.Name, &a); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(mark))
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.Syncfs(int(dir.Fd())); err != nil { // flush first, so a power loss cannot leave a partial download marked as fetched
		return err
	}
	return os.Mkdir(mark, 0o700)
}
