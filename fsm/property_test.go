package fsm_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/tinylib/msgp/msgp"
	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/join"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/regions"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/tenancy"
)

// draw generates commands from a small set of names, so that they collide.
type draw struct{ *rapid.T }

func (d draw) one(label string, n int) string {
	return fmt.Sprintf("%s%d", label, rapid.IntRange(1, n).Draw(d.T, label))
}

func (d draw) of(values ...string) string { return rapid.SampledFrom(values).Draw(d.T, "value") }

func (d draw) yes() bool { return rapid.Bool().Draw(d.T, "yes") }

func (d draw) count(n int) int { return rapid.IntRange(0, n).Draw(d.T, "count") }

func (d draw) node() string      { return d.one("node", 4) }
func (d draw) job() string       { return d.one("job", 3) }
func (d draw) alloc() string     { return d.one("alloc", 25) }
func (d draw) namespace() string { return d.of("default", "default", "default", "other") }
func (d draw) group() string     { return d.of("web", "db") }

func (d draw) eval(ns, job string) *model.Evaluation {
	if d.count(4) == 0 {
		return nil
	}
	e := &model.Evaluation{
		ID: d.one("eval", 12), Namespace: ns, JobID: job, Type: model.JobTypeService,
		Status: d.of(model.EvalPending, model.EvalBlocked, model.EvalComplete, model.EvalFailed, model.EvalCancelled),
	}
	if d.yes() {
		e.QueuedAllocations = map[string]int{"web": d.count(3), "db": d.count(3)}
	}
	if d.yes() {
		e.FailedTGAllocs = map[string]*model.AllocationMetric{"web": {NodesEvaluated: 3}}
	}
	return e
}

func (d draw) evals(ns, job string) []*model.Evaluation {
	if e := d.eval(ns, job); e != nil {
		return []*model.Evaluation{e}
	}
	return nil
}

func (d draw) spec(ns string) *model.Job {
	j := testJob(d.job(), d.count(5))
	j.Namespace = ns
	j.Type = d.of(model.JobTypeService, model.JobTypeBatch, model.JobTypeSystem)
	j.Region = model.DefaultRegion
	j.TaskGroups[0].Tasks[0].Resources = &model.Resources{MemoryMB: 10 * d.count(9)}
	j.Meta = map[string]string{"a": d.of("1", "2"), "b": "x", "c": "y"}
	if d.yes() {
		db := *j.TaskGroups[0]
		db.Name = "db"
		j.TaskGroups = append(j.TaskGroups, &db)
	}
	if d.yes() {
		j.TaskGroups[0].Update = model.NewUpdateStrategy()
	}
	if d.count(3) == 0 {
		j.TaskGroups[0].Scaling = &model.ScalingPolicy{Enabled: true, Max: 5, CPU: 70}
	}
	switch d.count(6) {
	case 0:
		j.Periodic = &model.PeriodicConfig{Enabled: true, Spec: "@daily"}
	case 1:
		j.ParentID = d.job()
	case 2:
		j.ParameterizedJob = &model.ParameterizedJobConfig{MetaOptional: []string{"k"}}
	}
	return j
}

// launch draws a launch; its children have few ids, and tokens.
func (d draw) launch(ns, job string) fsm.Body {
	eval := d.eval(ns, "")
	if d.yes() {
		return &fsm.DispatchJob{
			Namespace: ns, ParentID: job, ID: job + "/dispatch-" + d.of("1", "2", "3"), Payload: []byte("p"), Token: d.of("", "t", "u"),
			Meta: map[string]string{d.of("k", "k", "unknown"): "v"}, Priority: d.count(1) * 70, Eval: eval,
		}
	}
	slot := int64(1_700_000_000 + d.count(60))
	return &fsm.LaunchJob{Namespace: ns, ParentID: job, ID: model.PeriodicID(job, slot), Slot: slot, Schedule: uint64(d.count(30)), Eval: eval}
}

