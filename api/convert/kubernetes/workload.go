package kubernetes

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
)

// Kubernetes' defaults.
const (
	defaultBackoffLimit = 6
	defaultGraceSeconds = 30
	defaultProgress     = 600
)

const lastApplied = "kubectl.kubernetes.io/last-applied-configuration"

// workload is an object that runs pods.
type workload struct {
	*document
	spec   workloadSpec
	cron   cronSpec
	meta   metadata // the pod's metadata
	pod    podSpec
	budget *budgetSpec
	scaler *autoscaler

	id      string
	count   int
	restart string // the pod's restart policy

	endpoints []endpoint
	routes    map[endpoint][]*model.Route
	ports     []hostPort
	distinct  bool // no two instances share a node or zone
	needs     permissions
}

func seconds(n int) time.Duration { return time.Duration(n) * time.Second }

func (d *document) readWorkload() {
	w := &workload{document: d, id: cmp.Or(d.job, d.name), routes: map[endpoint][]*model.Route{}}
	switch d.Kind {
	case "Pod":
		w.spec.Template.Metadata = d.Metadata
		d.read(d.Spec, "spec", &w.spec.Template.Spec)
	case "CronJob":
		d.read(d.Spec, "spec", &w.cron)
		d.dropMetadata(w.cron.JobTemplate.Metadata, true)
		w.spec = w.cron.JobTemplate.Spec
	default:
		d.read(d.Spec, "spec", &w.spec)
	}
	w.holdTemplate()
	w.meta, w.pod = w.spec.Template.Metadata, w.spec.Template.Spec
	delete(w.meta.Annotations, lastApplied)
	if d.restarted != "" {
		w.meta.Annotations = merged(w.meta.Annotations, labels{restartedAt: d.restarted})
	}
	w.count = valueOr(cmp.Or(w.spec.Replicas, w.spec.Completions, w.spec.Parallelism), 1)
	policies := []string{"Always"}
	if d.Kind == "Pod" {
		policies = []string{"Always", "OnFailure", "Never"}
	} else if strings.HasSuffix(d.Kind, "Job") {
		policies = []string{"OnFailure", "Never"}
	}
	w.restart = d.oneOf(w.pod.origin, "restartPolicy", w.pod.RestartPolicy, policies...)
	w.check()
	w.applyClasses()
	w.shareResources()
	w.schedulingGates()
	for d.job == "" && d.all.jobs[d.sibling("", w.id)] { // workloads of different kinds may share a name, but job IDs must be unique
		w.id += "-" + strings.ToLower(d.Kind)
	}
	d.job = w.id
	d.all.jobs[d.sibling("", w.id)] = true
	d.all.workloads = append(d.all.workloads, w)
	d.note(0, mapped, "job %q", w.id)
	w.noteAccount()
}

func (w *workload) check() {
	if len(w.pod.Containers) == 0 {
		w.fail(cmp.Or(w.pod.line("containers"), w.spec.line("template")), "the pod has no containers")
	}
	lines := map[string]int{}
	for _, c := range w.containers() {
		w.checkName(c.line("name"), "the container's name", c.Name)
		if len(strings.Fields(c.Image)) != 1 {
			w.fail(c.line("image"), "the container %q needs an image, such as nginx:1.27", c.Name)
		}
		if lines[c.Name] > 0 {
			w.fail(c.line("name"), "line %d has a container %q already: rename one", lines[c.Name], c.Name)
		}
		lines[c.Name] = c.line("name")
	}
	var s selector
	if w.Kind == "ReplicationController" {
		w.read(w.spec.Selector, "selector", &s.MatchLabels)
	} else {
		w.read(w.spec.Selector, "selector", &s)
	}
	if !w.matches(&s, w.meta.Labels) {
		w.fail(w.spec.line("selector"), "the selector does not match the labels of the template")
	}
	sidecars := map[string]string{
		"vault.hashicorp.com/agent-inject": "vault-agent", "sidecar.istio.io/inject": "istio-proxy",
		"linkerd.io/inject": "linkerd-proxy", "dapr.io/enabled": "daprd",
	}
	for _, key := range keys(sidecars) {
		if hasWord("true enabled", w.meta.Annotations[key]) && lines[sidecars[key]]+lines[sidecars[key]+"-init"] == 0 {
			w.note(w.meta.line("annotations"), refused, "%s: nothing injects sidecars: install its webhook and use kubectl, or delete the annotation", key)
		}
	}
}

func (w *workload) account() string {
	return cmp.Or(w.pod.ServiceAccountName, w.pod.ServiceAccount, "default")
}

