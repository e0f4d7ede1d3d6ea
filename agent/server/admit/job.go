package admit

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/effects"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/traffic/netpolicy"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/rules"
	"github.com/steppe-project/steppe/model/verdict"
)

var errRegistration = model.Errorf(model.CodeDenied, "job registration, dispatch, and scale are disabled by the scheduler configuration")

// jobRegister answers the RPC. A request that keeps something of the job's present version, such as its settings, begins again if
// another version is written in the meantime. It would otherwise take that change back.
func (h *Handlers) jobRegister(ctx context.Context, sent *msg.JobRegisterRequest) (*msg.JobRegisterResponse, error) {
	if err := checkWaiting(h.cfg.Store.Snapshot(), sent.Job); err != nil && !h.cfg.Forecast {
		return nil, err
	}
	if h.cfg.RegisterWithDatabases != nil && concernsDatabases(h.cfg.Store.Snapshot(), sent.Job) {
		return h.cfg.RegisterWithDatabases(ctx, sent)
	}
	keeps := sent.KeepScaled || sent.KeepSettings != nil || sent.PreserveCounts || sent.PreserveResources
	if !keeps || sent.EnforceIndex || sent.Job == nil {
		return h.JobRegister(ctx, sent)
	}
	r := *sent
	r.EnforceIndex = true
	for {
		snap := h.cfg.Store.Snapshot()
		r.JobModifyIndex = 0
		if now := snap.Job(cmp.Or(r.Job.Namespace, model.DefaultNamespace), r.Job.ID); now != nil {
			r.JobModifyIndex = now.JobModifyIndex
		}
		resp, err := h.register(ctx, snap, &r)
		if !errtext.JobChanged.Begins(err) {
			return resp, err
		}
		if r.RequestID != "" { // the refusal is remembered under this ID, so a repeated request arrives at the same next one
			r.RequestID = proposal.ID("next attempt of request", r.RequestID)
		}
	}
}

// JobRegister creates or updates a job. It is exported because dry runs, such as job plan, call it too.
func (h *Handlers) JobRegister(ctx context.Context, r *msg.JobRegisterRequest) (*msg.JobRegisterResponse, error) {
	if r.Job == nil {
		return nil, model.Errorf(model.CodeInvalid, "missing job for registration")
	}
	return h.register(ctx, h.cfg.Store.Snapshot(), r)
}

func (h *Handlers) register(ctx context.Context, snap *state.Snapshot, r *msg.JobRegisterRequest) (*msg.JobRegisterResponse, error) {
	if snap.SchedulerConfig().RejectJobRegistration {
		return nil, errRegistration
	}
	c, notes, err := h.registration(ctx, snap, r)
	if err != nil {
		return nil, err
	}
	if now := snap.Job(c.Job.Namespace, c.Job.ID); now != nil && now.Stop && !r.Job.Stop {
		rpc.SetCommand(ctx, msg.JobRegister.Name, msg.JobStart)
	}
	return h.commitJob(ctx, snap, r, notes, c)
}

// NextVersion returns the job that a registration would store.
func (h *Handlers) NextVersion(ctx context.Context, r *msg.JobRegisterRequest) (*model.Job, error) {
	snap := h.cfg.Store.Snapshot()
	c, _, err := h.registration(ctx, snap, r)
	if err != nil {
		return nil, err
	}
	scaled := cmp.Or(snap.ScalingEvents(c.Job.Namespace, c.Job.ID), &state.ScalingEvents{})
	job, _ := model.SettleCounts(c.Job, snap.Job(c.Job.Namespace, c.Job.ID), scaled.Origins, c.KeepScaled)
	return job, nil
}

