package job

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/cron"
	"github.com/steppe-project/steppe/model/standing"
)

// PeriodicForce is "job periodic force".
var PeriodicForce = &base.Command{
	Name: "job periodic force", Synopsis: "Launch a periodic job now", Args: "JOB", MinArgs: 1, MaxArgs: 1,
	Long: "Launches a child right away, and follows it until its instances have completed. " +
		"This works even if another child is running and prohibit_overlap is set. It does not affect the schedule.",
	Example: "steppe job periodic force backup\nsteppe job periodic force -detach backup",
	New:     func() base.Runner { return &force{} },
}

type force struct{ following }

func (f *force) Run(ctx context.Context, o *base.IO, args []string) error {
	job, err := o.Job(ctx, args[0])
	if err != nil {
		return err
	}
	out, err := o.Client.Jobs().PeriodicForce(ctx, job.ID, &api.Query{Namespace: job.Namespace})
	if err != nil {
		return err
	}
	return f.launched(ctx, o, out, job.Namespace)
}

// maxChildren is how many children are listed.
const maxChildren = 30

// children lists the child jobs of a periodic or parameterized job, newest first.
func (s *status) children(ctx context.Context, o *base.IO, job *model.Job) error {
	q := &api.Query{
		Namespace: job.Namespace, Prefix: job.ID + "/", Filter: "ParentID == " + strconv.Quote(job.ID), Reverse: true, PerPage: maxChildren + 1,
	}
	summary, _, err := o.Client.Jobs().Summary(ctx, job.ID, &api.Query{Namespace: job.Namespace})
	if err != nil {
		return err
	}
	list, _, err := o.Client.Jobs().List(ctx, q)
	if err != nil {
		return err
	}
	o.Title("Children")
	if c := summary.Children; c != nil {
		o.Fields("Pending", fmt.Sprint(c.Pending), "Running", fmt.Sprint(c.Running), "Ended", fmt.Sprint(c.Dead))
	}
	if len(list) == 0 {
		return nil
	}
	standings, err := o.JobStandings(ctx, list[:min(len(list), maxChildren)])
	if err != nil {
		return err
	}
	o.Title("Newest Children")
	var rows [][]string
	for i, j := range list[:len(standings)] {
		rows = append(rows, []string{j.ID, standings[i].Word, base.Ago(j.SubmitTime)})
	}
	o.CauseTable([]string{"ID", "Status", "Launched"}, rows, standings)
	if len(list) > maxChildren {
		o.Print("... and more")
	}
	return nil
}

// withoutCompleteLaunches drops the successfully completed children of periodic jobs, which would clutter the
// list. Running and failed children are kept, and so are those whose parent is gone.
func withoutCompleteLaunches(jobs []*model.JobListStub, standings []standing.Standing) ([]*model.JobListStub, []standing.Standing) {
	periodic := map[model.NamespacedID]bool{}
	for _, j := range jobs {
		periodic[model.NamespacedID{Namespace: j.Namespace, ID: j.ID}] = j.Periodic
	}
	var keptJobs []*model.JobListStub
	var keptStandings []standing.Standing
	for i, j := range jobs {
		if standings[i].Word == standing.Complete && periodic[model.NamespacedID{Namespace: j.Namespace, ID: j.ParentID}] {
			continue
		}
		keptJobs = append(keptJobs, j)
		keptStandings = append(keptStandings, standings[i])
	}
	return keptJobs, keptStandings
}

// launches returns the status fields that describe how a periodic or parameterized job launches children.
func launches(job *model.Job) []string {
	out := []string{"Periodic", base.YesNo(job.Periodic != nil), "Parameterized", base.YesNo(job.IsParameterized())}
	if job.ParentID != "" {
		out = append(out, "Parent", job.ParentID)
	}
	if job.Periodic != nil {
		out = append(out, "Next Launch", nextLaunch(job))
	}
	return out
}

// nextLaunch describes when a periodic job will next be launched.
func nextLaunch(job *model.Job) string {
	now := time.Now()
	next := cron.NextLaunch(job, now)
	switch {
	case !next.IsZero():
		return fmt.Sprintf("%s (in %s)", next.Format("2006-01-02T15:04:05Z07:00"), base.Age(next.Sub(now)))
	case job.Stop:
		return "never (the job is stopped)"
	case !job.Periodic.Enabled:
		return "never (launches are disabled)"
	}
	return "never"
}

// registered reports that a periodic or parameterized job was registered, and how it will be launched.
func registered(o *base.IO, job *model.Job) {
	id := base.Clean(job.ID)
	if job.Periodic == nil {
		o.Say("Job %q is registered. Launch it with: steppe job dispatch %s", id, id)
		return
	}
	o.Say("Job %q is registered. Next launch: %s", id, nextLaunch(job))
}