func (w *workload) containers() []container {
	w.spend(0)
	return slices.Concat(w.pod.InitContainers, w.pod.Containers)
}

func (w *workload) batch() bool { return w.restart != "Always" }

func (w *workload) hasClaims() bool {
	return slices.ContainsFunc(w.pod.Volumes, func(v volume) bool { return v.PersistentVolumeClaim != nil })
}

func (w *workload) stateful() bool { return w.Kind == "StatefulSet" }

// jobMeta returns the meta of the workload's job. Network policies select the job by these values.
func (w *workload) jobMeta() labels {
	return merged(w.ownLabels(), w.meta.Annotations, w.meta.Labels)
}

func merged(all ...labels) labels {
	out := labels{}
	for _, m := range all {
		maps.Copy(out, m)
	}
	return out
}

func literals(all ...labels) labels {
	out := merged(all...)
	for key, text := range out {
		out[key] = convert.Literal(text)
	}
	return out
}

func (w *workload) write() {
	job := convert.NewJob(w.id).Metered(func(bytes int) { w.spend(itemCost + bytes) })
	if w.namespace != model.DefaultNamespace || w.Metadata.Namespace != "" {
		job.Set("namespace", w.namespace)
	}
	if w.batch() {
		job.Set("type", model.JobTypeBatch)
	} else if w.Kind == "DaemonSet" {
		job.Set("type", model.JobTypeSystem)
	}
	if w.terms.Priority != 0 {
		job.Set("priority", w.terms.Priority)
	}
	job.Set("meta", literals(w.jobMeta()))
	if w.Kind == "CronJob" {
		w.periodic(job.Add("periodic"))
	}
	w.placement(job)
	w.ownPorts()
	w.group(job.Add("group", w.id), w.count)
	w.notePermissions()
	w.all.result.Jobs = append(w.all.result.Jobs, &convert.Job{Namespace: w.namespace, ID: w.id, From: w.place, HCL: job.Bytes()})
}

func (w *workload) group(g *convert.Block, count int) {
	if count != 1 {
		g.Set("count", count)
	}
	if w.batch() {
		w.completion(g)
	} else {
		w.rollout(g, count, len(w.ports) > 0)
		w.always(g.Add("restart"))
		if w.pod.ActiveDeadlineSeconds > 0 && w.Kind == "Pod" && w.late() {
			g.Set("max_run_duration", seconds(w.pod.ActiveDeadlineSeconds))
		} else if w.pod.ActiveDeadlineSeconds > 0 {
			w.note(w.pod.line("activeDeadlineSeconds"), refused, "activeDeadlineSeconds: only work that ends has a time limit: write restartPolicy: OnFailure")
		}
	}
	if b := w.budget; b != nil {
		g.Add("disruption_budget").Set("min_available", b.MinAvailable).Set("max_unavailable", b.MaxUnavailable)
	}
	if w.scaler != nil {
		w.scaler.write(g.Add("scaling"))
	}
	w.readinessGates(g)
	w.tolerations(g)
	w.podAffinities(g)
	w.network(g)
	w.writeServices(g)
	mounts := w.volumes(g)
	w.shareProcesses(g)
	for i, c := range w.containers() {
		t := &task{workload: w, c: c, block: g.Add("task", taskName(c.Name)), env: map[string]value{}, overridable: map[string]int{}}
		t.write(i, mounts[c.Name])
	}
}

// share parses a number, or a percentage of count. round is added before dividing by 100: 0 rounds down and 99
// rounds up.
func (d *document) share(in origin, key, text string, count, round int) int {
	digits, percent := strings.CutSuffix(text, "%")
	n, err := strconv.ParseUint(digits, 10, 31)
	if err != nil {
		d.fail(in.line(key), "%s is %q: write a number or a percentage such as 25%%", key, text)
	}
	if percent {
		return (int(n)*count + round) / 100
	}
	return int(n)
}

