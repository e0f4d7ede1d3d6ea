package gitwatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/engine/git"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

const (
	// lookInterval paces the leader while a commit is on its way.
	lookInterval = 500 * time.Millisecond
	maxAttempts  = 4
	// retryPause is multiplied by the cube of the attempts so far.
	retryPause = 5 * time.Second
	maxRunTime = 3 * time.Hour
	// maxWaitTime limits the wait for a node.
	maxWaitTime = 10 * time.Minute
	// maxRunning keeps the jobs of a namespace from taking the memory that their builds wait for. One of them may be a preview's.
	maxRunning = 3
	maxURLs    = 10
)

// driveTask starts and follows the jobs that deploy commits.
func (h *Handlers) driveTask() loop.Task {
	var due time.Time
	h.termIndex.Store(h.Store.Snapshot().Index())
	run := func(ctx context.Context) (err error) {
		due = time.Time{}
		for s := range seq.Filter(h.Store.Snapshot().Sources(state.Range{}), isOfApp) {
			for _, b := range seq.Select(s.Branches(), func(b *repos.Branch) bool { return !b.Ended() && b.Commit != "" }) {
				due = time.Now().Add(lookInterval)
				err = errors.Join(err, h.drive(ctx, s, b))
			}
		}
		return err
	}
	return loop.Task{Run: run, Tables: []state.Table{state.TableSources}, Due: func() time.Time { return due }, Failure: "cannot go on with a commit"}
}

func (h *Handlers) drive(ctx context.Context, s *repos.Source, seen *repos.Branch) error {
	edit := func(do func(*change, *repos.Branch) error) error {
		_, err := h.update(ctx, s, func(c *change) error {
			if b := c.Branch(seen.Name); b != nil && b.Status == seen.Status && b.SeenTime == seen.SeenTime {
				return do(c, b)
			}
			return nil
		})
		return err
	}
	if seen.Status == repos.Deploying {
		return edit((*change).follow)
	}
	refusal := edit(func(c *change, b *repos.Branch) error { return h.start(ctx, c, b) })
	if refusal == nil || ctx.Err() != nil || retry.Transient(refusal) {
		return refusal
	}
	return edit(func(c *change, b *repos.Branch) error {
		c.fail(b, refusal.Error(), false)
		return nil
	})
}

// stoppedReason says why a push does not start the app.
func (c *change) stoppedReason() string {
	return fmt.Sprintf("the app is stopped or deleted: steppe git sync -namespace %s %s starts a stopped one, steppe undo brings back a deleted one, "+
		"and steppe git delete ends the watch", c.Namespace, c.App)
}

// checkDeleted keeps a deleted app from being made anew, without its settings and in the way of an undo.
func (c *change) checkDeleted() error {
	if c.Main.Deployed == "" || len(c.snap.Target(c.Namespace, c.App).Jobs) > 0 {
		return nil
	}
	for item := range c.snap.Trash(c.Namespace) {
		if len(item.Jobs) > 0 && apps.NameOf(item.Jobs[0].Job) == c.App && item.Jobs[0].Job.ActsFor == nil {
			return conflict("the app is in the trash with its variables, domains and databases: bring it back with steppe undo -namespace %s job %s, "+
				"or make a new one with steppe deploy -namespace %[1]s -name %[3]s %[4]s", c.Namespace, item.Name, c.App, c.Repository)
		}
	}
	return nil
}

func (c *change) appRuns() bool {
	return slices.ContainsFunc(c.snap.Target(c.Namespace, c.App).Jobs, func(job *model.Job) bool { return !job.Stop })
}

// obstacle says what a commit waits for, or returns "".
func (c *change) obstacle(b *repos.Branch) string {
	running, previews := 0, 0
	for s := range seq.Filter(c.snap.Sources(state.Range{Namespace: c.Namespace}), isOfApp) {
		for i, other := range s.Branches() {
			if other.Status == repos.Deploying {
				running++
				previews += min(i, 1)
			}
		}
	}
	switch config := c.snap.SchedulerConfig(); {
	case config.RestoreHold || config.RejectJobRegistration:
		return "the cluster takes no new jobs now"
	case b.Attempts > 0 && c.now.Sub(time.Unix(0, b.StartTime)) < retryPause*time.Duration(b.Attempts*b.Attempts*b.Attempts):
		return b.Reason
	case b != &c.Main && c.Main.Deployed == "":
		return "the app itself is to be deployed first"
	case running >= maxRunning || b != &c.Main && previews > 0:
		return "other commits are being deployed"
	}
	return ""
}