func (d draw) plan() *model.Plan {
	ns, job := d.namespace(), d.job()
	p := &model.Plan{EvalID: d.one("eval", 12), Namespace: ns, JobID: job, JobVersion: uint64(d.count(3)), Eval: d.eval(ns, job), NewEvals: d.evals(ns, job)}
	shared := &model.AllocatedResources{Shared: model.AllocatedSharedResources{DiskMB: 10}}
	for range d.count(2) {
		g := &model.PlanGroup{TaskGroup: d.group(), Resources: shared, Metrics: &model.AllocationMetric{NodesEvaluated: 1}}
		for range d.count(4) {
			pl := &model.Placement{ID: d.alloc(), NodeID: d.node(), Index: d.count(9), Canary: d.count(9) == 0}
			if d.count(3) == 0 {
				pl.PreviousAllocation = d.alloc()
			}
			if d.count(5) == 0 {
				victim := d.alloc()
				pl.Preempts = []string{victim}
				p.Stops = append(p.Stops, &model.PlanStop{ID: victim, Description: "preempted", PreemptedBy: pl.ID})
			}
			if d.count(3) == 0 {
				pl.Resources = &model.AllocatedResources{Shared: model.AllocatedSharedResources{Ports: []model.PortMapping{{Label: "http", Value: 20000}}}}
			}
			g.Placements = append(g.Placements, pl)
		}
		for range d.count(2) {
			g.InPlace = append(g.InPlace, &model.InPlaceUpdate{ID: d.alloc()})
		}
		p.Groups = append(p.Groups, g)
	}
	for range d.count(3) {
		p.Stops = append(p.Stops, &model.PlanStop{
			ID: d.alloc(), Description: "stopped", ClientStatus: d.of("", "", model.ClientLost, model.ClientUnknown),
			NextAllocation: d.of("", d.alloc()), KeepDesired: d.count(3) == 0, FollowupEvalID: d.of("", "eval1"),
		})
	}
	if d.count(4) == 0 {
		p.Deployment = &model.Deployment{
			ID: d.one("deploy", 3), Namespace: ns, JobID: job, JobVersion: p.JobVersion,
			JobCreateIndex: uint64(9 + d.count(6)), Status: model.DeploymentRunning,
			TaskGroups: map[string]*model.DeploymentState{"web": {DesiredTotal: 2, DesiredCanaries: d.count(1),
				AutoRevert: d.yes(), ProgressDeadline: time.Minute}},
		}
		for _, g := range p.Groups {
			g.OfPrevious = d.count(4) == 0
		}
	}
	return p
}

func (d draw) updates() *fsm.UpdateAllocs {
	c := &fsm.UpdateAllocs{NodeID: d.of("", "", d.node())}
	for range d.count(4) {
		up := &model.AllocUpdate{ID: d.alloc(), Order: uint64(d.count(9)), ClientStatus: d.of(
			model.ClientPending, model.ClientRunning, model.ClientRunning, model.ClientComplete,
			model.ClientFailed, model.ClientLost, model.ClientUnknown, "odd")}
		if d.yes() {
			up.TaskStates = map[string]*model.TaskState{
				"app": {State: model.TaskRunning,
					Events: []*model.TaskEvent{{Type: model.EventStarted, Time: 5, Details: map[string]string{"x": "1", "y": "2"}}}},
				"log": {State: model.TaskDead, Failed: true},
			}
		}
		healthy := d.yes()
		if d.yes() {
			up.DeploymentStatus = &model.AllocDeploymentStatus{Healthy: &healthy, ModifyIndex: uint64(d.count(60))}
		}
		c.Updates = append(c.Updates, up)
	}
	c.Evals = d.evals(d.namespace(), d.job())
	return c
}

func (d draw) collect() *fsm.Collect {
	c := &fsm.Collect{}
	for range d.count(4) {
		c.Evals = append(c.Evals, d.one("eval", 12))
		c.Allocs = append(c.Allocs, d.alloc())
	}
	if d.yes() {
		c.Jobs = []model.NamespacedID{{Namespace: d.namespace(), ID: d.job()}}
		c.Nodes = []string{d.node()}
		c.Deployments = []string{d.one("deploy", 3)}
	}
	return c
}

