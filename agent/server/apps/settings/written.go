package settings

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// writtenPatience bounds the search for files in one instance, for which a user waits.
const writtenPatience = 10 * time.Second

// findWritten prints one byte if the container has written a file below $1, and fails if find does. The container's /etc/hostname
// dates from its start. Unpacked and synced files keep older times, so all files below a changed directory count.
const findWritten = `[ -d "$1" ] || exit 0
{ find "$1/" -newer /etc/hostname -prune ! -exec find {} -type f \; -exec echo failed \; || echo failed; } |
  { if read -r first; then [ "$first" != failed ] && echo; fi; }`

// checkWritten refuses a new volume at a path where an instance may have written files, since it is usually added in order to keep those.
func (d *draft) checkWritten(ctx context.Context, u apps.Unit, dir, volume string) error {
	if d.force || d.deploys || d.role != "" || u.VolumeAt(dir) != nil || len(d.snap.VolumesNamed(d.namespace, volume)) > 0 {
		return nil
	}
	for a := range d.snap.AllocsByJob(d.namespace, u.Job.ID) {
		if state := a.TaskStates[u.Task.Name]; a.TaskGroup != u.Group.Name || a.Terminal() || state == nil || state.State != model.TaskRunning {
			continue
		}
		written, err := d.hasWritten(ctx, a, u.Task.Name, dir)
		if err != nil {
			return conflict("a new volume would not have the files that %s has written to %s, and instance %s cannot tell whether there are any (%v). "+
				"That takes a node that answers, and sh and find in the image. To do without such files, give -force", u.Name(), dir, a.ID[:8], err)
		}
		if written {
			return conflict("%s has written files to %s, which a new volume would not have. To keep those of instance %s, first run:\n"+
				"  steppe alloc exec -t=false -task %s %s tar -C %s -c . | steppe volume import -node %s %s\nTo do without them, give -force",
				u.Name(), dir, a.ID[:8], hint.Word(u.Task.Name), hint.InNamespace(d.namespace, a.ID[:8]), hint.Word(dir), a.NodeID[:8],
				hint.InNamespace(d.namespace, hint.Word(volume)))
		}
	}
	return nil
}

func (d *draft) hasWritten(ctx context.Context, a *model.Allocation, task, dir string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, writtenPatience)
	defer cancel()
	found := remoteexec.Output{Limit: 1}
	err := remoteexec.Run(ctx, d.Node(a.NodeID), a, remoteexec.Command{Task: task, Args: remoteexec.Shell(findWritten, dir), Out: &found})
	return len(found.Bytes) > 0, err
}
