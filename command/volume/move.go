package volume

import (
	"context"
	"flag"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/engine/poll"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// followPause is how often a command that follows a volume reads it.
const followPause = 100 * time.Millisecond

// Move is "volume move".
var Move = &base.Command{
	Name: "volume move", Synopsis: "Move a volume and its job to another node", Args: "VOLUME [NODE]", MinArgs: 1, MaxArgs: 2,
	Long: `Copies the volume while its job runs, stops the job, copies the rest, and starts the job on the new node. ` +
		`If anything fails before that, the job runs on where it was. Volumes that one group uses move together. ` +
		`Without NODE, Steppe chooses one that has room for the job. The old node keeps its data for a day.
The command follows the move. Interrupting it does not cancel the move.
Exit codes: 0 the volume has moved or, with -detach, the move has begun; 1 it has not moved, or its job does not serve there yet; 130 interrupted.`,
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
	begun, err := o.Client.Volumes().BeginMove(ctx, v.Namespace, v.ID, nodeID)
	if err != nil {
		return err
	}
	all := begun.Volumes
	if len(all) > 1 {
		names := seq.Map(all, func(v *model.HostVolume) string { return v.Name })
		o.Say("These volumes move together, because they are used together: %s", base.Clean(strings.Join(names, ", ")))
	}
	if m.detach {
		o.Say("The move has begun. See: %s", commandFor("status", v))
		return nil
	}
	if err := followMove(ctx, o, v, all[0].Move.NodeID); err != nil {
		return err
	}
	return follow.Aftermath(ctx, o, begun.Operation)
}

// watch returns a poller for a volume with its allocations.
func watch(o *base.IO, v *model.HostVolume) *poll.Poller[*model.HostVolume] {
	return base.Poll(o, followPause, func(ctx context.Context) (*model.HostVolume, error) {
		now, _, err := o.Client.Volumes().Get(ctx, v.ID, inNamespace(v.Namespace))
		return now, err
	})
}

// followMove prints the progress of a volume's move to a node until it has ended.
func followMove(ctx context.Context, o *base.IO, v *model.HostVolume, nodeID string) error {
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
			return nil
		}
	}
}
