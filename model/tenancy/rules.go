package tenancy

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// Pool returns the node pool for the namespace's jobs that do not name one.
func (n *Namespace) Pool() string {
	if n.NodePoolConfiguration == nil {
		return model.DefaultNodePool
	}
	return cmp.Or(n.NodePoolConfiguration.Default, model.DefaultNodePool)
}

// AllowsPool reports whether the namespace's jobs may run in a node pool. The pool "all" contains the nodes of
// every other pool, so it must be allowed itself, and is not if any pool is denied.
func (n *Namespace) AllowsPool(pool string) bool {
	r := n.NodePoolConfiguration
	switch {
	case r == nil || pool == n.Pool():
		return true
	case len(r.Denied) > 0:
		return pool != model.AllNodePool && !matches(r.Denied, pool)
	case r.Allowed != nil:
		return matches(r.Allowed, pool)
	}
	return true
}

func matches(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool {
		ok, err := path.Match(p, name)
		return ok && err == nil
	})
}

// Admits returns an error if the namespace's rules forbid a job's priority, node pool, ports, drivers or network
// modes.
func (n *Namespace) Admits(job *model.Job) error {
	if r := n.SchedulerConfiguration; r != nil && r.MaxPriority > 0 && job.Priority > r.MaxPriority {
		return n.refuse(job, "priority %d is above %d, the highest that it allows", job.Priority, r.MaxPriority)
	}
	if !n.AllowsPool(job.NodePool) {
		return n.refuse(job, "it does not allow node pool %q: %s", job.NodePool, n.poolsText())
	}
	for _, g := range job.TaskGroups {
		err := n.admitsPorts(job, g)
		switch {
		case err != nil || n.Capabilities == nil:
		case job.Confined:
			err = n.admitsTasks(job, g)
		default:
			err = n.admitsNames(job, g)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// admitsNames is the rule for a job that is not Confined, which only old logs and unmigrated states have. It only
// compares driver names and network modes literally.
func (n *Namespace) admitsNames(job *model.Job, g *model.TaskGroup) error {
	c := n.Capabilities
	for _, t := range g.Tasks {
		if !enabled(t.Driver, c.EnabledTaskDrivers, c.DisabledTaskDrivers) {
			return n.refuseDriver(job, g, t)
		}
	}
	for _, net := range g.Networks {
		if mode := cmp.Or(net.Mode, "host"); !c.allowsNetwork(mode) {
			return n.refuseNetwork(job, g, mode)
		}
	}
	return nil
}

func (n *Namespace) refuseDriver(job *model.Job, g *model.TaskGroup, t *model.Task) error {
	return n.refuse(job, "it does not allow driver %q of task %q in group %q%s", t.Driver, t.Name, g.Name, listed(n.Capabilities.EnabledTaskDrivers))
}

func (n *Namespace) refuseNetwork(job *model.Job, g *model.TaskGroup, mode string) error {
	return n.refuse(job, "it does not allow network mode %q of group %q%s", mode, g.Name, listed(n.Capabilities.EnabledNetworkModes))
}

func (n *Namespace) refuse(job *model.Job, format string, args ...any) error {
	return model.Errorf(model.CodeInvalid, "namespace %q refuses job %q: "+format, append([]any{n.Name, job.ID}, args...)...)
}

// poolsText says which pools jobs may run in.
func (n *Namespace) poolsText() string {
	r := n.NodePoolConfiguration
	if len(r.Denied) > 0 {
		return "it denies " + strings.Join(r.Denied, ", ") + ", and with them the pool all; its default is " + n.Pool()
	}
	others := slices.DeleteFunc(slices.Clone(r.Allowed), func(name string) bool { return name == n.Pool() })
	if len(others) == 0 {
		return "it allows " + n.Pool() + " only"
	}
	return "it allows " + strings.Join(append([]string{n.Pool()}, others...), ", ")
}

func enabled(name string, yes, no []string) bool {
	return !slices.Contains(no, name) && (len(yes) == 0 || slices.Contains(yes, name))
}

func listed(yes []string) string {
	if len(yes) == 0 {
		return ""
	}
	return "; it allows " + strings.Join(yes, ", ")
}

// Overrides merges the scheduler settings of a job's namespace and node pool, with the namespace taking precedence.
// Either argument may be nil, and the result is nil if neither overrides anything.
func Overrides(n *Namespace, pool *model.NodePool) *model.NodePoolSchedulerConfiguration {
	var out *model.NodePoolSchedulerConfiguration
	if pool != nil {
		out = pool.SchedulerConfiguration
	}
	if n == nil || n.SchedulerConfiguration == nil {
		return out
	}
	own := model.NodePoolSchedulerConfiguration{}
	if out != nil {
		own = *out
	}
	r := n.SchedulerConfiguration
	own.SchedulerAlgorithm = cmp.Or(r.SchedulerAlgorithm, own.SchedulerAlgorithm)
	if r.MemoryOversubscriptionEnabled != nil {
		own.MemoryOversubscriptionEnabled = r.MemoryOversubscriptionEnabled
	}
	return &own
}
