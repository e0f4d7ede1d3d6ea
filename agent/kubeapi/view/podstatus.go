package view

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

// Synthetic exit codes that Kubernetes reports.
const (
	exitNotStarted = 128
	exitSignal     = 128 // a process killed by a signal gets 128 plus the signal's number
	exitUnknown    = 137
)

// setPodStatus fills in a pod's node and status. The QoS class is already set.
func (r *Reader) setPodStatus(pod *corev1.Pod, o *origin, a *model.Allocation) {
	a = r.masked(a)
	node := r.hostOf(a)
	pod.Spec.NodeName = node.name
	s := &pod.Status
	s.StartTime = new(at(a.CreateTime))
	if s.HostIP = node.address; s.HostIP != "" {
		s.HostIPs = []corev1.HostIP{{IP: s.HostIP}}
	}
	if s.PodIP = r.podIP(a); s.PodIP != "" {
		s.PodIPs = []corev1.PodIP{{IP: s.PodIP}}
	}
	s.InitContainerStatuses = o.containerStatuses(a, pod.Spec.InitContainers)
	s.ContainerStatuses = o.containerStatuses(a, pod.Spec.Containers)
	addEphemeralContainers(pod, a)
	incomplete := initialize(pod)
	started := !slices.ContainsFunc(s.ContainerStatuses, func(c corev1.ContainerStatus) bool { return !hasRun(&c) })
	switch a.ClientStatus {
	case model.ClientComplete:
		s.Phase = corev1.PodSucceeded
	case model.ClientFailed, model.ClientLost:
		s.Phase = corev1.PodFailed
		s.Message = r.causeOf(a)
		s.Reason = choose(a.Overran(), "DeadlineExceeded", "")
	case model.ClientUnknown:
		//lint:ignore SA1019 No other phase is true of a pod whose node does not answer.
		s.Phase, s.Reason = corev1.PodUnknown, "NodeLost"
		s.Message = r.causeOf(a)
	default:
		s.Phase = choose(started, corev1.PodRunning, corev1.PodPending)
	}
	s.Conditions = o.podConditions(a, incomplete)
}

// podIP returns the IP address of an allocation's own network. For a running allocation without such a network, it returns the node's address.
func (r *Reader) podIP(a *model.Allocation) string {
	if own := a.NetworkStatus.OwnAddresses(); len(own) > 0 {
		return own[0]
	}
	return choose(a.ClientStatus == model.ClientPending, "", r.hostOf(a).address)
}

func hasRun(c *corev1.ContainerStatus) bool {
	return c.State.Waiting == nil || c.LastTerminationState.Terminated != nil
}

// initialize returns the names of a pod's init containers that are not done. If there are any, it marks the containers that
// have not been tried as waiting for them.
func initialize(pod *corev1.Pod) (incomplete []string) {
	s := &pod.Status
	begun := slices.ContainsFunc(s.ContainerStatuses, func(c corev1.ContainerStatus) bool { return !untried(&c) })
	for i := range s.InitContainerStatuses {
		c := &s.InitContainerStatuses[i]
		done := *c.Started || begun
		if pod.Spec.InitContainers[i].RestartPolicy == nil {
			c.Ready = c.State.Terminated != nil && c.State.Terminated.ExitCode == 0
			done = c.Ready
		}
		if !done {
			incomplete = append(incomplete, c.Name)
		}
	}
	for _, list := range [][]corev1.ContainerStatus{s.InitContainerStatuses, s.ContainerStatuses} {
		for i := range list {
			if c := &list[i]; incomplete != nil && untried(c) {
				waiting := cmp.Or(c.State.Waiting, &corev1.ContainerStateWaiting{})
				waiting.Reason = "PodInitializing"
				c.State, c.ContainerID = corev1.ContainerState{Waiting: waiting}, ""
			}
		}
	}
	return incomplete
}

// untried reports whether a container has neither run nor failed to start.
func untried(c *corev1.ContainerStatus) bool {
	if t := c.State.Terminated; t != nil {
		return t.Reason == reasonUnknown && t.StartedAt.IsZero()
	}
	return c.State.Waiting != nil && c.State.Waiting.Reason == reasonCreating
}