// body draws one command.
func (d draw) body() fsm.Body {
	ns, job := d.namespace(), d.job()
	count := d.count(4)
	switch d.count(28) {
	case 0, 1:
		return &fsm.RegisterNode{Node: &model.Node{ID: d.node(), SecretID: d.of("s", "s", "s", "t"),
			NodePool: d.of("", "default", "gpu"), Meta: map[string]string{"a": d.of("1", "2"), "b": "2"}}}
	case 2:
		return &fsm.NodeStatus{Updates: []fsm.NodeStatusUpdate{{NodeID: d.node(), Status: d.of(model.NodeStatusReady, model.NodeStatusDown),
			Reason: d.of("", "why")}}, Evals: d.evals(ns, job)}
	case 3:
		return &fsm.NodeEligibility{NodeID: d.node(), Eligibility: d.of(model.NodeEligible, model.NodeIneligible, "odd")}
	case 4:
		if count > 0 {
			return &fsm.NodeEvents{Events: []fsm.NodeEventOf{{NodeID: d.node(),
				Event: &model.NodeEvent{Message: "m", Details: map[string]string{"a": "1", "b": "2"}}}}}
		}
		return &fsm.DeregisterNodes{NodeIDs: []string{d.node()}}
	case 5, 6, 7:
		return &fsm.RegisterJob{Job: d.spec(ns), EnforceIndex: count == 0, JobModifyIndex: uint64(d.count(3)), Eval: d.eval(ns, job),
			Submission: &model.JobSubmission{Source: "x", VariableFlags: map[string]string{"a": "1", "b": "2"}}}
	case 8:
		return &fsm.DeregisterJob{Namespace: ns, ID: job, Purge: count == 0, Eval: d.eval(ns, job)}
	case 9:
		return &fsm.ScaleJob{
			Namespace: ns, ID: job, Group: d.group(), Count: count, EventOnly: d.yes(), Eval: d.eval(ns, job),
			Event: &model.ScalingEvent{Message: "m", Error: d.yes(), Meta: model.RawJSON(`{"b":1,"a":2}`)},
		}
	case 10:
		if count < 2 {
			return &fsm.SetIdle{Group: d.group(), Idle: count == 0, Message: "m", Eval: d.eval(ns, job)}
		}
		return &fsm.JobStability{Namespace: ns, ID: job, Version: uint64(count), Stable: d.yes()}
	case 11:
		return &fsm.UpsertEvals{Evals: d.evals(ns, job)}
	case 12:
		return &fsm.DeleteEvals{IDs: []string{d.one("eval", 12)}}
	case 13, 14, 15, 16:
		return &fsm.ApplyPlan{Plan: d.plan()}
	case 17, 18:
		return d.updates()
	case 19:
		yes := d.yes()
		if count == 4 {
			return &fsm.AddDebugTasks{AllocID: d.alloc(), Tasks: []*model.DebugTask{{Task: &model.Task{Name: "debugger"}, Source: []byte("{}")}}}
		}
		return &fsm.TransitionAllocs{Transitions: []fsm.AllocTransition{{ID: d.alloc(), Transition: model.DesiredTransition{Migrate: &yes}}},
			Evals: d.evals(ns, job)}
	case 20:
		if count == 4 {
			return d.access()
		}
		return d.config()
	case 21, 22:
		return d.launch(ns, job)
	case 23, 24, 25, 26:
		return d.deployment(ns, job)
	}
	return d.collect()
}

// rollout draws the commands of deployments, for the job that TestMachine starts with.
func (d draw) rollout() fsm.Body {
	switch d.count(3) {
	case 0:
		return d.deployment("default", "job1")
	case 1:
		return d.updates()
	}
	p := d.plan()
	p.Namespace, p.JobID, p.JobVersion = "default", "job1", 0
	p.Deployment = &model.Deployment{
		ID: d.one("deploy", 3), Namespace: p.Namespace, JobID: p.JobID, JobCreateIndex: placedIndex, Status: model.DeploymentRunning,
		TaskGroups: map[string]*model.DeploymentState{"web": {DesiredTotal: 2, DesiredCanaries: d.count(1), AutoRevert: d.yes()}},
	}
	return &fsm.ApplyPlan{Plan: p}
}

// deployment draws a write of a deployment, or of a job's versions.
func (d draw) deployment(ns, job string) fsm.Body {
	id := d.one("deploy", 3)
	switch d.count(6) {
	case 5:
		return &fsm.DeploymentPull{ID: id, Group: "g", Error: d.of("", "no answer"), Eval: d.eval(ns, job)}
	case 0, 1:
		return &fsm.DeploymentStatus{ID: id, Status: d.of("failed", "paused", "running", "successful", "cancelled", "odd"),
			RevertID: d.one("deploy", 3), Eval: d.eval(ns, job)}
	case 2:
		return &fsm.PromoteDeployment{ID: id, Eval: d.eval(ns, job)}
	case 3:
		return &fsm.AllocHealth{ID: id, Healthy: []string{d.alloc()}, Eval: d.eval(ns, job)}
	case 4:
		return &fsm.RevertJob{Namespace: ns, ID: job, Version: uint64(d.count(3)), DeploymentID: id, Eval: d.eval(ns, job)}
	}
	return &fsm.TagVersion{Namespace: ns, ID: job, Version: uint64(d.count(3)), Name: d.of("a", "b"), Remove: d.yes()}
}

func (d draw) access() fsm.Body {
	key, other := d.of("a", "b"), d.of("a", "b")
	token := &acl.Token{AccessorID: key, Digest: other}
	row := []acl.Row{
		{Token: token}, {Policy: &acl.Policy{Name: key}}, {Role: &acl.Role{ID: key, Name: other}},
		{Method: &acl.AuthMethod{Name: key, Default: d.yes(), Config: &acl.AuthConfig{ClaimMappings: map[string]string{"a": "1", "b": "2"}}}},
		{Binding: &acl.BindingRule{ID: key, AuthMethod: other}}, {OneTime: &acl.OneTimeToken{Digest: key, AccessorID: other}}, {},
	}[d.count(6)]
	return []fsm.Body{
		&fsm.PutACL{Row: row}, &fsm.PutACL{Row: row, Update: true}, &fsm.EnableACL{Token: token}, &fsm.DeleteACL{Noun: row.Head().Noun, Keys: []string{key}},
	}[d.count(3)]
}

