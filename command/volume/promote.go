package volume

import (
	"context"
	"flag"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/copies"
	"github.com/steppe-project/steppe/model/verdict"
)

const (
	// promotePatience is how long a promotion waits for the old node to be marked down, and for its fencing delay to pass.
	promotePatience = 2 * time.Minute
	promotePause    = 250 * time.Millisecond
)

// Promote is "volume promote".
var Promote = &base.Command{
	Name: "volume promote", Synopsis: "Start a volume's job on its standby", Args: "VOLUME", MinArgs: 1, MaxArgs: 1,
	Long: `If the volume's node is down, the command says how much time is lost, asks, and then makes the standby the volume. ` +
		`When the old node returns, it stops its tasks and sets its data aside. ` +
		`If that node is only cut off, its tasks go on writing until then, unless their group has stop_on_client_after. So turn the machine off first.
If the volume's node answers, nothing is lost: the volume moves to the node of its standby. ` +
		`If that node has lost the data, -force stops the tasks there and takes the standby as it is.`,
	Example: "steppe volume promote pgdata\nsteppe volume promote -dry-run pgdata",
	New:     func() base.Runner { return &promote{} },
}

type promote struct{ yes, dryRun, force, detach bool }

func (p *promote) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&p.yes, "yes", false, "Do not ask.")
	fs.BoolVar(&p.detach, "detach", false, "Return once the promotion has begun. steppe operation status shows the progress.")
	fs.BoolVar(&p.dryRun, "dry-run", false, "Only say what would happen.")
	fs.BoolVar(&p.force, "force", false, "Take the standby as it is although the volume's node answers, as after the loss of its disk.")
}

func (p *promote) Run(ctx context.Context, o *base.IO, args []string) error {
	v, err := findHost(ctx, o, args[0])
	if err != nil {
		return err
	}
	plan, err := p.plan(ctx, o, v)
	if err != nil {
		return err
	}
	describePromotion(o, plan)
	if !plan.Lossless {
		saved, _ := o.Client.Backups().Volumes(ctx, v.ID, inNamespace(v.Namespace)) // the token may not read backups, or there are none
		mentionBackup(o, saved, plan)
	}
	if p.dryRun {
		return nil
	}
	if !plan.Lossless && !p.yes {
		if err := o.Confirm(ctx); err != nil {
			return err
		}
	}
	done, err := o.Client.Volumes().Promote(ctx, v.Namespace, v.ID, api.PromoteOptions{AcceptLoss: !plan.Lossless, Force: p.force})
	if err != nil {
		return err
	}
	switch {
	case p.detach && done.Operation != nil:
		return follow.Operation(ctx, o, done.Operation, true)
	case p.detach:
		return nil
	case done.Lossless || done.Forced:
		err = followMove(ctx, o, v, done.NodeID)
	case done.Operation == nil:
		o.Say("Volume %s is on node %s", base.Clean(strings.Join(done.Volumes, ", ")), base.Clean(done.NodeName))
	}
	if err != nil {
		return err
	}
	return follow.Aftermath(ctx, o, done.Operation)
}

// plan asks the servers what failing over to the volume's standby copy would do. It waits until they have marked the old node as down.
func (p *promote) plan(ctx context.Context, o *base.IO, v *model.HostVolume) (*copies.Promotion, error) {
	said := false
	plans := base.Poll(o, promotePause, func(ctx context.Context) (*copies.Promotion, error) {
		return o.Client.Volumes().Promote(ctx, v.Namespace, v.ID, api.PromoteOptions{DryRun: true, Force: p.force})
	})
	plans.Timeout = promotePatience
	for {
		plan, err := plans.Next(ctx)
		switch {
		case err != nil || plan.Wait == "":
			return plan, err
		case p.dryRun:
			o.Say("Not possible yet: %s", base.Clean(plan.Wait))
			return plan, nil
		case plans.Expired():
			return nil, model.Errorf(model.CodeConflict, "nothing was changed: %s", base.Clean(plan.Wait))
		case !said:
			said = true
			o.Say("Waiting: %s", base.Clean(plan.Wait))
		}
	}
}

func describePromotion(o *base.IO, p *copies.Promotion) {
	volumes, from, to := base.Clean(strings.Join(p.Volumes, ", ")), base.Clean(p.FromNodeName), base.Clean(p.NodeName)
	if p.Lossless {
		o.Say("Node %s answers, so nothing is lost: %s moves to node %s.", from, volumes, to)
		return
	}
	o.Say("The standby of %s on node %s is of %s (%s).", volumes, to, base.Time(time.Unix(0, p.At)), ago(p.At))
	loss := "What was written after that is lost: at most " + base.Age(time.Duration(p.Until-p.At).Round(time.Second))
	if p.Forced {
		loss += ". Node " + from + " stops the tasks, and sets its data aside."
	} else {
		loss += ", until node " + from + " was given up."
	}
	o.Say("%s", o.Paint(base.Yellow, loss))
	if !p.Fenced && !p.Forced {
		o.Say("Make sure that %s is off. If it is only cut off, its tasks still run, and what they write is lost too.", from)
	}
	if p.Warning != "" {
		o.Say("Warning: node %s does not suit the volume now, because %s.", to, base.Clean(p.Warning))
	}
}

// mentionBackup says so if a backup would lose less than the standby.
func mentionBackup(o *base.IO, saved []*backup.Volume, p *copies.Promotion) {
	for _, v := range saved {
		if last := verdict.NewestWhole(v); last != nil && last.At > p.At {
			o.Say("The backup of %s (%s) is newer than the standby. To use that instead: steppe job restore -node %s JOB",
				base.Time(time.Unix(0, last.At)), ago(last.At), base.Clean(p.NodeName))
		}
	}
}
