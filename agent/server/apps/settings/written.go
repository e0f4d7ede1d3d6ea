package settings

import (
	"context"
	"path"
	"time"

	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// writtenPatience bounds the search for files in running instances, for which a user waits.
const writtenPatience = 10 * time.Second

// findWritten prints something if the container has written a file below $1. Its /etc/hostname dates from its start.
const findWritten = `[ -d "$1" ] && find "$1/" -type f -newer /etc/hostname | head -n 1 | head -c 1`

// checkWritten refuses a new volume at a path where an instance has written files, since it is usually added in order to keep those.
// An instance that cannot be asked, for example for want of a shell, counts as having none.
func (d *draft) checkWritten(ctx context.Context, units []apps.Unit, dirs []string) error {
	if d.force || d.role != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, writtenPatience)
	defer cancel()
	for _, dir := range dirs {
		if err := checkMountPath(dir); err != nil {
			return err
		}
		dir = path.Clean(dir)
		name, _ := d.chooseVolume(units, dir)
		if len(d.snap.VolumesNamed(d.namespace, name)) > 0 {
			continue
		}
		for _, u := range units {
			if a := d.writerAt(ctx, u, dir); a != nil {
				return conflict("%s has written files to %s, which a new volume would not have. To keep them, first run:\n"+
					"  steppe alloc exec -t=false -task %s %s tar -C %s -c . | steppe volume import -node %s %s\nTo do without them, give -force",
					u.Name(), dir, hint.Word(u.Task.Name), hint.InNamespace(d.namespace, a.ID[:8]), hint.Word(dir), a.NodeID[:8],
					hint.InNamespace(d.namespace, hint.Word(name)))
			}
		}
	}
	return nil
}

// writerAt returns a running instance of a service that has written files to a directory outside its volumes, or nil.
func (d *draft) writerAt(ctx context.Context, u apps.Unit, dir string) *model.Allocation {
	if u.Image() == "" || u.VolumeAt(dir) != nil {
		return nil
	}
	for a := range d.snap.AllocsByJob(d.namespace, u.Job.ID) {
		if a.TaskGroup != u.Group.Name || a.Terminal() || a.ClientStatus != model.ClientRunning {
			continue
		}
		found := remoteexec.Output{Limit: 1}
		command := remoteexec.Command{Task: u.Task.Name, Args: remoteexec.Shell(findWritten, dir), Out: &found}
		if remoteexec.Run(ctx, d.Node(a.NodeID), a, command) == nil && len(found.Bytes) > 0 {
			return a
		}
	}
	return nil
}
