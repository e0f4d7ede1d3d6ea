package tasks

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/plugins"
)

// Verdict says how a task may run on this node.
type Verdict struct {
	// Withheld lists the optional privileges that the driver must not grant.
	Withheld []footprint.Take
	// Warnings become events of the task.
	Warnings []string
}

// Permit checks the privileges that a task requests against those that the agent allows. The error names each
// refused setting and the agent setting that would allow it.
func Permit(c *plugins.TaskConfig, f footprint.Footprint, allowed footprint.Permissions) (Verdict, error) {
	var v Verdict
	var errs []error
	for _, take := range f.Lacking(allowed) {
		needs := "its agent's plugin block needs " + take.Needs.Setting()
		switch {
		case take.Kind == footprint.Capabilities: // left to oci.Caps, which refuses them and knows the valid names
		case take.Exempt && !c.Confined:
			v.Warnings = append(v.Warnings, warnOfExemption(c, take))
		case take.Optional:
			v.Withheld = append(v.Withheld, take)
			if !take.Implied {
				v.Warnings = append(v.Warnings, fmt.Sprintf("%s has no effect on this node: %s", take.Setting, needs))
			}
		default:
			errs = append(errs, fmt.Errorf("%s is not allowed on this node: %s", take.Setting, needs))
		}
	}
	return v, errors.Join(errs...)
}

// warnOfExemption logs that a task keeps a privilege only through an exemption, and returns the text for the task's events.
func warnOfExemption(c *plugins.TaskConfig, take footprint.Take) string {
	slog.Warn("a job from before the upgrade takes more than this node allows",
		"namespace", c.Namespace, "job", c.JobID, "task", c.Name, "takes", take.Setting, "needs", take.Needs.Setting())
	return fmt.Sprintf("%s is allowed only because the job was stored before the upgrade; for a changed job, the agent's plugin block needs %s",
		take.Setting, take.Needs.Setting())
}

// WarnOfExemptions logs the privileges that a recovered task keeps only because its job is older than the agent version that
// restricts them. They are otherwise logged only when a task starts, which may not happen again for months.
func WarnOfExemptions(c *plugins.TaskConfig, f footprint.Footprint, allowed footprint.Permissions) {
	for _, take := range f.Lacking(allowed) {
		if take.Exempt && !c.Confined {
			warnOfExemption(c, take)
		}
	}
}

// Advertise adds the agent's permissions to a fingerprint, so that tasks are placed where they may run.
func Advertise(f *plugins.Fingerprint, driver string, allowed footprint.Permissions) {
	if f.Attributes != nil {
		text := allowed.String()
		f.Attributes[footprint.Attribute(driver)] = plugins.Attribute{String: &text}
	}
}

// minProcesses is the default limit of processes on the smallest machines.
const minProcesses = 256

// ProcessLimit returns a task's limit on processes, or 0 for no limit. allowed is the agent's pids_limit and asked
// is the task's. In both, 0 selects the default and -1 means no limit.
func ProcessLimit(tree *cgroup.Tree, c *plugins.TaskConfig, allowed, asked int64) (limit int64, warnings []string) {
	if allowed == 0 && c.Confined && tree.LimitsProcesses() {
		allowed = max(minProcesses, min(footprint.DefaultProcesses, tree.MostProcesses()/4))
	}
	switch {
	case asked == 0:
		return max(0, allowed), nil
	case !c.Confined || allowed <= 0 || asked > 0 && asked <= allowed:
		return max(0, asked), nil
	}
	return allowed, []string{fmt.Sprintf("pids_limit is %d and not %d: for more, the agent's plugin block needs a higher pids_limit", allowed, asked)}
}