// registration admits a job, and returns its command with notes for its author.
func (h *Handlers) registration(ctx context.Context, snap *state.Snapshot, r *msg.JobRegisterRequest) (*fsm.RegisterJob, []string, error) {
	if err := checkPriority(r.EvalPriority); err != nil {
		return nil, nil, err
	}
	job := r.Job.Copy()
	if err := h.checkJob(ctx, snap, job); err != nil {
		return nil, nil, err
	}
	now := snap.Job(job.Namespace, job.ID)
	notes, err := h.settle(ctx, snap, r, job)
	if err == nil {
		err = cmp.Or(checkDatabase(job, now), checkDomains(snap, job), checkSharing(snap, job, now), checkLinks(snap, job, now))
	}
	if err != nil {
		return nil, nil, err
	}
	apps.WriteUses(job)
	if r.PreserveCounts {
		preserveCounts(job, now)
	}
	if r.PreserveResources && now != nil {
		preserveResources(job, now)
		if err := h.checkJob(ctx, snap, job); err != nil {
			return nil, nil, err
		}
	}
	// If the job carries the current modify index, the sender read it from the servers and has seen the scaled counts. So use
	// the submitted counts instead of keeping the scaled ones.
	keep := r.KeepScaled && !r.PreserveCounts && now != nil && job.JobModifyIndex != now.JobModifyIndex
	if keep {
		notes = append(notes, countNotes(snap, job, now)...)
	}
	if now != nil { // without it, an unchanged file would replace the instances
		apps.SetRevision(job, cmp.Or(job.Meta[apps.MetaRevision], now.Meta[apps.MetaRevision]))
	}
	// The leader must start neither a database that it renews, nor a stopped process that it gives its app's settings.
	leaderWritesStopped := r.Settled && job.Stop
	wasStopped := now != nil && now.Stop
	staysStopped := leaderWritesStopped && (verdict.IsDatabase(job) || wasStopped)
	clearServerFields(job)
	job.Stop = staysStopped
	job = withoutNeedlessRun(job, now)
	job.SubmitTime = h.cfg.Now().UnixNano()
	return &fsm.RegisterJob{
		Job: job, EnforceIndex: r.EnforceIndex, JobModifyIndex: r.JobModifyIndex,
		Eval: h.eval(job, model.TriggerJobRegister, r.EvalPriority, r.RequestID), Submission: r.Submission,
		KeepScaled: keep,
	}, notes, nil
}

// commitJob proposes a registration that has passed admission, and puts notes before those of the response.
func (h *Handlers) commitJob(ctx context.Context, snap *state.Snapshot, r *msg.JobRegisterRequest, notes []string,
	c *fsm.RegisterJob) (*msg.JobRegisterResponse, error) {
	var warnings []string
	if err := h.checkVolumes(snap, r, c); err != nil {
		if !h.cfg.Forecast {
			return nil, err
		}
		// A plan still shows the change, which may be a part of a larger one that mends this.
		warnings = append(warnings, "this change will be refused: "+err.Error())
	}
	out, err := h.propose(ctx, r.RequestID, c)
	if err != nil {
		return nil, err
	}
	resp := registered(out)
	resp.Warnings, resp.Notes = h.remarks(ctx, snap, r.Job, c.Job, warnings)
	resp.Notes = append(notes, resp.Notes...)
	return resp, nil
}

// remarks returns the warnings and notes for a job that was registered since snap, as it was submitted and as it is stored.
func (h *Handlers) remarks(ctx context.Context, snap *state.Snapshot, submitted, job *model.Job, warnings []string) (string, []string) {
	now := snap.Job(job.Namespace, job.ID)
	warnings = append(warnings, jobWarnings(job, oversubscribes(snap, job))...)
	warnings = slices.Concat(warnings, secretWarnings(snap, job, now), sizeWarnings(submitted, job, now), resizeWarnings(snap, job, now))
	warnings = slices.Concat(warnings, confinementWarnings(h.cfg.Store.Snapshot(), job))
	if snap.SchedulerConfig().RestoreHold {
		warnings = append(warnings, snap.HoldText())
	}
	routeWarnings, routeNotes := routeRemarks(h.cfg.Store.Snapshot(), job)
	exposures := effects.Warnings(snap, h.cfg.Store.Snapshot(), job.Namespace, job.ID)
	policyWarnings := netpolicy.NewView(ctx, h.cfg.Store.Snapshot()).JobWarnings(job)
	warnings = slices.Concat(warnings, ruleWarnings(snap, job), routeWarnings, exposures, policyWarnings, regionWarnings(snap, job, now))
	return warningsText(warnings), routeNotes
}

// registered builds the response to a command that wrote a job.
func registered(out fsm.Outcome) *msg.JobRegisterResponse {
	resp := &msg.JobRegisterResponse{WriteMeta: msg.WriteMeta{Index: out.Index}}
	if r, ok := out.Value.(*fsm.JobResult); ok {
		resp.EvalID = r.EvalID
		resp.EvalCreateIndex = r.EvalCreateIndex
		resp.JobModifyIndex = r.JobModifyIndex
	}
	return resp
}

