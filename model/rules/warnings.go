package rules

import (
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Warnings returns the messages of Cautions.
func Warnings(j *model.Job) []string {
	return seq.Map(Cautions(j), func(p model.Problem) string { return p.Message })
}

// Cautions returns warnings about settings in a canonical job that are valid but probably not intended. Each
// message can be understood without its path.
func Cautions(j *model.Job) []model.Problem {
	c := &checker{job: j}
	for _, g := range j.TaskGroups {
		if g == nil {
			return nil // the job has not been canonicalized
		}
		p := model.JobPath.Label("group", g.Name)
		c.noEffect(p, g)
		c.endlessRestarts(p, g)
		c.stalls(p, g)
		c.weakVolumes(p, g)
		c.idleLosses(p, g)
		c.doubtfulRules(p.Attr("network_policy"), g)
	}
	c.noMesh()
	c.templates()
	withoutValue(j, func(p model.Path, attribute, operator string) {
		if operator == "!=" || operator == "not" {
			c.warn(p, `value is missing: %s is compared with the empty text; operator = "is_set" asks whether a node has it`, attribute)
		}
	})
	return c.problems
}

func (c *checker) warn(p model.Path, format string, args ...any) {
	c.add(p, fmt.Sprintf(format, args...), "")
}

// noEffect warns about arguments that are accepted but have no effect.
func (c *checker) noEffect(p model.Path, g *model.TaskGroup) {
	if requestsBandwidth(g) {
		c.warn(p, "mbits in a network block of group %q has no effect: to limit bandwidth, write network_mbits in a task's resources", g.Name)
	}
	for _, t := range g.Tasks {
		if len(t.ScalingPolicies) > 0 {
			c.warn(p.Label("task", t.Name).Index("scaling", 0), "scaling in task %q has no effect: a task has the cpu and memory that its resources say",
				t.Name)
		}
		if t.Resources != nil && t.Resources.DiskMB != 0 {
			c.warn(p.Label("task", t.Name).Attr("resources").Attr("disk"), "disk of task %q has no effect: the size in the group's ephemeral_disk counts",
				t.Name)
		}
		if t.Resources != nil && t.Resources.IOPS != 0 {
			c.warn(p.Label("task", t.Name).Attr("resources").Attr("iops"), "iops of task %q has no effect: disk operations are not shared out", t.Name)
		}
	}
}

// templates warns once that vault blocks read from variables, and warns about template settings without effect.
func (c *checker) templates() {
	told := false
	for _, g := range c.job.TaskGroups {
		for _, t := range g.Tasks {
			p := model.JobPath.Label("group", g.Name).Label("task", t.Name)
			if t.Vault != nil && !told {
				told = true
				c.warn(p.Attr("vault"), `vault: the values come from Steppe's variables (secret "kv/data/app" reads kv/app); `+
					`tasks get no VAULT_TOKEN, and the block's settings have no effect`)
			}
			for i, block := range t.Templates {
				if block.VaultGrace != 0 {
					c.warn(p.Index("template", i), "vault_grace of template %s has no effect: variables have no lease", block.DestPath)
				}
				if block.Envvars && block.ChangeMode == "signal" {
					c.warn(p.Index("template", i), `a signal does not change the environment that template %s sets; change_mode = "restart" does`,
						block.DestPath)
				}
			}
		}
	}
}

// endlessRestarts warns about tasks with restart mode "fail" that can never use up their attempts.
func (c *checker) endlessRestarts(p model.Path, g *model.TaskGroup) {
	for _, t := range g.Tasks {
		r, at := t.RestartPolicy, p.Label("task", t.Name).Attr("restart").Attr("attempts")
		switch {
		case r == nil || r.Mode != model.RestartModeFail:
		case r.Attempts == model.UnlimitedAttempts:
			c.warn(at, `attempts = -1 restarts task %q without limit: it never fails and is never rescheduled, though its mode is "fail"`, t.Name)
		case !r.AttemptsFit():
			c.warn(at, "%d restarts of task %q with a delay of %s take longer than the interval of %s: "+
				"it never fails and is never rescheduled; set a longer interval", r.Attempts, t.Name, r.Delay, r.Interval)
		}
	}
}

// stalls warns about settings that would block updates and drains. They are not errors, because scaling can change
// the count.
func (c *checker) stalls(p model.Path, g *model.TaskGroup) {
	if g.Count == 0 {
		return
	}
	if g.DisruptionBudget.Keeps(g.Count) >= g.Count {
		c.warn(p, "the disruption_budget of group %q keeps all instances, %d of %d: nothing gives way to other jobs, "+
			"drains wait for their deadlines, and updates go on only with as many canaries as instances", g.Name, g.Count, g.Count)
	}
	if u, end := c.job.DeploymentStrategy(g), shutdownTime(g); u != nil && end >= u.HealthyDeadline && u.HealthyDeadline > 0 {
		c.warn(p, "instances of group %q may take %s to end (shutdown_delay and kill_timeout), and healthy_deadline is %s: "+
			"one that has to wait for its predecessor on the same node may be called unhealthy before it begins", g.Name, end, u.HealthyDeadline)
	}
	if s := g.Stateful; s != nil && s.Partition >= g.Count {
		c.warn(p, "partition = %d of group %q spares all of its %d instances: no update replaces any; with %d the highest ordinal alone is updated",
			s.Partition, g.Name, g.Count, g.Count-1)
	}
}

// requestsBandwidth reports whether a group asks for bandwidth.
func requestsBandwidth(g *model.TaskGroup) bool {
	networks := slices.Clone(g.Networks)
	for _, t := range g.Tasks {
		if t.Resources != nil {
			networks = append(networks, t.Resources.Networks...)
		}
	}
	return slices.ContainsFunc(networks, func(n *model.NetworkResource) bool { return n.MBits != 0 })
}

// shutdownTime returns how long an instance of a group may take to stop.
func shutdownTime(g *model.TaskGroup) time.Duration {
	var longest time.Duration
	for _, t := range g.Tasks {
		longest = max(longest, t.ShutdownDelay+t.KillTimeout)
	}
	return longest + g.ShutdownDelay
}
