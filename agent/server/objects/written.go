package objects

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// A release waits for the search, which only leads to a warning, so it is short and covers a few instances of each service.
const (
	searchTime              = 5 * time.Second
	searchedEach, searchMax = 3, 16
	searchBytes             = 16 << 10
)

// listWritten prints files that a container has written outside of its mounts. Its /etc/hostname dates from its start. The system's
// directories, libraries, and the usual places of what programs make again by themselves are left out.
const listWritten = `set -f
for p in /bin /etc '/lib*' /sbin /usr/bin /usr/include '/usr/lib*' /usr/sbin /usr/local/etc /usr/local/go /usr/local/include /usr/local/lib \
  /usr/share/doc /usr/share/zoneinfo /var/lib/apt /var/lib/dpkg /var/lib/nginx '*/storage/framework'; do set -- "$@" -path "$p" -o; done
for n in '.?*' '*cache' '*cache_*' tmp temp run log logs sessions node_modules site-packages vendor staticfiles dist build \
  '*.log' '*.pid' '*.lock' '*-shm' '*-wal' 'celerybeat*'; do set -- "$@" -name "$n" -o; done
find / -xdev \( "$@" -name '*.pyc' \) -prune -o -type f -newer /etc/hostname -print 2>/dev/null |
  grep -vxF "$(cut -d' ' -f2 /proc/mounts)" | head -n 100`

// written has the files that end with one container.
type written struct {
	alloc *model.Allocation
	unit  apps.Unit
	files []string
}

type writtenKey struct{}

// withWritten asks an app's instances for their files, for lostFiles. It comes before the turn, which must not wait for nodes.
func (h *Handlers) withWritten(ctx context.Context, namespace, app string) context.Context {
	if h.cfg.Node == nil {
		return ctx
	}
	snap := h.cfg.Store.Snapshot()
	var all []*written
	for _, u := range apps.Units(apps.Of(snap.JobsIn(namespace), app).Jobs...) {
		isLastingContainer := u.Image() != "" && !apps.RunsOnce(u.Job)
		isKubernetes := snap.ObjectOfJob(namespace, u.Job.ID) != nil
		if !isLastingContainer || verdict.IsDatabase(u.Job) || isKubernetes {
			continue
		}
		limit := min(len(all)+searchedEach, searchMax)
		for a := range snap.AllocsByJob(namespace, u.Job.ID) {
			if _, runs := verdict.StartedAt(a); runs && a.TaskGroup == u.Group.Name && !a.Terminal() && len(all) < limit {
				all = append(all, &written{alloc: a, unit: u})
			}
		}
	}
	limited, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	var asking sync.WaitGroup
	for _, w := range all {
		asking.Go(func() {
			out := remoteexec.Output{Limit: searchBytes}
			search := remoteexec.Command{Task: w.unit.Task.Name, Args: remoteexec.Shell(listWritten), Out: &out}
			_ = remoteexec.Run(limited, h.cfg.Node(w.alloc.NodeID), w.alloc, search) // an image without a shell must still be released
			w.files = seq.Select(strings.Split(string(out.Bytes), "\n"), path.IsAbs)
		})
	}
	asking.Wait()
	return context.WithValue(ctx, writtenKey{}, all)
}

// lostFiles warns of the files that end with the instances which a release replaces or removes. It cannot tell data from
// by-products, so it refuses nothing.
func lostFiles(ctx context.Context, c *releases.Change) (warnings []string) {
	all, _ := ctx.Value(writtenKey{}).([]*written)
	told := map[string]bool{}
	for _, w := range all {
		a, files := w.alloc, w.files
		if next := c.After.Job(a.Namespace, a.JobID); next != nil && next.Group(a.TaskGroup) != nil {
			if a.Index() < next.Group(a.TaskGroup).Count && !reconcile.Changed(a.Job, next, a.TaskGroup) {
				continue
			}
			files = seq.Select(files, func(file string) bool { return !inExistingVolume(c, next, file) })
		}
		if len(files) == 0 || told[w.unit.Name()] {
			continue
		}
		told[w.unit.Name()] = true
		quoted := seq.Map(slices.Sorted(slices.Values(files)), func(file string) string { return fmt.Sprintf("%.120q", file) })
		warnings = append(warnings, fmt.Sprintf("%s has written files outside any volume, which are lost with this release: %s. "+
			"To keep such files: steppe set %s -volume DIRECTORY",
			w.unit.Name(), strings.Join(seq.Abridge(quoted, 3), ", "), hint.InNamespace(a.Namespace, hint.Word(a.JobID))))
	}
	return warnings
}

// inExistingVolume reports whether a job mounts a volume above a file, into which its owner may have copied it.
func inExistingVolume(c *releases.Change, job *model.Job, file string) bool {
	for _, u := range apps.Units(job) {
		for dir := path.Dir(file); dir != "/"; dir = path.Dir(dir) {
			if r := u.VolumeAt(dir); r != nil && len(c.Before.VolumesNamed(job.Namespace, r.SourceFor(0))) > 0 {
				return true
			}
		}
	}
	return false
}