// addEphemeralContainers shows an allocation's debug tasks. Each was a change of the pod's spec.
func addEphemeralContainers(pod *corev1.Pod, a *model.Allocation) {
	pod.Spec.EphemeralContainers = nil
	for _, d := range a.Debug {
		var spec corev1.EphemeralContainer
		_ = json.Unmarshal(d.Source, &spec) // without a source, it has only its name and image
		spec.Name = d.Task.Name
		spec.Image, _ = d.Task.Config["image"].(string)
		status := corev1.ContainerStatus{Name: spec.Name, Image: spec.Image}
		setContainerState(&status, a, spec.Name, d.State)
		pod.Spec.EphemeralContainers = append(pod.Spec.EphemeralContainers, spec)
		pod.Status.EphemeralContainerStatuses = append(pod.Status.EphemeralContainerStatuses, status)
		pod.Generation++
	}
}

func (o *origin) podConditions(a *model.Allocation, incomplete []string) []corev1.PodCondition {
	created := at(a.CreateTime)
	ready := corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionFalse, LastTransitionTime: created}
	switch ok, since := o.ready(a); {
	case ok:
		ready.Status, ready.LastTransitionTime = corev1.ConditionTrue, at(cmp.Or(since, a.CreateTime))
	case a.ClientTerminal():
		ready.Reason = choose(a.ClientStatus == model.ClientComplete, "PodCompleted", "PodFailed")
		ready.LastTransitionTime = at(endOf(a))
	default:
		ready.Reason, ready.Message = "ContainersNotReady", a.FailingCheck()
	}
	containers := ready
	containers.Type = corev1.ContainersReady
	if closed := a.Pod.ClosedGates(o.group); len(closed) > 0 && ready.Status == corev1.ConditionTrue {
		ready.Status, ready.LastTransitionTime = corev1.ConditionFalse, created
		ready.Reason, ready.Message = "ReadinessGatesNotReady", fmt.Sprintf("the condition of the readiness gate %q is not True", closed[0])
	}
	initialized := corev1.PodCondition{Type: corev1.PodInitialized, Status: truth(incomplete == nil), LastTransitionTime: created}
	if incomplete != nil {
		initialized.Reason, initialized.Message = "ContainersNotInitialized", fmt.Sprint("containers with incomplete status: ", incomplete)
	}
	return []corev1.PodCondition{
		initialized,
		ready,
		containers,
		{Type: corev1.PodScheduled, Status: corev1.ConditionTrue, LastTransitionTime: created},
	}
}

func truth(is bool) corev1.ConditionStatus {
	return choose(is, corev1.ConditionTrue, corev1.ConditionFalse)
}

const (
	reasonCreating = "ContainerCreating"
	reasonUnknown  = "ContainerStatusUnknown"
)

func (o *origin) containerStatuses(a *model.Allocation, containers []corev1.Container) []corev1.ContainerStatus {
	if len(containers) == 0 {
		return nil
	}
	out := make([]corev1.ContainerStatus, len(containers))
	for i := range containers {
		c := &out[i]
		c.Name, c.Image = containers[i].Name, containers[i].Image
		task := c.Name
		if t := taskOf(o.group, c.Name); t != nil {
			task = t.Name
			if image, ok := t.Config["image"].(string); ok { // differs from the template's image if a job file has replaced the job
				c.Image = image
			}
		}
		setContainerState(c, a, task, a.TaskStates[task])
		c.Ready, _ = o.taskReady(a, task)
	}
	return out
}

// setContainerState fills in what a task's state says about its container. The state is nil before the node's first report.
func setContainerState(c *corev1.ContainerStatus, a *model.Allocation, task string, st *model.TaskState) {
	st = cmp.Or(st, &model.TaskState{State: model.TaskPending})
	c.State, c.LastTerminationState = containerStates(st, a.ClientTerminal())
	c.Started = new(c.State.Running != nil && !st.Warming)
	c.RestartCount = int32(st.Restarts)
	c.ImageID = st.Image
	if hasRun(c) {
		c.ContainerID = "steppe://" + a.ID + "/" + task
	}
}