func (d draw) joining() fsm.Body {
	digest, id := d.of("a", "b"), d.one("agent", 3)
	switch d.count(4) {
	case 0:
		return &fsm.CreateJoinTokens{Tokens: []join.Token{{ID: digest, Digest: digest, Role: join.Client,
			SingleUse: d.yes(), ExpireTime: int64(d.count(1)) << 62}}}
	case 1:
		return &fsm.WithdrawJoinToken{Digest: digest}
	case 2:
		return &fsm.RevokeAgent{ID: id}
	}
	return &fsm.JoinAgent{Digest: digest, Agent: join.Agent{ID: id, Key: d.of("k", "l")}}
}

func (d draw) variable() fsm.Body {
	ns := d.of("default", "other")
	path := d.of("a", "a/b")
	key := d.of("", "k")
	var cas *uint64
	if d.yes() {
		cas = new(uint64)
	}
	switch d.count(7) {
	case 2:
		return &fsm.AcquireLock{Put: fsm.PutVariable{Namespace: ns, Path: path, KeyID: key, Data: []byte("z")},
			KeepItems: d.yes(), ID: d.of("l", "m"), TTL: 1, Delay: 1}
	case 3:
		return &fsm.RenewLock{Namespace: ns, Path: path, ID: d.of("l", "m")}
	case 4:
		return &fsm.ReleaseLock{Namespace: ns, Path: path, ID: d.of("l", "m")}
	case 5:
		return &fsm.ExpireLock{Namespace: ns, Path: path, ModifyIndex: uint64(d.count(30))}
	case 0:
		if d.yes() {
			return &fsm.PutRotation{VariableKey: "next", NewRoot: d.yes(), DeleteTokens: d.yes()}
		}
		return &fsm.UseVariableKey{ID: "k", Replaces: key}
	case 1:
		return &fsm.DeleteVariable{Namespace: ns, Path: path, CAS: cas}
	}
	return &fsm.PutVariable{Namespace: ns, Path: path, KeyID: key, Data: []byte(d.of("x", "y")), CAS: cas}
}

func (d draw) certificate() fsm.Body {
	index := uint64(d.count(1) * d.count(20))
	row := &routing.Certificate{Host: d.of("a.example.com", "*"), Chain: []byte(d.of("x", "y")), ModifyIndex: index}
	return []fsm.Body{
		&fsm.PutCertificates{Put: []*routing.Certificate{row}},
		&fsm.PutCertificates{Delete: []fsm.CertificateVersion{{Host: row.Host, ModifyIndex: index}}},
		&fsm.PutIngressAuthority{Authority: routing.Authority{Certificate: row.Chain, ModifyIndex: index}},
		&fsm.PutACMEAccount{Account: routing.Account{Directory: d.of("a", "b"), ModifyIndex: index}},
		&fsm.PutZone{Zone: routing.Zone{Name: d.of("a", "b"), ModifyIndex: index}},
		&fsm.DeleteZone{Name: d.of("a", "b")},
		&fsm.SetReplication{Replication: regions.Replication{Source: d.of("", "eu")}},
		&fsm.CopyAccess{Put: []acl.Row{{Policy: &acl.Policy{Name: d.of("a", "b"), Origin: "eu"}}}, Seen: index},
		&fsm.CopyNamespace{Namespace: tenancy.Namespace{Name: d.of("a", "b"), Origin: "eu"}, Gone: index == 0, Seen: index},
		&fsm.PutFailovers{Failovers: []regions.Failover{{Name: d.of("a", "b"), Endpoints: make([]regions.Endpoint, d.count(1))}}},
	}[d.count(9)]
}

func (d draw) volume() fsm.Body {
	id := d.of("v1", "v2")
	switch d.count(9) {
	case 7, 8, 9:
		return d.copies(id)
	case 4:
		return &fsm.PutCSIVolume{Volume: model.CSIVolume{Namespace: d.namespace(), ID: id, ExternalID: d.of("a", "b"), State: model.VolumeReady}}
	case 5:
		return &fsm.PutAttachment{Attachment: model.CSIAttachment{Namespace: d.namespace(), VolumeID: id,
			NodeID: d.node(), AccessMode: d.of(model.CSIAccessModes...)}}
	case 6:
		return &fsm.DeleteCSIVolume{Namespace: d.namespace(), ID: id, Begin: d.yes(), Force: d.yes()}
	}
	if d.yes() {
		return []fsm.Body{&fsm.DeleteVolume{ID: id, Begin: d.yes()}, &fsm.TrashVolume{ID: id}, &fsm.MoveTrashedVolume{ID: id, NodeID: "gone"}}[d.count(2)]
	}
	return &fsm.PutVolume{Volume: model.HostVolume{ID: id, Namespace: d.of("default", "other"),
		Name: d.of("a", "b"), NodeID: d.node(), State: model.VolumeReady}}
}

