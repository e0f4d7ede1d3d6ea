package tasks

import (
	"errors"
	"fmt"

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
func Permit(f footprint.Footprint, allowed footprint.Permissions) (Verdict, error) {
	var v Verdict
	var errs []error
	for _, take := range f.Lacking(allowed) {
		needs := "its agent's plugin block needs " + take.Needs.Setting()
		switch {
		case take.Kind == footprint.Capabilities: // left to oci.Caps, which refuses them and knows the valid names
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
func ProcessLimit(tree *cgroup.Tree, allowed, asked int64) (limit int64, warnings []string) {
	if allowed == 0 && tree.LimitsProcesses() {
		allowed = max(minProcesses, min(footprint.DefaultProcesses, tree.MostProcesses()/4))
	}
	switch {
	case asked == 0:
		return max(0, allowed), nil
	case allowed <= 0 || asked > 0 && asked <= allowed:
		return max(0, asked), nil
	}
	return allowed, []string{fmt.Sprintf("pids_limit is %d and not %d: for more, the agent's plugin block needs a higher pids_limit", allowed, asked)}
}
