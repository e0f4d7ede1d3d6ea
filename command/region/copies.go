package region

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/regions"
	"github.com/steppe-project/steppe/model/standing"
)

// Copy is how a job stands in one of its regions.
type Copy struct {
	Region string
	// Job is nil if the region lacks it, or does not answer.
	Job *model.Job `json:"-"`
	// Word is a status word, and Detail its cause.
	Word, Detail string

	deployment *model.Deployment // of the job's version
	reverted   *model.Job        // the version before, if it has failed and was taken back
	allocs     []*model.AllocListStub
	secrets    map[string]string // nil if they are not known
	err        error
}

// The words for a copy, besides those for any job.
const (
	unreachable = "unreachable"
	absent      = "not deployed"
	updating    = "updating"
	waiting     = "waiting"
)

func inspect(ctx context.Context, client *api.Client, id model.NamespacedID) *Copy {
	c := &Copy{Region: client.Config().Region}
	c.err = c.read(ctx, client.Jobs(), id)
	d := c.deployment
	switch {
	case model.CodeOf(c.err) == model.CodeNotFound:
		c.Job, c.Word, c.err = nil, absent, nil
	case model.CodeOf(c.err) == model.CodeDenied:
		c.Job, c.Word, c.Detail = nil, "denied", c.err.Error()
	case c.err != nil:
		c.Job, c.Word, c.Detail = nil, unreachable, explain(c.err).Error()
	case c.Job.Stop:
		c.Word = standing.Stopped
	case d.Active() && (d.Status == model.DeploymentPaused || len(d.UnpromotedGroups()) > 0):
		c.Word, c.Detail = waiting, d.StatusDescription
	case d.Active():
		c.Word = updating
	case d != nil && d.Status == model.DeploymentFailed:
		c.Word, c.Detail = standing.Failed, d.StatusDescription
	default:
		s := standing.OfJob(c.Job, c.allocs)
		c.Word, c.Detail = s.Word, s.Cause
	}
	if c.Job != nil && c.reverted != nil && c.Detail == "" {
		c.Detail = fmt.Sprintf("rollout %d has failed, and was reverted", c.reverted.Rollout())
	}
	return c
}

func (c *Copy) read(ctx context.Context, jobs api.Jobs, id model.NamespacedID) error {
	q := &api.Query{Namespace: id.Namespace}
	versions, _, err := jobs.Versions(ctx, id.ID, q)
	if err != nil {
		return err
	}
	if c.Job, _, err = jobs.Get(ctx, id.ID, q); err != nil {
		return err
	}
	deployments, _, err := jobs.Deployments(ctx, id.ID, false, q)
	if err != nil {
		return err
	}
	for _, d := range deployments {
		if d.IsOf(c.Job) {
			c.deployment = d
		}
		if len(versions) > 1 && d.IsOf(versions[1]) && d.Status != model.DeploymentSuccessful && versions[1].Rollout() > c.Job.Rollout() {
			c.reverted = versions[1]
		}
	}
	c.allocs, _, err = jobs.Allocations(ctx, id.ID, false, q)
	return err
}

func idOf(job *model.Job) model.NamespacedID {
	return model.NamespacedID{Namespace: job.Namespace, ID: job.ID}
}

func copiesOf(ctx context.Context, o *base.IO, id model.NamespacedID, names []string) []*Copy {
	return inEach(ctx, o, names, func(ctx context.Context, client *api.Client) *Copy { return inspect(ctx, client, id) })
}

// leftOut returns a job's copies that still run in regions which it no longer names, as far as those answer soon.
func leftOut(ctx context.Context, o *base.IO, job *model.Job) []*Copy {
	ctx, cancel := context.WithTimeout(ctx, patience/4)
	defer cancel()
	known, _ := o.Client.Cluster().Regions(ctx) // the job's own regions report a failure
	others := seq.Select(known, func(name string) bool { return !slices.Contains(job.Multiregion.Names(), name) })
	return seq.Select(copiesOf(ctx, o, idOf(job), others), func(c *Copy) bool { return c.Job.Rollout() > 0 && !c.Job.Stop })
}