func (d draw) copies(id string) fsm.Body {
	move, at := d.of("m1", "m2"), fsm.VolumeEpoch{ID: id, NodeID: d.of("node1", d.node()), Epoch: uint64(d.count(1))}
	return []fsm.Body{
		&fsm.BeginMove{ID: move, VolumeIDs: []string{id}, NodeID: d.node()},
		&fsm.AdvanceMove{ID: move, Phase: d.of(model.MoveCopying, model.MoveStopping, model.MoveFailed)},
		&fsm.SwitchVolumes{Volumes: []fsm.VolumeEpoch{at}, NodeID: d.node(), MoveID: d.of("", move)},
		&fsm.RecordStandby{Volume: at, Standby: &model.VolumeStandby{NodeID: d.node()}},
		&fsm.RecordStandby{Volume: at},
		&fsm.ForgetLeftover{VolumeID: id, NodeID: d.node(), ModifyIndex: uint64(d.count(40))},
	}[d.count(5)]
}

func (d draw) config() fsm.Body {
	if d.count(7) == 7 {
		return d.volume()
	}
	if d.count(7) == 7 {
		return d.variable()
	}
	if d.count(7) == 7 {
		return d.joining()
	}
	if d.count(7) == 7 {
		return d.certificate()
	}
	if d.count(3) == 3 {
		return d.alerting()
	}
	if d.count(3) == 3 {
		return d.backingUp()
	}
	if d.count(3) == 3 {
		return d.networking()
	}
	if d.count(3) == 3 {
		return d.guarding()
	}
	if d.count(3) == 3 {
		return d.objects()
	}
	return d.settings()
}

func (d draw) settings() fsm.Body {
	switch d.count(12) {
	case 9:
		return &fsm.UpsertQuota{Quota: &tenancy.Quota{Name: d.of("q", "r"), Limits: []*tenancy.Limit{{
			Region: model.DefaultRegion, RegionLimit: &tenancy.Resources{Count: d.count(12) - 1, MemoryMB: 100 * d.count(9)},
		}}}}
	case 10:
		return &fsm.DeleteQuota{Name: d.of("q", "r")}
	case 11, 12:
		n := &tenancy.Namespace{Name: d.of("other", "other", "default"), Quota: d.of("", "q", "r")}
		if d.yes() {
			n.NodePoolConfiguration = &tenancy.NodePoolRules{Default: d.of("", "gpu"), Denied: []string{d.of("x", "g*")}}
			n.SchedulerConfiguration = &tenancy.SchedulingRules{MaxPriority: d.count(1) * 60}
		}
		return &fsm.UpsertNamespace{Namespace: n}
	case 8:
		return &fsm.FeatureLevel{Level: feature.Level(d.count(int(feature.Newest)))}
	case 0:
		return &fsm.SchedulerConfig{Config: &model.SchedulerConfiguration{SchedulerAlgorithm: d.of("binpack", "spread")}, CAS: d.yes(), Index: 1}
	case 1:
		return &fsm.AutopilotConfig{Config: &model.AutopilotConfiguration{MaxTrailingLogs: 7}}
	case 2:
		return &fsm.ClusterMetadata{Metadata: &model.ClusterMetadata{ClusterID: d.one("cluster", 2)}}
	case 3:
		return &fsm.SigningKey{Key: &model.SigningKey{KeyID: d.one("key", 3), State: d.of("active", "inactive")}}
	case 4:
		return &fsm.DeleteSigningKey{KeyID: d.one("key", 3)}
	case 5:
		return &fsm.UpsertNodePool{Pool: &model.NodePool{Name: d.of("gpu", "all", "x"), Meta: map[string]string{"a": "1", "b": "2"}}}
	case 6:
		return &fsm.DeleteNodePool{Name: d.of("gpu", "x")}
	case 7:
		return &fsm.DeleteNamespace{Name: d.of("other", "default")}
	}
	return &fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "other"}}
}

// entry draws the commands of a log entry, most of them from one area.
func (d draw) entry(area func(draw) fsm.Body) []fsm.Command {
	cmds := make([]fsm.Command, 0, 3)
	for range 1 + d.count(2) {
		from := area
		if d.count(3) == 3 {
			from = draw.body
		}
		c, err := fsm.NewCommand(from(d))
		if err != nil {
			d.Fatal(err)
		}
		if d.count(3) == 0 {
			c.RequestID = d.one("request", 5)
		}
		cmds = append(cmds, c)
	}
	return cmds
}

