package apply

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// Spread is shared by the sessions with which one command writes the same files to several regions. The command first
// rehearses in each region, which changes nothing and settles the number of each job's rollout.
type Spread struct {
	// Block has the regions and the strategy for jobs without a multiregion block.
	Block *model.Multiregion
	// Regions are those that are written to. Sources are those in which images are looked for, in order.
	Regions, Sources []string
	// Log gets the output of builds.
	Log io.Writer

	mu        sync.Mutex
	rehearsed bool
	rollouts  map[model.NamespacedID]*rolloutNumber
	built     map[string]convert.Built // by repository, so that all regions run the same image
}

// rolloutNumber is the newest rollout of a job in any region, and the first that none has had.
type rolloutNumber struct {
	newest, unused int
	// changes is set if the files differ from the newest rollout, or that has failed. Otherwise the command resumes that one.
	changes bool
	// regions are those that the job has already.
	regions []string
}

// Rehearsing reports whether nothing may be written yet. s may be nil.
func (s *Spread) Rehearsing() bool { return s != nil && !s.rehearsed }

// EndRehearsal lets the sessions write. It returns the number of each job's rollout.
func (s *Spread) EndRehearsal() map[model.NamespacedID]int {
	s.rehearsed = true
	out := map[model.NamespacedID]int{}
	for id, n := range s.rollouts {
		if n.changes {
			n.newest = n.unused
		}
		out[id] = n.newest
	}
	return out
}

func idOf(job *model.Job) model.NamespacedID {
	return model.NamespacedID{Namespace: job.Namespace, ID: job.ID}
}

// Localize turns a job into its copy for the session's region, and brings its images there.
func (s *Spread) Localize(ctx context.Context, o *Session, l *JobFile) error {
	job, region := l.Job, o.Client.Config().Region
	switch {
	case l.Region != "" || job.Rollout() > 0:
		return model.Errorf(model.CodeInvalid, "job %q is for region %q alone, so it cannot go to several: remove its region", job.ID, job.Region)
	case job.Multiregion != nil && !slices.Contains(job.Multiregion.Names(), region):
		return model.Errorf(model.CodeInvalid, "the multiregion block of job %q does not name region %q", job.ID, region)
	}
	number, err := s.number(ctx, o.Client, job)
	if err != nil {
		return err
	}
	if job.Multiregion == nil {
		job.Multiregion = s.blockWith(number.regions)
	}
	job.Localize(region, number.newest)
	for ref := range images.Refs(job) {
		if _, err := s.bring(ctx, o, job.Namespace, ref); err != nil {
			return err
		}
	}
	return nil
}

// blockWith returns the block for a job whose file has none. The job keeps the regions that it has, in their order, so that a
// rollout to some of them does not part it from the others.
func (s *Spread) blockWith(had []string) *model.Multiregion {
	block := &model.Multiregion{Strategy: new(*s.Block.Strategy)}
	for _, name := range slices.Concat(had, s.Block.Names()) {
		if !slices.Contains(block.Names(), name) {
			block.Regions = append(block.Regions, &model.MultiregionRegion{Name: name})
		}
	}
	return block
}

func (s *Spread) number(ctx context.Context, client *api.Client, job *model.Job) (*rolloutNumber, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := s.rollouts[idOf(job)]; n != nil {
		return n, nil
	}
	n, failed := &rolloutNumber{unused: 1}, 0
	q := &api.Query{Namespace: job.Namespace}
	for _, region := range s.Regions {
		jobs := client.WithRegion(region).Jobs()
		versions, _, err := jobs.Versions(ctx, job.ID, q)
		if err != nil && !notFound(err) {
			return nil, fmt.Errorf("region %q: %w", region, err)
		}
		if len(versions) == 0 {
			continue
		}
		now := versions[0]
		n.regions = append(n.regions, now.Multiregion.Names()...)
		n.newest = max(n.newest, now.Rollout())
		n.unused = max(n.unused, slices.Max(seq.Map(versions, (*model.Job).Rollout))+1)
		d, _, err := jobs.Deployment(ctx, job.ID, q)
		if err != nil {
			return nil, fmt.Errorf("region %q: %w", region, err)
		}
		if d != nil && d.IsOf(now) && d.Status == model.DeploymentFailed {
			failed = max(failed, now.Rollout())
		}
	}
	n.newest = cmp.Or(n.newest, n.unused)
	n.changes = failed == n.newest // only a new version is tried again
	seq.Put(&s.rollouts, idOf(job), n)
	return n, nil
}

