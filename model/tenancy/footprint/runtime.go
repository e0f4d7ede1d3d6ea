package footprint

import (
	"slices"
	"strings"
)

// CRI is the name under which the container driver runs a task in a pod of containerd or CRI-O.
const CRI = "cri"

// Attributes of a node that is connected to such a runtime.
const (
	// AttrRuntimes lists the runtime's handlers, separated by commas.
	AttrRuntimes = "driver.cri.runtimes"
	// AttrRuntimeProblem says why the runtime cannot start pods.
	AttrRuntimeProblem = "driver.cri.problem"
)

// Block returns the name of the agent's plugin block that grants the permissions of a driver's tasks.
func Block(driver string) string {
	if driver == CRI {
		return "docker"
	}
	return driver
}

// PodPrefix precedes the value of runtime in the config that a node gives its driver for a task of the driver CRI.
// The driver does not otherwise learn by which name it was asked.
const PodPrefix = CRI + ":"

// builtInRuntimes are the values of runtime that the container driver takes to mean itself.
var builtInRuntimes = []string{"", "runc", "crun", "io.containerd.runc.v2", "nvidia"}

// Handler reports whether a task runs in a pod, and under which handler. "" is the runtime's default.
func Handler(driver string, config map[string]any) (handler string, inPod bool) {
	if Driver(driver) != Container {
		return "", false
	}
	name := text(config["runtime"])
	if driver != CRI && slices.Contains(builtInRuntimes, name) {
		return "", false
	}
	return strings.TrimPrefix(name, PodPrefix), true
}

// Refusal is a setting that a task cannot have.
type Refusal struct{ Setting, Why string }

// RefusedInPod returns the settings of a container's config that CRI has no way to express.
func RefusedInPod(config map[string]any) (out []Refusal) {
	on := func(name string) bool {
		return !slices.Contains([]string{"", "false", "0"}, text(config[name]))
	}
	writable := slices.ContainsFunc(Texts(config["security_opt"]), func(option string) bool {
		return strings.HasPrefix(option, "writable-cgroups") && !strings.HasSuffix(option, "false")
	})
	for _, r := range []struct {
		set          bool
		setting, why string
	}{
		{on("init"), "init", "it has no init process; put one such as tini into the image"},
		{on("interactive"), "interactive", "its standard input is empty; use steppe exec"},
		{len(Keys(config["ulimit"])) > 0, "ulimit", "it has the limits of the runtime; set them in the runtime's configuration"},
		{text(config["uts_mode"]) == "host", "uts_mode", `it has the machine's name only with network_mode = "host"`},
		{text(config["cgroupns"]) == "host", "cgroupns", "the runtime chooses the namespace of control groups"},
		{text(config["ipc_mode"]) == "none", "ipc_mode", "it always has /dev/shm"},
		{strings.HasPrefix(text(config["pid_mode"]), "task:"), "pid_mode", "it cannot share the processes of another task"},
		{writable, "security_opt", "its control groups are read-only"},
		{on("builder"), "builder", "it runs only images"},
		{on("deployer"), "deployer", "it runs only images"},
		{on("env_source"), "env_source", "it cannot be given Steppe's own program"},
		{on("pause"), "pause", "it runs only images"},
	} {
		if r.set {
			out = append(out, Refusal{r.setting, r.setting + " is not possible for a task in a pod of another runtime: " + r.why})
		}
	}
	return out
}

// KeepsArgs is a label of a container. With the value "true", its args are followed by those that the image's CMD has for the same
// program. It is no attribute, because nodes that do not know it must still start the task.
const KeepsArgs = "steppe.keep_image_args"

// KeepsEntrypoint is such a label too. With the value "true", the task's entrypoint is followed by "--" and that of the image.
const KeepsEntrypoint = "steppe.keep_image_entrypoint"