func (h *Handlers) start(ctx context.Context, c *change, b *repos.Branch) error {
	b.Reason = c.obstacle(b)
	if b.Reason != "" {
		return nil
	}
	if b != &c.Main {
		if ready, err := h.awaitBackups(ctx, c, b); !ready {
			return err
		}
		if err := h.preparePreview(ctx, c, b); err != nil {
			return err
		}
	} else if b.Deployed != "" && !b.Asked && !c.appRuns() {
		return conflict("%s", c.stoppedReason())
	}
	job := h.jobOf(c)
	id := model.NamespacedID{Namespace: job.Namespace, ID: job.ID}
	c.steps = append(c.steps,
		&fsm.RegisterJob{Job: job, EnforceIndex: true, Eval: proposal.Eval(proposal.RandomID(), model.TriggerJobRegister, id, job, c.now)})
	b.Job, b.AllocID = job.ID, ""
	b.Status, b.StartTime = repos.Deploying, c.now.UnixNano()
	b.Attempts++
	return nil
}

// jobOf returns a job that has nothing of a user's choice, and so needs no admission. The namespace's rules and quota hold for it.
func (h *Handlers) jobOf(c *change) *model.Job {
	job := model.NewJob(model.JobTypeBatch)
	job.Region, job.Namespace = h.Region, c.Namespace
	job.ID = "git-" + c.App + "-" + proposal.RandomID()[:8]
	job.NodePool = c.snap.Namespace(c.Namespace).Pool()
	job.Priority = model.MinPriority
	job.SubmitTime = c.now.UnixNano()
	job.Meta = map[string]string{alert.MetaAlerts: alert.Off}
	g := model.NewTaskGroup(job)
	g.Name = repos.Task
	g.RestartPolicy.Attempts = 0
	g.ReschedulePolicy.Attempts = 0
	t := model.NewTask(g)
	t.Name, t.Driver = repos.Task, footprint.Container
	t.Resources.CPU, t.Resources.MemoryMB = 20, repos.TaskMemoryMB
	t.LogConfig.MaxFiles = 2
	t.Identity = &model.WorkloadIdentity{Env: true}
	t.Env = map[string]string{git.EnvRanges: strings.Join(clusterRanges(c.snap), " ")}
	t.Config = map[string]any{"image": "localhost/steppe", "deployer": true}
	g.Tasks = []*model.Task{t}
	job.TaskGroups = []*model.TaskGroup{g}
	job.Canonicalize()
	c.snap.Namespace(c.Namespace).DropRights(job)
	return job
}

// follow notices a job that will never report.
func (c *change) follow(b *repos.Branch) error {
	job, age := c.snap.Job(c.Namespace, b.Job), c.now.Sub(time.Unix(0, b.StartTime))
	for e := range c.snap.BlockedEvals(c.Namespace, b.Job) {
		if m := e.FailedTGAllocs[repos.Task]; m != nil {
			b.Reason = "no node can take its job: " + strings.Join(standing.PlacementReasons(m), " ")
		}
	}
	ended := seq.Find(c.snap.AllocsByJob(c.Namespace, b.Job), func(a *model.Allocation) bool { return a.Terminal() || a.ClientStatus == model.ClientUnknown })
	switch {
	case job == nil || job.JobModifyIndex != b.JobIndex:
		c.fail(b, "its job was stopped or changed", false)
	case age > maxRunTime || b.AllocID == "" && age > maxWaitTime:
		c.fail(b, cmp.Or(b.Reason, "it has not ended within "+standing.Age(age)), false)
	case ended != nil:
		crash := standing.LastCrash(cmp.Or(ended.TaskStates[repos.Task], &model.TaskState{}))
		c.fail(b, fmt.Sprintf("its task on node %s has ended: %s", ended.NodeName, cmp.Or(ended.DesiredDescription, crash, ended.ClientStatus)), true)
	}
	return nil
}

