package table

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/internal/seq"
)

func podCells(p *corev1.Pod, now time.Time) []any {
	lasting := slices.Clip(p.Status.ContainerStatuses)
	total := len(p.Spec.Containers)
	for i, c := range p.Spec.InitContainers {
		if c.RestartPolicy == nil {
			continue
		}
		total++
		if i < len(p.Status.InitContainerStatuses) {
			lasting = append(lasting, p.Status.InitContainerStatuses[i])
		}
	}
	ready := 0
	for i := range lasting {
		if lasting[i].Ready {
			ready++
		}
	}
	word, counted := initWord(p), p.Status.InitContainerStatuses
	if word == "" {
		word, counted = podWord(p), lasting
	}
	if p.DeletionTimestamp != nil {
		word = "Terminating"
	}
	return []any{ratio(ready, total), word, restarts(counted, now), cmp.Or(p.Status.PodIP, none), cmp.Or(p.Spec.NodeName, none), none, openGates(p)}
}

// openGates returns how many of a pod's readiness gates are open.
func openGates(p *corev1.Pod) string {
	if len(p.Spec.ReadinessGates) == 0 {
		return none
	}
	open := seq.Count(slices.Values(p.Status.Conditions), func(c corev1.PodCondition) bool {
		return c.Status == corev1.ConditionTrue && slices.Contains(p.Spec.ReadinessGates, corev1.PodReadinessGate{ConditionType: c.Type})
	})
	return ratio(open, len(p.Spec.ReadinessGates))
}

func ratio[T int | int32](some, all T) string {
	return strconv.Itoa(int(some)) + "/" + strconv.Itoa(int(all))
}

// initWord returns the status of a pod whose init containers are not done, or "".
func initWord(p *corev1.Pod) string {
	for i, c := range p.Status.InitContainerStatuses {
		sidecar := i < len(p.Spec.InitContainers) && p.Spec.InitContainers[i].RestartPolicy != nil
		switch end, wait := c.State.Terminated, c.State.Waiting; {
		case end != nil && end.ExitCode == 0, sidecar && (wait == nil || p.Status.Phase != corev1.PodPending):
		case end != nil:
			return "Init:" + end.Reason
		case wait != nil && wait.Reason != "ContainerCreating":
			return "Init:" + wait.Reason
		default:
			return "Init:" + ratio(i, len(p.Spec.InitContainers))
		}
	}
	return ""
}

// podWord returns a pod's status text: the reason of its first container that is not running, or else the pod's phase.
func podWord(p *corev1.Pod) string {
	if p.Status.Reason != "" {
		return p.Status.Reason
	}
	for i := range p.Status.ContainerStatuses {
		if s := p.Status.ContainerStatuses[i].State; s.Waiting != nil {
			return s.Waiting.Reason
		} else if s.Terminated != nil && s.Terminated.ExitCode != 0 {
			return s.Terminated.Reason
		}
	}
	if p.Status.Phase == corev1.PodSucceeded {
		return "Completed"
	}
	return string(p.Status.Phase)
}

func restarts(containers []corev1.ContainerStatus, now time.Time) string {
	count := 0
	var last metav1.Time
	for i := range containers {
		count += int(containers[i].RestartCount)
		if end := containers[i].LastTerminationState.Terminated; end != nil && last.Before(&end.FinishedAt) {
			last = end.FinishedAt
		}
	}
	if count == 0 || last.IsZero() {
		return strconv.Itoa(count)
	}
	return fmt.Sprintf("%d (%s ago)", count, age(last, now))
}