// areas are the generators of TestMachine. Each gets histories of its own, because most tables are written only after
// several related commands, which a mix of all commands hardly ever draws.
var areas = map[string]func(draw) fsm.Body{
	"access":       draw.access,
	"alerts":       draw.alerting,
	"backups":      draw.backingUp,
	"certificates": draw.certificate,
	"config":       draw.settings,
	"copies":       func(d draw) fsm.Body { return d.copies("v1") },
	"databases":    draw.replicating,
	"declared":     draw.declaring,
	"deployments":  draw.rollout,
	"images":       draw.imaging,
	"jobs":         draw.body,
	"joining":      draw.joining,
	"network":      draw.networking,
	"objects":      draw.objects,
	"operations":   draw.operating,
	"policies":     draw.guarding,
	"releases":     draw.releasing,
	"routes":       func(d draw) fsm.Body { return d.routing(state.New().Snapshot()) },
	"services":     draw.catalog,
	"trash":        draw.trashing,
	"trashed data": draw.trashingVolumes,
	"variables":    draw.variable,
	"volumes":      draw.volume,
}

// TestMachine checks, over random logs: servers that apply the same log agree,
// also one that restored a snapshot on the way (safety); observed status only
// moves forward; derived rows are exact; indexes hold the same rows; the change
// feed reconstructs the state. Every table of the schema must be written.
func TestMachine(t *testing.T) {
	tier.CI(t)
	passed := make(chan map[state.Table]int, len(areas))
	for _, name := range slices.Sorted(maps.Keys(areas)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			writes := map[state.Table]int{}
			rapid.Check(t, func(rt *rapid.T) { checkHistory(rt, draw{rt}.start(t), areas[name], writes) })
			passed <- writes
		})
	}
	t.Cleanup(func() {
		close(passed)
		if len(passed) == len(areas) { // otherwise an area has failed, or -run left it out
			checkAllWritten(t, passed)
		}
	})
}

func checkAllWritten(t *testing.T, byArea <-chan map[state.Table]int) {
	writes := map[state.Table]int{}
	for counts := range byArea {
		for table, n := range counts {
			writes[table] += n
		}
	}
	t.Logf("writes by table: %v", writes)
	for table := range state.New().Snapshot().Dump() {
		if writes[table] == 0 {
			t.Errorf("no history wrote the table %s: add a generator of its commands to areas", table)
		}
	}
}

// start draws the state that a history begins with: mostly a small cluster, and sometimes an empty one.
func (d draw) start(t *testing.T) *machine {
	m := newMachine(t)
	switch d.of("cluster", "cluster", "cluster", "empty", "base level") {
	case "cluster":
		m = placed(t, feature.Newest)
		m.must(&fsm.UseVariableKey{ID: "k"}, setMesh(mesh.On, "10.8.0.0/22"))
		m.must(&fsm.PutACL{Row: acl.Row{Method: &acl.AuthMethod{Name: "a"}}})
		m.must(&fsm.PutVolume{Volume: model.HostVolume{
			ID: "v1", Namespace: "default", Name: "a", NodeID: "node1", PluginID: model.VolumePlugin, State: model.VolumeReady,
		}})
		m.must(&fsm.PutCSIVolume{Volume: model.CSIVolume{Namespace: "default", ID: "v1", ExternalID: "a", State: model.VolumeReady}})
	case "empty":
		m.must(&fsm.FeatureLevel{Level: feature.Newest})
	}
	m.must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "other"}})
	return m
}

func checkHistory(t *rapid.T, a *machine, area func(draw) fsm.Body, writes map[state.Table]int) {
	b := a.restored()
	snap, sub := a.Store().Subscribe()
	fed, created := snap.Dump(), map[string]uint64{}
	for i := range rapid.IntRange(8, 40).Draw(t, "entries") {
		cmds := draw{t}.entry(area)
		outA, outB := a.applyCommands(cmds...), b.applyCommands(cmds...)
		for j := range outA {
			if first, second := asSent(outA[j]), asSent(outB[j]); first != second {
				t.Fatalf("the outcomes of command %d differ: %q, %q", cmds[j].Kind, first, second)
			}
		}
		if i%7 == 6 {
			b = b.restored()
		}
		if a.snap().Hash() != b.snap().Hash() {
			t.Fatalf("states differ after entry %d (%d)", i, cmds[0].Kind)
		}
		replay(t, sub, fed, writes)
		checkState(t, a.snap(), reusedDeployments(a.snap(), created)...)
		checkMesh(t, a.snap())
	}
	for table, rows := range a.snap().Dump() {
		for _, key := range slices.AppendSeq(slices.Collect(maps.Keys(rows)), maps.Keys(fed[table])) {
			if fed[table][key] != rows[key] {
				t.Fatalf("%s %s: the change feed gives %+v, and the state has %+v", table, key, fed[table][key], rows[key])
			}
		}
	}
}

// asSent returns an outcome as callers get it, where a nil map and the empty one of a restored row are the same.
func asSent(o fsm.Outcome) string {
	if o.Value == nil {
		return fmt.Sprint(o.Err)
	}
	data, err := o.Value.(msgp.Marshaler).MarshalMsg(nil)
	return fmt.Sprint(o.Err, err, string(message.Canonical(data)))
}

