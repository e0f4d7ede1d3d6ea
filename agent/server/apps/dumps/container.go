package dumps

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// workName is the directory of a volume that holds an upload.
const workName = ".steppe-restore"

// container is the place where a database runs.
type container struct {
	job    *model.Job
	task   *model.Task
	volume *model.HostVolume
	// mount is the volume's path in the container.
	mount string
	// alloc is nil while the database is not running.
	alloc *model.Allocation
	node  rpc.Caller
}

func (h *Handlers) containerOf(snap *state.Snapshot, namespace, name string) (*container, error) {
	job := snap.Job(namespace, name)
	if job == nil || engines[job.Meta[apps.MetaDatabase]] == nil {
		return nil, model.Errorf(model.CodeNotFound, "no database is named %.100q: see steppe db list", name)
	}
	group := job.TaskGroups[0]
	c := &container{job: job, task: apps.MainTask(group)}
	c.alloc = snap.DatabaseServer(namespace, name)
	for _, m := range c.task.VolumeMounts {
		if request := group.Volumes[m.Volume]; request != nil && request.Source == name+apps.DataSuffix {
			c.mount = m.Destination
			c.volume = seq.Find(slices.Values(snap.VolumesNamed(namespace, request.Source)), func(v *model.HostVolume) bool {
				return !snap.IsSpare(v) && (c.alloc == nil || v.NodeID == c.alloc.NodeID)
			})
		}
	}
	if c.volume == nil {
		return nil, model.Errorf(model.CodeConflict, "%s does not have its volume %s%s: see steppe explain %s", name, name, apps.DataSuffix, c.here())
	}
	c.node = h.cfg.Node(c.volume.NodeID)
	return c, nil
}

func (c *container) engineName() string { return c.job.Meta[apps.MetaDatabase] }

func (c *container) isPostgres() bool { return c.engineName() == "postgres" }

// command is a shell script that ends at its first error. It finds the volume in $data, and the directory of the upload in $work.
//
// A script for PostgreSQL must exec whatever takes long. Otherwise cancelling it leaves an orphan, which a server that is process 1
// takes for a crash of its own.
type command struct {
	script string
	args   []string
	in     func(io.Writer) error
	out    io.Writer
}

// run runs a command. If the container is away or ends meanwhile, the error makes a step wait.
func (c *container) run(ctx context.Context, cmd command) error {
	if c.alloc == nil {
		return c.away(errors.New("it is not running"))
	}
	script := "set -e; data=$1 work=$2; shift 2\n" + cmd.script
	args := append(remoteexec.Shell(script, c.mount, path.Join(c.mount, workName)), cmd.args...)
	return remoteexec.Run(ctx, c.node, c.alloc, remoteexec.Command{Task: c.task.Name, Args: args, In: cmd.in, Out: cmd.out})
}

// away returns the error for a container that cannot be reached.
func (c *container) away(err error) error {
	if model.CodeOf(err) == model.CodeDenied {
		return err
	}
	return operations.Wait("waiting for %s: %s", c.job.ID, err.Error())
}

// lines runs a command, and returns the lines of its output that are not empty.
func (c *container) lines(ctx context.Context, cmd command) ([]string, error) {
	out := remoteexec.Output{Limit: 16 << 20}
	cmd.out = &out
	err := c.run(ctx, cmd)
	return strings.FieldsFunc(string(out.Bytes), func(r rune) bool { return r == '\n' }), err
}

// makeWork begins a script that writes a private file into $work. No earlier step can make that directory, because a replica may take
// over in between.
const makeWork = `mkdir -p -m 755 "$work"; umask 077; `

// write makes a durable file in the directory of the upload.
func (c *container) write(ctx context.Context, name string, content func(io.Writer) error) error {
	return c.run(ctx, command{script: makeWork + `exec dd of="$work/$1" bs=1M conv=fsync`, args: []string{name}, in: content})
}

const (
	// A restore leaves this much of a disk, as copies of volumes do, and of a volume's size.
	reservePercent  = 6
	maxReserveBytes = 12 << 30
	minReserveBytes = 16 << 20
	// fastestWrites, in bytes a second, decides how soon the room is measured again.
	fastestWrites = 1 << 30
)

func reserveOf(size int64) int64 {
	return min(max(size/100*reservePercent, minReserveBytes), maxReserveBytes)
}

// room returns how many more bytes a restore may write.
func (c *container) room(ctx context.Context) (int64, error) {
	out, err := c.lines(ctx, command{script: `exec stat -f -c '%a %b %S' "$data"`})
	if err != nil {
		return 0, err
	}
	var free, size, block, used int64
	if _, err := fmt.Sscan(strings.Join(out, " "), &free, &size, &block); err != nil {
		return 0, fmt.Errorf("cannot tell the free space of %s: %w", c.volume.Name, err)
	}
	room := free*block - reserveOf(size*block)
	if c.volume.SizeMB == 0 {
		return room, nil
	}
	// The size is a quota, which the file system's figures do not show. du also fails when a file has vanished meanwhile.
	out, err = c.lines(ctx, command{script: `exec du -sk "$data"`})
	if _, unread := fmt.Sscan(strings.Join(out, " "), &used); unread != nil {
		return 0, fmt.Errorf("cannot tell how full %s is: %w", c.volume.Name, errors.Join(err, unread))
	}
	limit := int64(c.volume.SizeMB) << 20
	return min(room, limit-used<<10-reserveOf(limit)), nil
}

func (c *container) noRoom(what string) error {
	remedy := "Free space on node " + c.volume.NodeName
	if c.volume.SizeMB > 0 {
		remedy = fmt.Sprintf("The volume holds %s: raise that with steppe volume set -size", humanize.IBytes(uint64(c.volume.SizeMB)<<20))
	}
	return model.Errorf(model.CodeConflict, "volume %s has no room for %s beside the present data. %s", c.volume.Name, what, remedy)
}

// withinRoom runs work, and ends it before it fills the volume.
func (c *container) withinRoom(ctx context.Context, what string, work func(context.Context) error) error {
	working, end := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer end(nil)
	watching.Go(func() {
		for working.Err() == nil {
			room, err := c.room(working)
			if err == nil && room <= 0 {
				end(c.noRoom(what))
			} else if err != nil {
				end(err)
			}
			wake.Sleep(working, min(max(time.Duration(room/(fastestWrites/1000))*time.Millisecond, 20*time.Millisecond), 5*time.Second))
		}
	})
	err := work(working)
	if err != nil && working.Err() != nil {
		return context.Cause(working)
	}
	return err
}