// Differs tells the rehearsal that the files would change a region's job. s may be nil.
func (s *Spread) Differs(have *model.Job) {
	if !s.Rehearsing() {
		return
	}
	if n := s.rollouts[idOf(have)]; n != nil && have.Rollout() == n.newest {
		n.changes = true
	}
}

// bring copies a built or loaded image to the session's region. It reports whether the image was missing there.
func (s *Spread) bring(ctx context.Context, o *Session, namespace, ref string) (bool, error) {
	missing, err := o.Client.Regions().CopyImage(ctx, namespace, ref, s.Sources, !s.rehearsed)
	if missing && s.rehearsed {
		o.note("The image %.100s is copied to this region.", ref)
	}
	return missing, err
}

// inspect returns an image that the session's region lacked, or nil. An error shows when the job is localized.
func (s *Spread) inspect(ctx context.Context, o *Session, ref string) *api.Image {
	if missing, _ := s.bring(ctx, o, namespaceOf(o), ref); !missing {
		return nil
	}
	for _, region := range s.Sources {
		if image, _ := o.Client.WithRegion(region).Images().Inspect(ctx, ref, false); image != nil {
			return image
		}
	}
	return nil
}

// build calls build in the first region, and gives the others its image.
func (s *Spread) build(repository string, build func() (convert.Built, error)) (convert.Built, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if image, done := s.built[repository]; done {
		return image, nil
	}
	image, err := build()
	if s.built == nil {
		s.built = map[string]convert.Built{}
	}
	if err == nil {
		s.built[repository] = image
	}
	return image, err
}

// Multiregion returns the block that the bundle's jobs have, or nil if none has one. It fails if their regions or strategies differ.
func (b *Bundle) Multiregion() (*model.Multiregion, error) {
	first := seq.Find(slices.Values(b.jobs), func(l *JobFile) bool { return l.Job.Multiregion != nil && l.Job.Rollout() == 0 })
	if first == nil {
		return nil, nil
	}
	block := first.Job.Multiregion
	for _, l := range b.jobs {
		if m := l.Job.Multiregion; m == nil || !slices.Equal(m.Names(), block.Names()) || *m.Strategy != *block.Strategy {
			return nil, model.Errorf(model.CodeInvalid, "%s and %s differ in their regions or strategy: apply them apart, or name the regions with -regions",
				first.from, l.from)
		}
	}
	return block, nil
}

// localize leaves out the workloads that are not in the files, or that wait for an object.
func (s *Set) localize(ctx context.Context, l *JobFile) error {
	if d := s.decided[keyOf(l.Job.Namespace, l.Job.ID)]; s.o.Spread == nil || l.converted && (d.affected || d.Waiting != "") {
		return nil
	}
	return s.o.Spread.Localize(ctx, s.o, l)
}

// checkRegions refuses to make a job of several regions into a job of one, which a forgotten -regions would do. It also gives
// new variables a rollout of their own, by which a rollback tells releases apart.
func (s *Set) checkRegions(l *JobFile, have *model.Job) error {
	if have != nil && s.restartsForVariable(have) {
		s.o.Spread.Differs(have)
	}
	meant := s.options.Force || l.Region != "" || s.o.Client.Config().Region != ""
	if meant || have.Rollout() == 0 || len(have.Multiregion.Regions) == 1 || l.Job.Multiregion != nil {
		return nil
	}
	return model.Errorf(model.CodeConflict, "job %q runs in several regions: give -regions %s to update them all, "+
		"or -region %s to part this one from the others", have.ID, strings.Join(have.Multiregion.Names(), ","), have.Region)
}