var steps = map[string]int{
	model.ClientPending: 0, model.ClientRunning: 1, model.ClientUnknown: 1,
	model.ClientComplete: 2, model.ClientFailed: 2, model.ClientLost: 2,
}

// replay applies the feed's changes to tables, and counts the rows that they write.
func replay(t *rapid.T, sub *state.Subscription, tables map[state.Table]map[string]any, writes map[state.Table]int) {
	changes, err := sub.Poll()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range changes {
		rows := tables[c.Table]
		if rows[c.Key] != c.Before {
			t.Fatalf("%s %s: the row before is not the one that was there", c.Table, c.Key)
		}
		if c.After == nil {
			delete(rows, c.Key)
		} else {
			rows[c.Key] = c.After
			writes[c.Table]++
		}
		before, _ := c.Before.(*model.Allocation)
		after, _ := c.After.(*model.Allocation)
		if before != nil && after != nil {
			from, to := steps[before.ClientStatus], steps[after.ClientStatus]
			back := before.ClientStatus == model.ClientUnknown // its node may report any status
			if to < from && !back || from == 2 && before.ClientStatus != after.ClientStatus {
				t.Fatalf("allocation %s went from %s to %s", c.Key, before.ClientStatus, after.ClientStatus)
			}
		}
		if e, _ := c.Before.(*model.Evaluation); e != nil && e.Terminal() && c.After != nil {
			t.Fatalf("evaluation %s changed after its end", c.Key)
		}
	}
}

// reusedDeployments returns those that have the ID of a deleted one, whose allocations they never counted. Real IDs are unique, but a
// history draws from three. created has the index at which each ID was first seen.
func reusedDeployments(s *state.Snapshot, created map[string]uint64) (ids []string) {
	for d := range s.Deployments(state.Range{}) {
		if created[d.ID] == 0 {
			created[d.ID] = d.CreateIndex
		} else if created[d.ID] != d.CreateIndex {
			ids = append(ids, d.ID)
		}
	}
	return ids
}

// checkDeployments checks that an active deployment's counts match its allocations, and that a job has at most one
// active deployment, for its newest version.
func checkDeployments(t *rapid.T, s *state.Snapshot, reused []string) {
	active := map[string]string{}
	for d := range s.Deployments(state.Range{}) {
		if !d.Active() {
			continue
		}
		job := s.Job(d.Namespace, d.JobID)
		if key := state.JobKey(d.Namespace, d.JobID); active[key] != "" || !d.IsOf(job) || job.Stop {
			t.Fatalf("deployments %s and %s of job %s (%+v) go on", active[key], d.ID, key, job)
		} else {
			active[key] = d.ID
		}
		if slices.Contains(reused, d.ID) {
			continue
		}
		live, healthy := map[string]int{}, map[string]int{}
		for a := range s.AllocsByDeployment(d.ID) {
			if a.Terminal() || a.ClientStatus == model.ClientUnknown { // a deployment does not count on a disconnected node
				continue
			}
			live[a.TaskGroup]++
			if a.Healthy() {
				healthy[a.TaskGroup]++
			}
		}
		for name, g := range d.TaskGroups {
			if g.LiveAllocs != live[name] || g.HealthyAllocs != healthy[name] {
				t.Fatalf("deployment %s counts %d, %d healthy of group %s; there are %d, %d",
					d.ID, g.LiveAllocs, g.HealthyAllocs, name, live[name], healthy[name])
			}
		}
	}
}

func checkState(t *rapid.T, s *state.Snapshot, reused ...string) {
	allocs := slices.Collect(s.Allocs(state.Range{}))
	evals := slices.Collect(s.Evals(state.Range{}))
	for j := range s.Jobs(state.Range{}) {
		checkJob(t, s, j, allocs, evals)
	}
	if n := s.Count(state.TableJobSummary); n != s.Count(state.TableJobs) {
		t.Fatalf("%d summaries", n)
	}
	same := func(name string, got, want []string) {
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Fatalf("%s: %v, want %v", name, got, want)
		}
	}
	for i := range 12 {
		node := fmt.Sprint("node", i)
		eval := fmt.Sprint("eval", i)
		deployment := fmt.Sprint("deploy", i)
		same(node, ids(slices.Collect(s.AllocsByNode(node))), pick(allocs, func(a *model.Allocation) bool { return a.NodeID == node }))
		same(eval, ids(slices.Collect(s.AllocsByEval(eval))), pick(allocs, func(a *model.Allocation) bool { return a.EvalID == eval }))
		same(deployment, ids(slices.Collect(s.AllocsByDeployment(deployment))),
			pick(allocs, func(a *model.Allocation) bool { return a.DeploymentID == deployment }))
	}
	if s.Count(state.TableAllocs) != len(allocs) || s.Count(state.TableEvals) != len(evals) {
		t.Fatalf("an index has lost rows")
	}
	for _, a := range allocs {
		if s.Alloc(a.ID) != a || a.Job == nil || a.Job.ID != a.JobID || a.Job.Version != a.JobVersion {
			t.Fatalf("allocation %s is not what its id leads to, or has the wrong job", a.ID)
		}
	}
	checkDeployments(t, s, reused)
	total := 0
	for _, status := range []string{model.EvalBlocked, model.EvalPending, model.EvalComplete, model.EvalFailed, model.EvalCancelled} {
		for e := range s.EvalsByStatus(status) {
			total++
			if e.Status != status || s.Eval(e.ID) != e {
				t.Fatalf("evaluation %s is not in its place", e.ID)
			}
		}
	}
	if total != len(evals) {
		t.Fatalf("%d evaluations by status", total)
	}
}

