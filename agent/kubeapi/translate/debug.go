package translate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/convert/kubernetes"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/model"
)

// maxDebugBytes limits the JSON from which a debug task is made.
const maxDebugBytes = 32 << 10

func debugRefusal(c *corev1.EphemeralContainer, text string) Refusal {
	return Refusal{{Field: "spec.ephemeralContainers", Text: fmt.Sprintf("%.63s: %s", c.Name, text)}}
}

// DebugTask converts an ephemeral container of a pod. beside is the task of its target or, without one, of any container.
func DebugTask(ctx context.Context, pod *corev1.Pod, c *corev1.EphemeralContainer, beside *model.Task) (d *model.DebugTask, warnings []string, err error) {
	security := *cmp.Or(pod.Spec.SecurityContext, &corev1.PodSecurityContext{})
	security.Sysctls = nil // the pod's containers have set them
	manifest, err := json.Marshal(&corev1.Pod{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"}, ObjectMeta: metav1.ObjectMeta{Name: pod.Name, Namespace: pod.Namespace},
		Spec: corev1.PodSpec{SecurityContext: &security, Containers: []corev1.Container{corev1.Container(c.EphemeralContainerCommon)}},
	})
	if err := cmp.Or(err, checkEphemeral(c, beside, len(manifest))); err != nil {
		return nil, nil, err
	}
	result, err := kubernetes.ConvertAlone(ctx, c.Name, manifest)
	if err != nil {
		return nil, nil, debugRefusal(c, err.Error())
	}
	for _, n := range result.Notes {
		if n.Verdict == convert.Refused {
			return nil, nil, Unsupported(debugRefusal(c, n.Text))
		} else if n.Verdict == convert.Differs {
			warnings = append(warnings, n.Text)
		}
	}
	parsed, err := jobspec.Parse("the converted container", result.Jobs[0].HCL, jobspec.Options{})
	if err != nil {
		return nil, nil, err
	}
	t := parsed.Job.TaskGroups[0].Tasks[0]
	t.Name = c.Name
	delete(t.Config, "memory_hard_limit")
	for _, key := range []string{"hostname", "extra_hosts", "network_mode", "ipc_mode", "pid_mode"} {
		delete(t.Config, key)
		if value := beside.Config[key]; value != nil {
			t.Config[key] = value
		}
	}
	if c.TargetContainerName != "" && t.Config["pid_mode"] == nil {
		t.Config["pid_mode"] = "task:" + beside.Name
	}
	source, err := json.Marshal(c)
	return &model.DebugTask{Task: t, Source: source}, warnings, err
}

func checkEphemeral(c *corev1.EphemeralContainer, beside *model.Task, size int) error {
	switch {
	case len(validation.IsDNS1123Label(c.Name)) > 0:
		return debugRefusal(c, "a name has at most 63 lowercase letters, digits and dashes")
	case size > maxDebugBytes:
		return Unsupported(debugRefusal(c, fmt.Sprintf("it is larger than %d KiB", maxDebugBytes>>10)))
	case beside == nil:
		return debugRefusal(c, fmt.Sprintf("the pod has no container %.63q to target", c.TargetContainerName))
	case len(c.VolumeMounts)+len(c.EnvFrom) > 0, slices.ContainsFunc(c.Env, func(e corev1.EnvVar) bool { return e.ValueFrom != nil }):
		return Unsupported(debugRefusal(c, "it cannot have volumeMounts, envFrom or valueFrom: with --target, that container's files are in /proc/1/root"))
	case len(c.Ports)+len(c.Resources.Requests)+len(c.Resources.Limits) > 0, c.Lifecycle != nil, c.RestartPolicy != nil,
		cmp.Or(c.LivenessProbe, c.ReadinessProbe, c.StartupProbe) != nil:
		return debugRefusal(c, "an ephemeral container has no ports, resources, probes, hooks or restartPolicy")
	}
	return nil
}