// Section prints a job's regions side by side, if it has several.
func Section(ctx context.Context, o *base.IO, job *model.Job) {
	if job.Rollout() > 0 {
		o.Title("Regions")
		table(ctx, o, o.Out, append(copiesOf(ctx, o, idOf(job), job.Multiregion.Names()), leftOut(ctx, o, job)...))
	}
}

func table(ctx context.Context, o *base.IO, w io.Writer, all []*Copy) {
	for _, c := range all {
		if c.Job != nil && len(all) > 1 {
			c.secrets = readSecrets(ctx, o.Client.WithRegion(c.Region), c.Job)
		}
	}
	ahead := slices.MaxFunc(all, func(a, b *Copy) int { return a.Job.Rollout() - b.Job.Rollout() })
	newest := ahead.Job.Rollout()
	differ := false
	rows := base.Rows(all, func(c *Copy) []string {
		if c.Job == nil {
			differ = differ || c.Word == absent
			return []string{c.Region, "-", "-", "-", c.Word, base.Dash(c.Detail)}
		}
		rollout := strconv.Itoa(c.Job.Rollout())
		switch {
		case c.Job.Rollout() == 0:
			rollout, differ = "its own", true
		case c.Job.Rollout() < newest && !slices.Contains(ahead.Job.Multiregion.Names(), c.Region):
			rollout += " (left out since)"
		case c.Job.Rollout() < newest:
			rollout, differ = rollout+" (behind)", true
		}
		detail := c.Detail
		if ahead.Job != nil && c != ahead && slices.Contains(ahead.Job.Multiregion.Names(), c.Region) {
			text, differs := c.compareWith(ahead)
			detail, differ = strings.Trim(detail+"; "+text, "; "), differ || differs
		}
		running := seq.Select(c.allocs, func(a *model.AllocListStub) bool { return a.ClientStatus == model.ClientRunning })
		return []string{c.Region, rollout, fmt.Sprint(c.Job.Version), strconv.Itoa(len(running)), c.Word, base.Dash(detail)}
	})
	base.WriteTable(w, []string{"Region", "Rollout", "Version", "Running", "Status", "Detail"}, rows)
	if differ && newest > 0 {
		o.Say("The regions differ. " +
			"Unless a rollout is still under way, run its command again to finish it, or revert it. Repeat a setting that one lacks.")
	}
}

// chosen reports whether the user has named a region, to which a command about a job then keeps.
func chosen(o *base.IO) bool { return o.Client.Config().Region != "" }

// Elsewhere returns a job of several regions that the agent's own region lacks, or nil.
func Elsewhere(ctx context.Context, o *base.IO, id string) *model.Job {
	names, _ := o.Client.Cluster().Regions(ctx) // the caller has its own error to report
	if chosen(o) || len(names) < 2 {
		return nil
	}
	found := inEach(ctx, o, names, func(ctx context.Context, client *api.Client) *model.Job {
		job, _, _ := client.Jobs().Get(ctx, id, nil)
		return job
	})
	return seq.Find(slices.Values(found), func(job *model.Job) bool { return job.Rollout() > 0 })
}

// Job is like IO.Job, but also finds a job of several regions that the agent's own region lacks.
func Job(ctx context.Context, o *base.IO, id string) (*model.Job, error) {
	job, err := o.Job(ctx, id)
	if model.CodeOf(err) != model.CodeNotFound {
		return job, err
	}
	if job = Elsewhere(ctx, o, id); job != nil {
		return job, nil
	}
	return nil, err
}

// Share has a region's copies of some jobs.
type Share struct {
	IO   *base.IO
	Jobs []*model.Job
}