// checkJob fills in a job's defaults and validates it.
func (h *Handlers) checkJob(ctx context.Context, snap *state.Snapshot, job *model.Job) error {
	// If the job's region is empty or the default ("global"), use this server's region.
	if job.Region == "" || job.Region == model.DefaultRegion {
		job.Region = h.cfg.Region
	}
	defaultPool(snap, job)
	job.Canonicalize()
	h.fitDefaults(ctx, snap, job)
	if job.Region != h.cfg.Region {
		return model.Errorf(model.CodeInvalid, "No path to region: the job is for region %q, and this is %q: "+
			"ask for that region (?region=, -region), or change the job's", job.Region, h.cfg.Region)
	}
	if err := model.ProblemsError(rules.Problems(job)); err != nil {
		return err
	}
	if err := cmp.Or(h.checkRegions(snap, job), checkApp(ctx, snap, job), kinds.CheckOpened(job)); err != nil {
		return err
	}
	if err := fitPreview(snap, job); err != nil {
		return err
	}
	job.SettleOrder()
	if err := h.checkLaunches(job); err != nil {
		return err
	}
	if err := h.checkQueries(job); err != nil {
		return err
	}
	if err := checkReach(ctx, snap, job); err != nil {
		return err
	}
	if err := job.CheckConditions(snap.Job); err != nil {
		return err
	}
	if err := cmp.Or(checkCanaries(snap, job), h.checkSizes(ctx, snap, job), checkCPULimits(snap, job)); err != nil {
		return err
	}
	if err := checkNodePorts(snap, job); err != nil {
		return err
	}
	if err := checkIngressPorts(snap, job); err != nil {
		return err
	}
	if err := cmp.Or(checkMeshPort(snap, job), checkPolicies(job), checkNetworks(snap, job), checkLoginPorts(snap, job)); err != nil {
		return err
	}
	return cmp.Or(checkUserNamespaces(job), checkPlace(snap, job), checkStopped(snap, job), checkRules(ctx, snap, job))
}

// maxStoppedJobs is the number of stopped jobs at which a namespace accepts no new job. Stopped jobs are not garbage collected,
// and a stop must never be refused, so the limit is enforced on new jobs.
const maxStoppedJobs = 5000

func checkStopped(snap *state.Snapshot, job *model.Job) error {
	if snap.Job(job.Namespace, job.ID) != nil {
		return nil
	}
	if stopped := snap.StoppedJobs(job.Namespace); stopped >= maxStoppedJobs {
		return model.Errorf(model.CodeConflict, "namespace %q has %d stopped jobs, and takes no new job while it has %d or more: "+
			"delete those that are not needed with steppe job delete -namespace %[1]s JOB", job.Namespace, stopped, maxStoppedJobs)
	}
	return nil
}

func checkPriority(p int) error {
	if p != 0 && (p < model.MinPriority || p > model.MaxPriority) {
		return model.Errorf(model.CodeInvalid, "eval priority must be between %d and %d, got %d",
			model.MinPriority, model.MaxPriority, p)
	}
	return nil
}

// clearServerFields resets the fields that only the servers may set, because clients often submit a job that they
// read earlier.
func clearServerFields(job *model.Job) {
	job.Stop = false
	job.Status = ""
	job.StatusDescription = ""
	job.Stable = false
	job.Version, job.VersionTag = 0, nil
	job.Idle = nil
	job.CreateIndex, job.ModifyIndex, job.JobModifyIndex = 0, 0, 0
	job.NomadTokenID = ""
	job.Confined = false
	for _, g := range job.TaskGroups {
		if s := g.Scaling; s != nil {
			s.ID = ""
			s.Namespace = ""
			s.CreateIndex = 0
			s.ModifyIndex = 0
		}
	}
}

// preserveCounts keeps each group's current count, clamped to its new scaling bounds.
func preserveCounts(job, now *model.Job) {
	counts := now.Counts()
	for _, g := range job.TaskGroups {
		if n, ok := counts[g.Name]; ok {
			g.Count = g.ClampCount(n)
		}
	}
}