// containerStates returns a task's current container state, and the final state of its previous run. over is set if its allocation has ended.
func containerStates(st *model.TaskState, over bool) (now, last corev1.ContainerState) {
	var ends []*corev1.ContainerStateTerminated
	var cause *model.TaskEvent // the last exit or failure to start, unless the task has started since
	var started int64
	for _, e := range st.Events {
		switch e.Type {
		case model.EventStarted:
			started, cause = e.Time, nil
		case model.EventTerminated:
			ends = append(ends, exitOf(e, started))
			cause = e
		case model.EventDriverFailure, model.EventSetupFailure, model.EventFailedValidation:
			cause = e
		}
	}
	switch {
	case st.State == model.TaskRunning && !over:
		now.Running = &corev1.ContainerStateRunning{StartedAt: at(nanos(st.StartedAt))}
	case st.State != model.TaskDead && !over:
		now.Waiting = waitingFor(st, cause)
	case cause != nil && cause.Type == model.EventTerminated:
		now.Terminated, ends = ends[len(ends)-1], ends[:len(ends)-1]
	default:
		now.Terminated = &corev1.ContainerStateTerminated{
			ExitCode: exitUnknown, Reason: reasonUnknown, StartedAt: at(nanos(st.StartedAt)), FinishedAt: at(nanos(st.FinishedAt)),
		}
		t := now.Terminated
		if cause != nil {
			t.ExitCode, t.Reason, t.Message = exitNotStarted, choose(isPullFailure(cause), "ErrImagePull", "StartError"), cause.DisplayMessage
		} else if st.Successful() && !st.StartedAt.IsZero() {
			t.ExitCode, t.Reason = 0, "Completed"
		}
	}
	if len(ends) > 0 {
		last.Terminated = ends[len(ends)-1]
	}
	return now, last
}

func exitOf(e *model.TaskEvent, started int64) *corev1.ContainerStateTerminated {
	t := &corev1.ContainerStateTerminated{
		ExitCode: int32(e.ExitCode), Signal: int32(e.Signal), StartedAt: at(started), FinishedAt: at(e.Time),
		Message: cmp.Or(e.Details[model.DetailTerminationMessage], e.Message),
	}
	if t.ExitCode == 0 && t.Signal != 0 {
		t.ExitCode = exitSignal + t.Signal
	}
	t.Reason = choose(t.ExitCode == 0, "Completed", "Error")
	if e.Details["oom_killed"] == "true" {
		t.Reason = "OOMKilled"
	}
	return t
}

// waitingFor says why a pending task does not run. cause is its last exit or failure to start, or nil.
func waitingFor(st *model.TaskState, cause *model.TaskEvent) *corev1.ContainerStateWaiting {
	w := &corev1.ContainerStateWaiting{Reason: reasonCreating}
	if n := len(st.Events); n > 0 && st.Events[n-1].Type != model.EventReceived {
		w.Message = st.Events[n-1].DisplayMessage
	}
	switch {
	case strings.HasPrefix(w.Message, "Missing: ") && !strings.Contains(w.Message, "no server has answered"):
		w.Reason = "CreateContainerConfigError"
	case cause == nil:
	case cause.Type == model.EventTerminated:
		w.Reason = "CrashLoopBackOff"
	case isPullFailure(cause):
		w.Reason, w.Message = "ErrImagePull", cause.DisplayMessage
	default:
		w.Reason = choose(cause.Type == model.EventDriverFailure, "RunContainerError", "CreateContainerConfigError")
		w.Message = cause.DisplayMessage
	}
	return w
}

// isPullFailure recognizes a failed image pull by its message, because nodes report it like any other failure to start.
func isPullFailure(e *model.TaskEvent) bool {
	text := e.DisplayMessage
	return strings.HasPrefix(text, "image ") || strings.Contains(text, "registry") || strings.Contains(text, "pull")
}

// causeOf says why an allocation has failed or is lost.
func (r *Reader) causeOf(a *model.Allocation) string {
	return standing.OfAlloc(standing.Stub(r.masked(a))).Cause
}

func (r *Reader) masked(a *model.Allocation) *model.Allocation {
	if r.cfg.Mask == nil || a == nil {
		return a
	}
	return r.cfg.Mask(r.snap, a)
}
