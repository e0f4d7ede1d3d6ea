package streams

import (
	"fmt"
	"path"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/steppe-project/steppe/agent/rpc/msg"
)

// shellOf returns the shell that a container with a terminal runs, or "" if it runs anything else. A container without a
// command is assumed to run sh, like the images typically used with kubectl run -it.
func shellOf(c *corev1.Container) string {
	switch command := slices.Concat(c.Command, c.Args); {
	case !c.Stdin || !c.TTY || len(command) > 1:
	case len(command) == 0:
		return "sh"
	case slices.Contains([]string{"sh", "ash", "bash", "dash", "zsh"}, path.Base(command[0])):
		return command[0]
	}
	return ""
}

// attachShell emulates attaching to a container's shell by starting a second shell, because a task's stdin cannot be reached.
// Other commands are not run twice, because that may do harm.
func (q *request) attachShell(c container, spec *corev1.Container) error {
	start := &msg.ExecStart{QueryOptions: q.options(), AllocID: q.pod.Alloc.ID, Task: c.task, Command: []string{shellOf(spec)}, TTY: true}
	return q.upgrade(func(s *session) (int, error) {
		// if the client is gone, run reports that below
		_ = s.print(fmt.Appendf(nil, "This is a new %s, beside the container's own command.\r\n", start.Command[0]), false)
		_, err := q.run(s, start)
		// kill the task, because kubectl now waits for the pod to end
		if err == nil && spec.StdinOnce && q.pod.Object.Spec.RestartPolicy != corev1.RestartPolicyAlways {
			signal := &msg.AllocSignalRequest{AllocID: start.AllocID, Task: c.task, Signal: "SIGKILL"}
			signal.Namespace, signal.AuthToken = start.Namespace, start.AuthToken
			_, err = msg.ClientAllocSignal.Call(s.ctx, q.servers, signal)
		}
		return 0, err
	})
}