// preserveResources keeps each task's resources from the job's current version.
func preserveResources(job, now *model.Job) {
	have := map[[2]string]*model.Resources{}
	for _, g := range now.Copy().TaskGroups {
		for _, t := range g.Tasks {
			have[[2]string{g.Name, t.Name}] = t.Resources
		}
	}
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			t.Resources = cmp.Or(have[[2]string{g.Name, t.Name}], t.Resources)
		}
	}
}

// jobWarnings returns warnings about settings that are valid but probably not what the user meant.
func jobWarnings(job *model.Job, oversubscribe bool) []string {
	list := rules.Warnings(job)
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			if t.Resources != nil && t.Resources.MemoryMaxMB > 0 && !oversubscribe {
				list = append(list, fmt.Sprintf(
					"memory_max of task %q in group %q has no effect: memory oversubscription is not enabled", t.Name, g.Name))
			}
		}
	}
	return list
}

// secretWarnings names the variables that a job newly has as text although they look secret. Without access control, and for what
// was set with -plain, that tells nobody anything.
func secretWarnings(snap *state.Snapshot, job, now *model.Job) []string {
	if snap.ACLSettings() == nil {
		return nil
	}
	plain := func(j *model.Job) (names []string) {
		for _, u := range apps.Units(j) {
			names = append(names, seq.Select(apps.PlainSecrets(u.Task), func(name string) bool {
				pointer := strings.HasSuffix(name, "_NAME") || strings.HasSuffix(name, "_PATH") // it says where a secret is
				return !pointer && u.Setting(apps.KindEnv, name) == nil
			})...)
		}
		return names
	}
	names := plain(job)
	if len(names) > 0 && now != nil {
		known := plain(now)
		names = seq.Select(names, func(name string) bool { return !slices.Contains(known, name) })
	}
	if len(names) == 0 {
		return nil
	}
	names = seq.Abridge(slices.Compact(slices.Sorted(slices.Values(names))), 5)
	return []string{fmt.Sprintf("these variables look secret, and everybody who may read job %q sees their values: %s. "+
		"Move them to steppe env set -secret, a template or a Secret", job.ID, strings.Join(names, ", "))}
}

// warningsText joins warnings into the single string that responses carry.
func warningsText(list []string) string {
	switch len(list) {
	case 0:
		return ""
	case 1:
		return "1 warning:\n\n* " + list[0]
	}
	return fmt.Sprintf("%d warnings:\n\n* %s", len(list), strings.Join(list, "\n* "))
}

// jobDeregister stops or purges a job.
func (h *Handlers) jobDeregister(ctx context.Context, r *msg.JobDeregisterRequest) (*msg.JobRegisterResponse, error) {
	if err := checkPriority(r.EvalPriority); err != nil {
		return nil, err
	}
	snap := h.cfg.Store.Snapshot()
	ns := r.RequestNamespace()
	job := snap.Job(ns, r.JobID)
	if job == nil && wasDone(snap, r.RequestID) {
		job = &model.Job{Namespace: ns, ID: r.JobID} // a retry of the request that purged the job; let it succeed again
	}
	if job == nil {
		return nil, model.Errorf(model.CodeNotFound, "job not found")
	}
	if err := checkApp(ctx, snap, job); err != nil {
		return nil, err
	}
	if !r.Purge && (job.Stop || job.Status == model.JobStatusDead) {
		rpc.SetCommand(ctx, msg.JobDeregister.Name, msg.JobStopAgain)
	}
	var before []fsm.Body
	if r.Purge {
		before = h.stopWaitingRuns(snap, job)
	}
	if r.NoShutdownDelay {
		var list []fsm.AllocTransition
		for a := range snap.AllocsByJob(ns, r.JobID) {
			if !a.Terminal() {
				list = append(list, fsm.AllocTransition{ID: a.ID, Transition: model.DesiredTransition{NoShutdownDelay: new(true)}})
			}
		}
		if len(list) > 0 {
			before = append(before, &fsm.TransitionAllocs{Transitions: list})
		}
	}
	out, err := h.propose(ctx, r.RequestID, &fsm.DeregisterJob{
		Namespace: ns, ID: r.JobID, Purge: r.Purge, Forever: r.Forever, Eval: h.eval(job, model.TriggerJobDeregister, r.EvalPriority, r.RequestID),
	}, before...)
	if err != nil {
		return nil, err
	}
	// Also delete the network policy of a Compose service. It would otherwise apply to any later job of the same name.
	if p := snap.NetworkPolicy(ns, policy.ServicePrefix+r.JobID); p != nil && p.OfService() && h.cfg.Store.Snapshot().Job(ns, r.JobID) == nil {
		if _, err := h.write(ctx, "", &fsm.DeleteNetworkPolicy{Namespace: ns, Name: p.Name}); err != nil {
			return nil, err
		}
	}
	resp := registered(out)
	resp.Warnings = warningsText(append(dependentsOf(ctx, snap, job), effects.Warnings(snap, h.cfg.Store.Snapshot(), ns, r.JobID)...))
	return resp, nil
}

