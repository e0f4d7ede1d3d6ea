package view

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/podname"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/model/verdict/rollout"
)

// The labels and annotations for pods that represent ordinary Steppe jobs rather than Kubernetes workloads.
const (
	jobLabel   = "steppe.io/job"
	groupLabel = "steppe.io/group"
	// otherTasks is the annotation that lists the tasks which run after the main ones, because a pod spec cannot express them.
	otherTasks = "steppe.io/other-tasks"
)

const mebibyte = 1 << 20

// basePod returns the pod fields that all allocations of a group and job version share. The caller must not change the result.
func (r *Reader) basePod(o *origin) *corev1.Pod {
	if o.base != nil {
		return o.base
	}
	pod := &corev1.Pod{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"}}
	if o.owner != nil {
		r.fillFromTemplate(pod, o)
	} else {
		fillFromJob(pod, o)
	}
	pod.Namespace = o.job.Namespace
	pod.GenerateName = o.names.Prefix + "-"
	pod.Status.QOSClass = qosClass(&pod.Spec)
	o.base = pod
	return pod
}

func (r *Reader) fillFromTemplate(pod *corev1.Pod, o *origin) {
	w := o.owner
	var t *corev1.PodTemplateSpec
	if o.revision != nil {
		t = r.templateOf(w, o.revision)
	} else {
		t = r.template(w)
	}
	pod.Labels, pod.Annotations, pod.Spec = t.Labels, t.Annotations, t.Spec
	if len(t.Spec.Containers) == 0 || slices.ContainsFunc(t.Spec.Containers, func(c corev1.Container) bool { return taskOf(o.group, c.Name) == nil }) {
		pod.Spec = specOf(o) // there is no usable pod template, so derive the spec from the job
	}
	pod.OwnerReferences = w.asOwner()
	switch {
	case o.revision == nil:
	case w.kind == "Deployment":
		pod.Labels = with(pod.Labels, appsv1.DefaultDeploymentUniqueLabelKey, o.revision.Hash)
		pod.OwnerReferences = controlledBy("apps/v1", "ReplicaSet", w.revisionName(o.revision.Hash), w.revisionUID(o.revision.Hash))
	case w.kind == "StatefulSet":
		pod.Labels = with(pod.Labels, appsv1.ControllerRevisionHashLabelKey, w.revisionName(o.revision.Hash))
	default:
		pod.Labels = with(pod.Labels, appsv1.ControllerRevisionHashLabelKey, o.revision.Hash)
	}
}

// individualize adds the per-pod details that the pod's Kubernetes controller would set.
func (r *Reader) individualize(pod *corev1.Pod, o *origin, a *model.Allocation) {
	switch {
	case o.is("StatefulSet"):
		set := r.manifest(o.owner.row).(*appsv1.StatefulSet)
		pod.Labels = with(pod.Labels, appsv1.StatefulSetPodNameLabel, pod.Name, appsv1.PodIndexLabel, strconv.Itoa(a.Index()))
		pod.Spec.Hostname, pod.Spec.Subdomain = pod.Name, set.Spec.ServiceName
		pod.Spec.Volumes = slices.Clone(pod.Spec.Volumes)
		for _, c := range set.Spec.VolumeClaimTemplates {
			v := corev1.Volume{Name: c.Name}
			v.PersistentVolumeClaim = &corev1.PersistentVolumeClaimVolumeSource{ClaimName: c.Name + "-" + pod.Name}
			pod.Spec.Volumes = append(pod.Spec.Volumes, v)
		}
	case o.is("Job") && indexed(&r.writtenJob(o.owner).Spec):
		pod.Labels = with(pod.Labels, batchv1.JobCompletionIndexAnnotation, strconv.Itoa(a.Index()))
		pod.Spec.Hostname = o.owner.name.Name + "-" + strconv.Itoa(a.Index())
		annotate(pod, batchv1.JobCompletionIndexAnnotation, strconv.Itoa(a.Index()))
	case o.owner == nil && rollout.IsPerNode(o.job):
		// Mark it as a mirror pod, so that kubectl drain skips it. For a DaemonSet pod, kubectl would look up the DaemonSet,
		// which does not exist.
		annotate(pod, corev1.MirrorPodAnnotationKey, a.ID)
	}
}

func fillFromJob(pod *corev1.Pod, o *origin) {
	const keep = "._"
	job := cmp.Or(o.job.ParentID, o.job.ID)
	pod.Labels = validLabels(
		o.job.Meta, o.group.Meta,
		with(nil, jobLabel, labelValue(job, keep), groupLabel, labelValue(o.group.Name, keep)),
		with(nil, jobLabel, job, groupLabel, o.group.Name),
	)
	pod.Annotations = with(nil, jobLabel, o.job.ID)
	for _, t := range o.group.Tasks {
		if runsAfter(t) {
			pod.Annotations[otherTasks] = strings.TrimPrefix(pod.Annotations[otherTasks]+","+t.Name, ",")
		}
	}
	pod.OwnerReferences = controlledBy("steppe.io/v1", "SteppeJob", o.job.ID, uidOf(o.job.Namespace, o.job.ID, o.job.CreateIndex))
	pod.Spec = specOf(o)
}

// runsAfter reports whether a task runs once, after the main tasks have started or ended.
func runsAfter(t *model.Task) bool {
	return t.Lifecycle != nil && t.Lifecycle.Hook != model.HookPrestart && !t.Lifecycle.Sidecar
}

// specOf builds a pod spec from a task group. It leaves out environment variables, which may hold secrets.
func specOf(o *origin) corev1.PodSpec {
	spec := corev1.PodSpec{
		RestartPolicy: choose(o.job.RunsToCompletion(), corev1.RestartPolicyOnFailure, corev1.RestartPolicyAlways),
		DNSPolicy:     corev1.DNSClusterFirst, SchedulerName: corev1.DefaultSchedulerName, SecurityContext: &corev1.PodSecurityContext{},
		TerminationGracePeriodSeconds: new(int64(o.group.StopDuration().Seconds())),
	}
	for _, t := range o.group.Tasks {
		c := containerOf(t)
		if handler, _ := footprint.Handler(t.Driver, t.Config); handler != "" {
			spec.RuntimeClassName = &handler
		}
		switch {
		case runsAfter(t):
		case t.Lifecycle != nil && t.Lifecycle.Hook == model.HookPrestart:
			if t.Lifecycle.Sidecar {
				c.RestartPolicy = new(corev1.ContainerRestartPolicyAlways)
			}
			spec.InitContainers = append(spec.InitContainers, c)
		default:
			c.Ports = portsOf(o.group, t, len(spec.Containers) == 0)
			spec.Containers = append(spec.Containers, c)
		}
	}
	return spec
}

func containerOf(t *model.Task) corev1.Container {
	image, _ := t.Config["image"].(string)
	c := corev1.Container{Name: podname.Container(t.Name), Image: cmp.Or(image, t.Driver), Command: words(t.Config["entrypoint"])}
	command := words(t.Config["command"])
	if image == "" {
		c.Command = command
	} else {
		c.Args = command
	}
	c.Args = append(c.Args, words(t.Config["args"])...)
	c.WorkingDir, _ = t.Config["work_dir"].(string)
	c.Stdin, _ = t.Config["interactive"].(bool)
	c.TTY, _ = t.Config["tty"].(bool)
	if have := t.Resources; have != nil {
		c.Resources.Requests = corev1.ResourceList{
			corev1.ResourceCPU:    millicores(int64(cmp.Or(have.Cores*1000, have.CPU))),
			corev1.ResourceMemory: megabytes(int64(have.MemoryMB)),
		}
		limits := corev1.ResourceList{}
		if _, own := t.Config["memory_hard_limit"]; !own && have.MemoryMaxMB >= 0 {
			limits[corev1.ResourceMemory] = megabytes(int64(max(have.MemoryMB, have.MemoryMaxMB)))
		}
		if have.CPULimit > 0 {
			limits[corev1.ResourceCPU] = millicores(int64(math.Round(have.CPULimit * model.NominalCoreMHz)))
		}
		if len(limits) > 0 {
			c.Resources.Limits = limits
		}
	}
	return c
}

// millicores converts MHz to millicores one to one, as the converter does.
func millicores(mhz int64) resource.Quantity {
	return *resource.NewMilliQuantity(mhz, resource.DecimalSI)
}

func megabytes(mb int64) resource.Quantity {
	return *resource.NewQuantity(mb*mebibyte, resource.BinarySI)
}

// words returns a task's setting, which may be a string or a list, as a list.
func words(setting any) []string {
	switch v := setting.(type) {
	case string:
		return choose(v == "", nil, []string{v})
	case []string:
		return slices.Clone(v)
	case []any:
		return seq.Map(v, func(word any) string { return fmt.Sprint(word) })
	}
	return nil
}

// portsOf returns the ports with a fixed number that a task has. The first container also gets those of the group.
func portsOf(g *model.TaskGroup, t *model.Task, first bool) []corev1.ContainerPort {
	const maxPortName = 15
	ports := map[int]corev1.ContainerPort{}
	for task, s := range g.EachService {
		if n, err := strconv.Atoi(s.PortLabel); err == nil && (task == t || task == nil && first) {
			ports[n] = corev1.ContainerPort{ContainerPort: int32(n), Protocol: corev1.ProtocolTCP}
		}
	}
	for _, p := range g.Ports() {
		if n := cmp.Or(max(p.To, 0), p.Value); n > 0 && (p.Task == t.Name || p.Task == "" && first) {
			ports[n] = corev1.ContainerPort{Name: podname.Sanitize(p.Label, "", maxPortName), ContainerPort: int32(n),
				HostPort: int32(p.Value), Protocol: corev1.ProtocolTCP}
		}
	}
	return slices.SortedFunc(maps.Values(ports), func(a, b corev1.ContainerPort) int { return cmp.Compare(a.ContainerPort, b.ContainerPort) })
}

func qosClass(spec *corev1.PodSpec) corev1.PodQOSClass {
	some, all := false, true
	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
			request, limit := c.Resources.Requests[name], c.Resources.Limits[name]
			some = some || !request.IsZero() || !limit.IsZero()
			all = all && !limit.IsZero() && (request.IsZero() || request.Equal(limit))
		}
	}
	if !some {
		return corev1.PodQOSBestEffort
	}
	return choose(all, corev1.PodQOSGuaranteed, corev1.PodQOSBurstable)
}

func labelValue(text, keep string) string {
	return strings.Trim(podname.Sanitize(text, keep, podname.MaxLabel), "-"+keep)
}
