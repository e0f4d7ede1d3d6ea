package volume

import (
	"context"
	"flag"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/engine/poll"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

const (
	// followPause is how often a command that follows a volume reads it.
	followPause = 100 * time.Millisecond
	// startPatience is how long a command waits for the instances to run on a volume's new node.
	startPatience = time.Minute
	// startQuiet is how long the command waits before it says that it is waiting. It is also the interval for checking whether
	// the jobs were stopped.
	startQuiet = 5 * time.Second
)

// Move is "volume move".
var Move = &base.Command{
	Name: "volume move", Synopsis: "Move a volume and its job to another node", Args: "VOLUME [NODE]", MinArgs: 1, MaxArgs: 2,
	Long: `Copies the volume while its job runs, stops the job, copies the rest, and starts the job on the new node. ` +
		`If anything fails before that, the job runs on where it was. Volumes that one group uses move together. ` +
		`Without NODE, Steppe chooses one that has room for the job. The old node keeps its data for a day.
The command follows the move. Interrupting it does not cancel the move.
Exit codes: 0 the volume has moved or, with -detach, the move has begun; 1 it has not moved, or its job does not run there yet; 130 interrupted.`,
	Example: "steppe volume move pgdata node-2\nsteppe volume move -cancel pgdata",
	New:     func() base.Runner { return &move{} },

	WarnsOfRisks: true,
}

type move struct{ detach, cancel bool }

func (m *move) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&m.detach, "detach", false, "Do not follow the move.")
	fs.BoolVar(&m.cancel, "cancel", false, "Cancel the move that is under way.")
}

func (m *move) Run(ctx context.Context, o *base.IO, args []string) error {
	v, err := findHost(ctx, o, args[0])
	if err != nil {
		return err
	}
	if m.cancel {
		if err := o.Client.Volumes().CancelMove(ctx, v.Namespace, v.ID); err != nil {
			return err
		}
		o.Say("The move is cancelled. Volume %s stays on node %s", base.Clean(v.Name), base.Clean(v.NodeName))
		return nil
	}
	nodeID := ""
	if len(args) > 1 {
		n, err := o.Node(ctx, args[1])
		if err != nil {
			return err
		}
		if n.ID == v.NodeID && !v.Move.Active() {
			o.Say("Volume %s is on node %s already", base.Clean(v.Name), base.Clean(n.Name))
			return nil
		}
		nodeID = n.ID
	}
	users, err := runningUsers(ctx, o, v)
	if err != nil {
		return err
	}
	all, err := o.Client.Volumes().Move(ctx, v.Namespace, v.ID, nodeID)
	if err != nil {
		return err
	}
	if len(all) > 1 {
		names := seq.Map(all, func(v *model.HostVolume) string { return v.Name })
		o.Say("These volumes move together, because they are used together: %s", base.Clean(strings.Join(names, ", ")))
	}
	if m.detach {
		o.Say("The move has begun. See: %s", commandFor("status", v))
		return nil
	}
	return followMove(ctx, o, v, all[0].Move.NodeID, users)
}

// watch returns a poller for a volume with its allocations.
func watch(o *base.IO, v *model.HostVolume) *poll.Poller[*model.HostVolume] {
	return base.Poll(o, followPause, func(ctx context.Context) (*model.HostVolume, error) {
		now, _, err := o.Client.Volumes().Get(ctx, v.ID, inNamespace(v.Namespace))
		return now, err
	})
}

// runningUsers returns the service jobs with an instance that uses a volume and is meant to run.
func runningUsers(ctx context.Context, o *base.IO, v *model.HostVolume) (jobs []string, err error) {
	if v, err = watch(o, v).Next(ctx); err != nil {
		return nil, err
	}
	for _, a := range v.Allocations {
		if a.DesiredStatus == model.DesiredRun && a.JobType == model.JobTypeService {
			jobs = append(jobs, a.JobID)
		}
	}
	return jobs, nil
}

// followMove prints the progress of a volume's move to a node until it has ended, and the given jobs run again.
func followMove(ctx context.Context, o *base.IO, v *model.HostVolume, nodeID string, jobs []string) error {
	said, reads := "", watch(o, v)
	for {
		now, err := reads.Next(ctx)
		if err != nil {
			o.Say("No longer following; the move continues. See: %s", commandFor("status", v))
			return err
		}
		if now.Move == nil || now.Move.NodeID != nodeID || now.Move.Automatic {
			return model.Errorf(model.CodeConflict, "another move, a promotion or a restore has taken over: volume %s is on node %s",
				base.Clean(v.Name), base.Clean(now.NodeName))
		}
		text := "Volume " + base.Clean(v.Name+": "+MoveText(now.Move))
		switch {
		case now.Move.Phase == model.MoveFailed:
			return &base.Exit{Code: base.ExitError, Text: text}
		case text != said:
			said = text
			o.Say("%s", text)
		}
		if now.Move.Phase == model.MoveDone {
			return awaitUsers(ctx, o, now, jobs)
		}
	}
}

// awaitUsers waits until an instance of each job runs on a volume.
func awaitUsers(ctx context.Context, o *base.IO, v *model.HostVolume, jobs []string) error {
	waiting := map[string]bool{}
	for _, id := range jobs {
		waiting[id] = true
	}
	began := time.Now()
	looked := began
	for reads := watch(o, v); len(waiting) > 0; {
		now, err := reads.Next(ctx)
		if err != nil {
			return err
		}
		for _, a := range now.Allocations {
			if waiting[a.JobID] && a.ClientStatus == model.ClientRunning {
				delete(waiting, a.JobID)
				o.Say("%s", o.Paint(base.Green, "Job "+base.Clean(a.JobID)+" runs on node "+base.Clean(now.NodeName)))
			}
		}
		if time.Since(looked) > startQuiet {
			reviewWaiting(ctx, o, v, waiting, looked.Equal(began))
			looked = time.Now()
		}
		if len(waiting) > 0 && time.Since(began) > startPatience {
			job := base.Clean(seq.SortedKeys(waiting)[0])
			return &base.Exit{Code: base.ExitError, Text: "The volume is on node " + base.Clean(now.NodeName) +
				", but job " + job + " does not run there yet. See: steppe explain " + job}
		}
	}
	return nil
}

// reviewWaiting drops from the jobs being waited for those that were stopped or purged meanwhile. If tell is set, it prints the
// remaining ones.
func reviewWaiting(ctx context.Context, o *base.IO, v *model.HostVolume, waiting map[string]bool, tell bool) {
	for _, id := range seq.SortedKeys(waiting) {
		job, _, err := o.Client.Jobs().Get(ctx, id, inNamespace(v.Namespace))
		if err == nil && job.Stop || model.CodeOf(err) == model.CodeNotFound {
			delete(waiting, id)
			o.Say("Job %s has been stopped", base.Clean(id))
		} else if tell {
			o.Say("Waiting for job %s to start. To see why it waits: steppe explain %[1]s", base.Clean(id))
		}
	}
}