func (w *workload) rollout(g *convert.Block, count int, staticPort bool) {
	s := cmp.Or(w.spec.Strategy, w.spec.UpdateStrategy, &strategy{})
	r := s.RollingUpdate
	update := g.Add("update")
	if w.oneOf(s.origin, "type", s.Type, "RollingUpdate", "Recreate", "OnDelete") == "OnDelete" && !w.stateful() {
		if w.Kind != "DaemonSet" {
			w.fail(s.line("type"), "OnDelete: only a StatefulSet or a DaemonSet keeps its pods after a change: write RollingUpdate")
		}
		update.Set("max_parallel", 0).Set("on_delete", true)
		return
	}
	away := w.share(r.origin, "maxUnavailable", cmp.Or(r.MaxUnavailable, "25%"), w.count, 0)
	surge := w.share(r.origin, "maxSurge", cmp.Or(r.MaxSurge, "25%"), w.count, 99)
	canary := false
	switch {
	case w.stateful():
		away = w.statefulness(g.Add("stateful"), s)
	case w.Kind == "DaemonSet":
		update.Set("stagger", time.Second)
		if strings.HasSuffix(r.MaxUnavailable, "%") {
			w.note(r.line("maxUnavailable"), differs, "maxUnavailable: one node is updated at a time; write a number for more")
		}
	case s.Type == "Recreate":
		away = count
		w.note(s.line("type"), differs, "Recreate: "+softRecreate)
	default:
		canary = away == 0 && surge > 0 && count > 0 && w.Kind == "Deployment" && !staticPort && !w.distinct && !w.hasClaims()
	}
	update.Set("max_parallel", max(1, away)).Set("min_healthy_time", seconds(max(1, w.spec.MinReadySeconds)))
	if canary {
		update.Set("canary", min(surge, count)).Set("auto_promote", true)
		if r.node != nil && surge < count {
			w.note(r.line("maxUnavailable"), differs,
				"rollingUpdate: after %d extra, the other instances are replaced one at a time; maxSurge: 100%% keeps all available", surge)
		}
	} else if r.MaxSurge != "" && surge > 0 || r.MaxUnavailable != "" && away == 0 && w.Kind == "Deployment" {
		w.note(r.line("maxSurge"), differs, "rollingUpdate: instances are replaced %d at a time, without extra ones", max(1, away))
	}
	patience := w.spec.MinReadySeconds
	for _, c := range w.containers() {
		patience = max(patience, w.spec.MinReadySeconds+c.StartupProbe.allowance())
	}
	if w.spec.ProgressDeadlineSeconds > 0 || patience >= defaultProgress/2 {
		deadline := seconds(max(cmp.Or(w.spec.ProgressDeadlineSeconds, defaultProgress), patience+2))
		update.Set("healthy_deadline", deadline).Set("progress_deadline", deadline)
	}
}

// statefulness fills the stateful block, and returns how many instances are updated at a time.
func (w *workload) statefulness(b *convert.Block, s *strategy) int {
	r := s.RollingUpdate
	w.note(0, differs, stopsWhenCutOff)
	if !w.all.options.InCluster { // otherwise apply follows the stored policy
		w.noteKeptVolumes("volumes")
	}
	if s.Type == "OnDelete" {
		b.Set("on_delete", true)
	} else if r.Partition > 0 {
		b.Set("partition", r.Partition)
	}
	away := w.share(r.origin, "maxUnavailable", cmp.Or(r.MaxUnavailable, "1"), w.count, 99)
	if w.oneOf(w.spec.origin, "podManagementPolicy", w.spec.PodManagementPolicy, "OrderedReady", "Parallel") == "Parallel" {
		b.Set("ordered", false)
		return away
	}
	if w.late() {
		b.Set("shrink_when_healthy", true)
	}
	if away > 1 {
		w.note(r.line("maxUnavailable"), differs, "maxUnavailable: ordered instances are updated one at a time")
		return 1
	}
	return away
}

// completion writes the retry and deadline settings of a Job or other workload that runs to completion.
func (w *workload) completion(g *convert.Block) {
	const backoff = 10 * time.Second
	s := w.spec
	w.oneOf(s.origin, "completionMode", s.CompletionMode, "NonIndexed", "Indexed")
	if s.Suspend || valueOr(s.Parallelism, 1) == 0 {
		g.Set("count", 0)
	}
	w.queue(g)
	if limit := cmp.Or(min(s.ActiveDeadlineSeconds, w.pod.ActiveDeadlineSeconds), s.ActiveDeadlineSeconds, w.pod.ActiveDeadlineSeconds); limit > 0 {
		g.Set("max_run_duration", seconds(limit))
	}
	if s.ActiveDeadlineSeconds > 0 {
		w.note(s.line("activeDeadlineSeconds"), differs, "activeDeadlineSeconds: the time counts for each instance, from its start")
	}
	if w.count > 1 && s.BackoffLimit != nil {
		w.note(s.line("backoffLimit"), differs, "backoffLimit: the failures count for each instance")
	}
	restart, reschedule := g.Add("restart").Set("attempts", 0), g.Add("reschedule").Set("attempts", 0)
	retry := restart
	attempts := min(valueOr(cmp.Or(s.BackoffLimitPerIndex, s.BackoffLimit), defaultBackoffLimit), int(24*time.Hour/backoff))
	switch {
	case w.Kind == "Pod" && w.restart == "Never":
		return
	case w.Kind == "Pod":
		w.always(restart)
		return
	case w.restart == "Never": // each try is a new pod
		retry = reschedule
	}
	retry.Set("attempts", attempts).Set("delay", backoff)
}