func ids(allocs []*model.Allocation) []string {
	var out []string
	for _, a := range allocs {
		out = append(out, a.ID)
	}
	return out
}

func pick(allocs []*model.Allocation, keep func(*model.Allocation) bool) []string {
	var out []string
	for _, a := range allocs {
		if keep(a) {
			out = append(out, a.ID)
		}
	}
	return out
}

func checkJob(t *rapid.T, s *state.Snapshot, j *model.Job, allocs []*model.Allocation, evals []*model.Evaluation) {
	groups := map[string]model.TaskGroupSummary{}
	for _, g := range j.TaskGroups {
		groups[g.Name] = model.TaskGroupSummary{}
	}
	live, open, seen := false, false, false
	var mine []string
	for _, a := range allocs {
		if a.Namespace != j.Namespace || a.JobID != j.ID {
			continue
		}
		mine = append(mine, a.ID)
		seen, live = true, live || !a.Terminal()
		g := groups[a.TaskGroup]
		*map[string]*int{"pending": &g.Starting, "running": &g.Running, "complete": &g.Complete,
			"failed": &g.Failed, "lost": &g.Lost, "unknown": &g.Unknown}[a.ClientStatus]++
		groups[a.TaskGroup] = g
	}
	slices.Sort(mine)
	if got := ids(slices.Collect(s.AllocsByJob(j.Namespace, j.ID))); !slices.Equal(got, mine) {
		t.Fatalf("allocations of %s: %v, want %v", j.ID, got, mine)
	}
	for _, e := range evals {
		if e.Namespace == j.Namespace && e.JobID == j.ID {
			seen, open = true, open || !e.Terminal()
		}
	}
	got := s.JobSummary(j.Namespace, j.ID)
	for name, g := range got.Summary {
		g.Queued = 0
		if groups[name] != g {
			t.Fatalf("summary of %s.%s: %+v, want %+v", j.ID, name, g, groups[name])
		}
		delete(groups, name)
	}
	if len(groups) > 0 {
		t.Fatalf("summary of %s lacks %v", j.ID, groups)
	}
	children := model.JobChildrenSummary{}
	for c := range s.Jobs(state.Range{Namespace: j.Namespace}) {
		if c.ParentID == j.ID {
			*map[string]*int64{"pending": &children.Pending, "running": &children.Running, "dead": &children.Dead}[c.Status]++
		}
	}
	if *got.Children != children {
		t.Fatalf("children of %s: %+v, want %+v", j.ID, *got.Children, children)
	}
	if row := s.Launches(j.Namespace, j.ID); (row != nil) != (j.Periodic != nil) {
		t.Fatalf("the launches of %s: %+v", j.ID, row)
	}
	if token := j.DispatchIdempotencyToken; token != "" && s.JobByToken(j.Namespace, j.ParentID, token) != j {
		t.Fatalf("token %s of %s is another's too, or not found", token, j.ID)
	}
	want := []string{j.Status} // pending and dead without a trace keep what was
	switch {
	case j.IsTemplate() && !j.Stop, live:
		want = []string{model.JobStatusRunning}
	case open:
		want = []string{model.JobStatusPending}
	case j.Stop:
		want = []string{model.JobStatusDead}
	case j.Type == model.JobTypeSystem:
		want = []string{model.JobStatusRunning}
	case seen:
		want = []string{model.JobStatusDead}
	}
	if !slices.Contains(want, j.Status) || j.Status == "" {
		t.Fatalf("job %s is %s, want %v", j.ID, j.Status, want)
	}
	checkVersions(t, s, j)
}

func checkVersions(t *rapid.T, s *state.Snapshot, j *model.Job) {
	versions := slices.Collect(s.JobVersions(j.Namespace, j.ID))
	if len(versions) == 0 || versions[0].Version != j.Version || versions[0].JobModifyIndex != j.JobModifyIndex {
		t.Fatalf("the newest version of %s is not the current one", j.ID)
	}
	if len(versions) > model.MaxKeptVersions+1 { // and the newest stable one
		t.Fatalf("%d versions of %s", len(versions), j.ID)
	}
}