func (c *change) fail(b *repos.Branch, reason string, retry bool) {
	c.stop(b)
	b.Status, b.Reason = repos.Failed, alert.Line(strings.ReplaceAll(reason, "\n", " "), maxReason)
	if retry && b.Attempts < maxAttempts {
		b.Status, b.Reason = repos.Waiting, "it is tried again after this failure: "+b.Reason
	}
}

// asTask lets edit change the branch that the calling task deploys. It verifies the token itself, because access control may be off.
func (h *Handlers) asTask(ctx context.Context, edit func(*change, *repos.Branch) error) error {
	snap, err := h.current(ctx)
	if err != nil {
		return err
	}
	refusal := model.Errorf(model.CodeDenied, "Permission denied: this needs the task that deploys a commit")
	who, err := identity.Verify(snap, rpc.CredentialOf(ctx).Secret, h.Now())
	if err != nil || who.App == "" {
		return refusal
	}
	s, seen := identity.Deploying(snap, snap.Alloc(who.ID))
	_, err = h.update(ctx, s, func(c *change) error {
		b := c.Branch(seen.Name)
		if b == nil || b.Job != seen.Job {
			return refusal
		}
		b.AllocID, b.Reason = who.ID, ""
		return edit(c, b)
	})
	return err
}

func (h *Handlers) order(ctx context.Context, _ *msg.GitRequest) (*repos.Order, error) {
	out := &repos.Order{}
	err := h.asTask(ctx, func(c *change, b *repos.Branch) (err error) {
		out.Source, out.Branch = c.Copy(), *b
		out.Credentials, err = h.open(ctx, c.Source)
		out.Credentials.HookSecret = ""
		if b != &c.Main {
			out.Credentials.Env, out.Credentials.EnvFile, out.Credentials.Start, out.Credentials.Volumes = nil, nil, "", nil
			out.Source.Domains, out.Source.Prune, out.Source.Rehearse = nil, true, nil
			out.Source.Databases = seq.Map(databasesOf(c.snap, c.Source), func(job *model.Job) string { return databaseOption(c.snap, c.Source, job) })
		}
		return err
	})
	return out, err
}

// keptSettings reports whether a commit has got as far as the app's first release, whose settings stay even if it fails.
func (c *change) keptSettings(b *repos.Branch) bool {
	all := c.snap.Releases(b.Namespace, c.App)
	own := func(r *apps.Record) bool { return r.Author == c.Actor() && r.CreateTime >= b.StartTime }
	return c.snap.App(b.Namespace, c.App) != nil && slices.ContainsFunc(all, own) && !slices.ContainsFunc(all, (*apps.Record).WasLive)
}

func (h *Handlers) report(ctx context.Context, r *msg.GitRequest) (*msg.Empty, error) {
	o := &r.Outcome
	return &msg.Empty{}, h.asTask(ctx, func(c *change, b *repos.Branch) error {
		b.Commit = cmp.Or(o.Commit, b.Commit)
		if o.Failure != "" {
			// A call or an upload may have broken off with the last leader, or a build with its node.
			disturbed := b.JobIndex <= h.termIndex.Load() || seq.Any(c.snap.Builds(state.Range{Namespace: b.Namespace}), func(build *builds.Build) bool {
				n := c.snap.Node(build.NodeID)
				return build.CreateIndex > b.JobIndex && n != nil && !n.Ready()
			})
			c.fail(b, o.Failure, o.Retry || disturbed)
		} else {
			c.stop(b)
			b.Status, b.Deployed = repos.Deployed, b.Commit
			b.URLs = o.URLs[:min(len(o.URLs), maxURLs)]
		}
		if b != &c.Main || o.Failure != "" && !c.keptSettings(b) {
			return nil
		}
		// These are settings now. Asking for them again would undo the user's later changes.
		c.Databases, c.Domains = nil, nil
		login, err := h.open(ctx, c.Source)
		if err != nil || !o.Settled {
			return err
		}
		login.Env, login.EnvFile, login.Start, login.Volumes = nil, nil, "", nil
		return h.seal(ctx, c.Source, login)
	})
}