// stopWaitingRuns returns the commands that stop the children of a job that have not begun.
func (h *Handlers) stopWaitingRuns(snap *state.Snapshot, parent *model.Job) (stops []fsm.Body) {
	for run := range snap.JobsByParent(parent.Namespace, parent.ID) {
		if verdict.IsUnbegun(snap, run) {
			stops = append(stops, &fsm.DeregisterJob{Namespace: run.Namespace, ID: run.ID, Eval: h.eval(run, model.TriggerJobDeregister, 0, "")})
		}
	}
	return stops
}

// jobEvaluate creates an evaluation of a job. With ForceReschedule, failed allocations are replaced now,
// regardless of their reschedule policy.
func (h *Handlers) jobEvaluate(ctx context.Context, r *msg.JobEvaluateRequest) (*msg.JobRegisterResponse, error) {
	snap := h.cfg.Store.Snapshot()
	ns := r.RequestNamespace()
	job := snap.Job(ns, r.JobID)
	if job == nil {
		return nil, model.Errorf(model.CodeNotFound, "job not found")
	}
	if job.Periodic != nil {
		return nil, model.Errorf(model.CodeInvalid, "can't evaluate periodic job")
	}
	if job.ParameterizedJob != nil && !job.Dispatched {
		return nil, model.Errorf(model.CodeInvalid, "can't evaluate parameterized job")
	}
	eval := h.eval(job, model.TriggerJobRegister, 0, r.RequestID)
	var list []fsm.AllocTransition
	if r.ForceReschedule {
		for a := range snap.AllocsByJob(ns, r.JobID) {
			if a.ClientStatus == model.ClientFailed && a.DesiredStatus == model.DesiredRun && a.NextAllocation == "" {
				list = append(list, fsm.AllocTransition{ID: a.ID, Transition: model.DesiredTransition{ForceReschedule: new(true)}})
			}
		}
	}
	out, err := h.propose(ctx, r.RequestID, &fsm.TransitionAllocs{Transitions: list, Evals: []*model.Evaluation{eval}})
	if err != nil {
		return nil, err
	}
	return &msg.JobRegisterResponse{
		WriteMeta: msg.WriteMeta{Index: out.Index}, EvalID: eval.ID, EvalCreateIndex: out.Index,
		JobModifyIndex: job.JobModifyIndex,
	}, nil
}

// allocStop stops an allocation and has another one placed.
func (h *Handlers) allocStop(ctx context.Context, r *msg.AllocStopRequest) (*msg.EvalIDResponse, error) {
	snap := h.cfg.Store.Snapshot()
	a := snap.Alloc(r.AllocID)
	if a == nil {
		return nil, model.Errorf(model.CodeNotFound, "alloc not found")
	}
	if f := verdict.Indispensable(snap, a, h.cfg.Now()); f.Code != "" {
		return nil, model.Errorf(model.CodeConflict, "it is not stopped, because %s: first bring the others back; %s", f.Cause, f.Cure)
	}
	job := cmp.Or(snap.Job(a.Namespace, a.JobID), a.Job)
	transition := model.DesiredTransition{Migrate: new(true)}
	if r.NoShutdownDelay {
		transition.NoShutdownDelay = new(true)
	}
	if r.Reschedule {
		transition.Reschedule = new(true)
	}
	eval := h.eval(job, model.TriggerAllocStop, 0, r.RequestID)
	out, err := h.propose(ctx, r.RequestID, &fsm.TransitionAllocs{
		Transitions: []fsm.AllocTransition{{ID: a.ID, Transition: transition}}, Evals: []*model.Evaluation{eval},
	})
	if err != nil {
		return nil, err
	}
	return &msg.EvalIDResponse{WriteMeta: msg.WriteMeta{Index: out.Index}, EvalID: eval.ID}, nil
}