// Shares returns what a command about jobs is to act on: their copies in all regions, unless the user has chosen one region and
// global is not set. It fails unless each region answers, and gives the token one of the capabilities.
func Shares(ctx context.Context, o *base.IO, jobs []*model.Job, global bool, anyOf ...acl.Capability) ([]*Share, error) {
	var names []string
	byRegion := map[string][]*model.Job{}
	add := func(region string, job *model.Job) {
		if byRegion[region] == nil {
			names = append(names, region)
		}
		byRegion[region] = append(byRegion[region], job)
	}
	several := slices.ContainsFunc(jobs, func(job *model.Job) bool { return job.Rollout() > 0 })
	if several && chosen(o) && !global {
		o.Say("This is for region %s alone. Without -region and STEPPE_REGION, it covers all regions of the job.", base.Clean(o.Client.Config().Region))
	}
	if !several || chosen(o) && !global {
		return []*Share{{o, jobs}}, nil
	}
	for _, job := range jobs {
		if job.Rollout() == 0 {
			add(job.Region, job)
			continue
		}
		if _, err := check(ctx, o, job.Multiregion.Names(), job.Namespace, anyOf); err != nil {
			return nil, fmt.Errorf("%w. To act on one region, give -region", err)
		}
		for _, c := range leftOut(ctx, o, job) {
			o.Say("Job %q also runs in region %s, which is not in its multiregion block, and is left alone there. To act on that, give -region %[2]s",
				base.Clean(job.ID), base.Clean(c.Region))
		}
		for _, c := range copiesOf(ctx, o, idOf(job), job.Multiregion.Names()) {
			switch {
			case c.err != nil:
				return nil, fmt.Errorf("region %q: %s. %s", c.Region, c.Detail, apply.NothingChanged)
			case c.Job.Rollout() > 0:
				add(c.Region, c.Job)
			case c.Job != nil:
				o.Say("Job %q in region %s is that region's own, and is left alone.", base.Clean(job.ID), base.Clean(c.Region))
			}
		}
	}
	return seq.Map(names, func(name string) *Share { return &Share{o.InRegion(name), byRegion[name]} }), nil
}

// check fails unless each region answers, and gives the token one of the capabilities.
func check(ctx context.Context, o *base.IO, names []string, namespace string, anyOf []acl.Capability) ([]*regions.Status, error) {
	var mu sync.Mutex
	var faults []string
	all := inEach(ctx, o, names, func(ctx context.Context, client *api.Client) *regions.Status {
		s, err := client.Regions().Status(ctx, namespace, anyOf...)
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			faults = append(faults, fmt.Sprintf("region %.64q: %v", client.Config().Region, explain(err)))
		}
		return s
	})
	if len(faults) == 0 {
		return all, nil
	}
	slices.Sort(faults)
	return nil, cmp.Or(ctx.Err(), error(model.Errorf(model.CodeConflict, "%s\nNothing was changed", strings.Join(faults, "\n"))))
}

// Each calls do for every share, also after a failure, and returns the first one.
func Each(ctx context.Context, shares []*Share, do func(*Share) error) (first error) {
	if len(shares) == 1 {
		return do(shares[0])
	}
	for _, s := range shares {
		first = cmp.Or(first, ctx.Err())
		if ctx.Err() == nil {
			err := reported(s.IO, do(s))
			first = cmp.Or(first, err)
		}
	}
	return first
}

// reported prints an error under its region's name, and returns one that only has its exit code.
func reported(o *base.IO, err error) error {
	if err == nil || errors.Is(err, context.Canceled) {
		return err
	}
	exit, is := errors.AsType[*base.Exit](err)
	if !is {
		exit = &base.Exit{Code: base.ExitError, Text: "Error: " + strings.TrimSpace(err.Error()), Cause: err}
	}
	if exit.Text != "" {
		o.Say("%s", exit.Text)
	}
	return &base.Exit{Code: exit.Code}
}

// Lead returns the share of the region home or, if there is none, of the region that is furthest ahead.
func Lead(shares []*Share, home string) *Share {
	progress := func(s *Share) (sum int) {
		for _, job := range s.Jobs {
			sum += job.Rollout()
		}
		return sum
	}
	lead := slices.MaxFunc(shares, func(a, b *Share) int { return progress(a) - progress(b) })
	return cmp.Or(seq.Find(slices.Values(shares), func(s *Share) bool { return s.IO.Client.Config().Region == home }), lead)
}