func (w *workload) periodic(b *convert.Block) {
	s := w.cron
	schedule, zone := strings.TrimSpace(s.Schedule), s.TimeZone
	if rest, ok := strings.CutPrefix(strings.TrimPrefix(schedule, "CRON_"), "TZ="); ok {
		zone, schedule, _ = strings.Cut(rest, " ")
	}
	if len(strings.Fields(schedule)) != 5 && !strings.HasPrefix(schedule, "@") {
		w.giveUp(s.line("schedule"), `schedule needs five fields, as in "0 3 * * *"`)
	}
	if period, ok := strings.CutPrefix(schedule, "@every "); ok {
		schedule = w.every(period)
	}
	b.Set("crons", []string{strings.NewReplacer("@midnight", "@daily", "@annually", "@yearly", "?", "*").Replace(schedule)}).Set("time_zone", zone)
	switch w.oneOf(s.origin, "concurrencyPolicy", s.ConcurrencyPolicy, "Allow", "Forbid", "Replace") {
	case "Forbid":
		b.Set("prohibit_overlap", true)
	case "Replace": // the leader deletes the earlier runs of a stored CronJob
		if !w.all.options.InCluster {
			b.Set("prohibit_overlap", true)
			w.note(s.line("concurrencyPolicy"), refused, "Replace: a job file stops no run for the next: apply the manifest, or write Forbid")
		}
	}
	if s.Suspend {
		b.Set("enabled", false)
	}
	if s.StartingDeadlineSeconds != nil {
		b.Set("catch_up", "skip")
		w.note(s.line("startingDeadlineSeconds"), differs, "startingDeadlineSeconds: a run is skipped when it is more than a minute late")
	}
}

// every returns the cron expression for a period that divides an hour or a day.
func (w *workload) every(text string) string {
	period, err := time.ParseDuration(strings.TrimSpace(text))
	line := w.cron.line("schedule")
	w.note(line, differs, "@every: the periods count from midnight, and not from the CronJob's creation")
	switch {
	case err != nil:
		w.fail(line, "@every needs a duration such as 15m")
	case period == 24*time.Hour:
		return "@daily"
	case period > 0 && period%time.Hour == 0 && 24*time.Hour%period == 0:
		return fmt.Sprintf("0 */%d * * *", period/time.Hour)
	case period > 0 && period%time.Minute == 0 && time.Hour%period == 0:
		return fmt.Sprintf("*/%d * * * *", period/time.Minute)
	default:
		w.giveUp(line, "@every %s: write whole minutes that divide an hour, hours that divide a day, or five fields", text)
	}
	return "@daily"
}

func (d *document) readBudget() {
	var b budgetSpec
	d.read(d.Spec, "spec", &b)
	if b.MinAvailable == "" && b.MaxUnavailable == "" {
		d.note(0, dropped, "it has neither minAvailable nor maxUnavailable, and so keeps no pod")
		return
	}
	if b.MinAvailable != "" && b.MaxUnavailable != "" {
		d.fail(b.line(""), "write either minAvailable or maxUnavailable")
	}
	found, names := d.selected(b.Selector)
	if len(found) == 0 {
		d.selectsNothing(b.line("selector"))
	} else if len(found) > 1 && !(found[0].Kind == "Pod" && found[0].late()) {
		d.note(b.line("selector"), differs, "selector: the budget counts for each of the jobs %s by itself", names)
	}
	for _, w := range found {
		spare := w.count - d.share(b.origin, "minAvailable", cmp.Or(b.MinAvailable, "0"), w.count, 99)
		spare = min(spare, d.share(b.origin, "maxUnavailable", cmp.Or(b.MaxUnavailable, "100%"), w.count, 99))
		switch {
		case w.batch() || w.Kind == "DaemonSet":
			d.note(0, dropped, "the job %q is not a service, and so has no budget", w.id)
		case w.Kind == "Pod" && w.late():
			d.note(0, differs, "for Pods without a workload, the budget holds up evictions and kubectl drain, but not steppe node drain")
		case w.budget != nil:
			d.note(b.line("selector"), refused, "the job %q has a budget already: delete one", w.id)
		case spare <= 0:
			w.budget = &budgetSpec{MaxUnavailable: "1"}
			d.note(0, differs, "one instance of job %q may leave at a time: a budget that keeps all %d would hold up updates too", w.id, w.count)
		default:
			w.budget = &b
			d.note(0, mapped, "disruption_budget of job %q", w.id)
		}
	}
}
