package compose

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model"
)

// metaRestartsWith, followed by a service's name, is a key of a task's meta. Its value is the checksum of that service's task.
const metaRestartsWith = "steppe.restarts_with."

func (s *service) ends() bool       { return s.p.awaited[s.Name] || strings.HasSuffix(s.Deploy.Mode, "-job") }
func (s *service) everywhere() bool { return strings.HasPrefix(s.Deploy.Mode, "global") }

// startsFirst reports whether an update starts new instances before it stops the old ones.
func (s *service) startsFirst() bool {
	u := s.Deploy.UpdateConfig
	return u != nil && u.Order == "start-first" && !s.ends() && !s.everywhere() && !s.hasStaticPort() && !s.hasInstanceVolume()
}

func duration(d *types.Duration, otherwise time.Duration) time.Duration {
	if d == nil || *d == 0 {
		return otherwise
	}
	return time.Duration(*d)
}

// schedule writes when, where and how often the service runs.
func (s *service) schedule() {
	switch {
	case s.ends() && s.everywhere():
		s.kind = model.JobTypeSysbatch
	case s.ends():
		s.kind = model.JobTypeBatch
	case s.everywhere():
		s.kind = model.JobTypeSystem
	}
	s.oneOf("deploy.mode", s.Deploy.Mode, "replicated", "global", "replicated-job", "global-job")
	if s.p.options.Namespace != model.DefaultNamespace {
		s.job.Set("namespace", s.p.options.Namespace)
	}
	s.job.Set("type", s.kind)
	for _, member := range s.members() {
		member.dependencies()
	}
	s.group = s.job.Add("group", s.Name)
	if s.GetScale() != 1 {
		s.group.Set("count", s.GetScale())
	}
	s.placement()
	s.autoscale()
	s.group.Set("on_success", s.onSuccess())
	staysDown := s.restart(s.group) >= 0 || s.onSuccess() == model.SuccessFails
	if staysDown && !s.everywhere() {
		s.group.Add("reschedule").Set("attempts", 0).Set("unlimited", false)
	}
	if !s.ends() {
		s.update()
	} else if s.Deploy.UpdateConfig != nil {
		s.note("deploy.update_config", dropped, "a batch job has no rolling update")
	}
}

// oneOf returns a value that is allowed, and refuses any other.
func (s *service) oneOf(field, value string, allowed ...string) string {
	for _, a := range allowed {
		if value == a || value == "" {
			return value
		}
	}
	s.note(field, refused, "%q is not supported: write %s, or delete it", value, strings.Join(allowed, " or "))
	return ""
}

func (s *service) dependencies() {
	for _, name := range keys(s.DependsOn) {
		other, enabled := s.p.services[name]
		d := s.DependsOn[name]
		condition := "started"
		switch {
		case s.p.proxy.leftOut[name] != nil:
			s.note("depends_on."+name, dropped, "it is left out, because the ingress does its work")
			continue
		case !enabled:
			s.note("depends_on."+name, dropped, "it is optional, and its profile is off")
			continue
		case d.Condition == types.ServiceConditionCompletedSuccessfully && other.isGuest() && !other.host.ends():
			s.note("depends_on."+name, refused, "it is a task in the job of %s, which does not end: give it a network of its own", other.host.Name)
			continue
		case other.host == s.host:
			if d.Condition == types.ServiceConditionHealthy && s.isGuest() {
				s.awaits = append(s.awaits, name)
			} else if d.Condition != types.ServiceConditionStarted || other.isGuest() {
				s.note("depends_on."+name, differs, "both are tasks of one job, and it starts as soon as %s runs", s.host.Name)
			}
			continue
		case s.isGuest() && other.waitsFor(s.host, map[*service]bool{}):
			s.note("depends_on."+name, differs, "it starts with %s, which %s waits for", s.host.Name, name)
			continue
		case d.Condition == types.ServiceConditionCompletedSuccessfully:
			condition = "completed"
		case d.Condition != types.ServiceConditionHealthy:
		case other.ends():
			s.note("depends_on."+name, refused, "it runs to its end, and is never healthy: write condition: service_completed_successfully")
		default:
			condition = "healthy"
			switch {
			case probe(other.HealthCheck) != nil:
			case other.checksImage():
				s.note("depends_on."+name, differs, "if the image of %s has no HEALTHCHECK, it counts as healthy once it runs", name)
			default:
				s.note("depends_on."+name, refused, "it has no health check: give %s a healthcheck with a test", name)
			}
		}
		if d.Restart && s.isWritten("depends_on", name, "restart") { // compose-go also sets it for links, whose addresses stay
			s.restartsWith = append(s.restartsWith, other)
		}
		if s.isGuest() {
			name = s.Name + "-" + name
		}
		if !d.Required {
			s.host.optional = append(s.host.optional, name)
		}
		s.host.job.Add("depends_on", name).Set("job", other.host.id).Set("condition", condition)
	}
}

// writeTaskMeta writes the annotations, and what a node needs to know about the task's start. The tasks of all services are written by then.
func (s *service) writeTaskMeta() {
	meta := eachValue(s.Annotations, convert.Literal)
	if interval := s.startInterval(); interval > 0 && s.checksImage() {
		meta[model.MetaStartInterval] = interval.String()
	}
	if len(s.awaits) > 0 {
		meta[model.MetaAwaits] = strings.Join(s.awaits, ",")
	}
	for _, other := range s.restartsWith { // a task whose meta changes is replaced
		meta[metaRestartsWith+other.Name] = other.checksum
	}
	s.task.Set("meta", meta)
}

// restartCondition returns when the service restarts, in the words of Compose or Swarm.
func (s *service) restartCondition() string {
	switch {
	case s.Deploy.RestartPolicy != nil:
		return cmp.Or(s.Deploy.RestartPolicy.Condition, "any")
	case !s.p.stack:
		return s.Restart
	case s.ends():
		return "on-failure"
	}
	return "any"
}

func (s *service) restartsAlways() bool {
	return slices.Contains([]string{"always", "unless-stopped", "any"}, s.restartCondition())
}

// isPeriodic reports whether the service restarts for ever after a long delay, which is how a stack runs something every hour.
func (s *service) isPeriodic() bool {
	r := s.Deploy.RestartPolicy
	if r == nil {
		return false
	}
	waitsLong := duration(r.Delay, 0) >= time.Minute
	unlimited := r.MaxAttempts == nil || *r.MaxAttempts == 0
	return s.restartsAlways() && waitsLong && unlimited
}

// onSuccess returns what exit code 0 means for the service's group. For one that others connect to, it is an outage.
func (s *service) onSuccess() string {
	serves := len(s.Ports)+len(s.Expose)+len(s.routes) > 0 || probe(s.HealthCheck) != nil
	switch {
	case s.isGuest() || s.ends():
		return ""
	case s.isPeriodic() && !serves:
		return model.SuccessRepeats
	case s.restartsAlways():
		return ""
	case !serves && !s.everywhere():
		return model.SuccessCompletes
	case strings.HasPrefix(s.restartCondition(), "on-failure"):
		return model.SuccessFails
	}
	return "" // it has no restarts anyway
}

// shortestWindow is the least interval that a restart block may have.
const shortestWindow = 5 * time.Second

// restart writes the restart policy into a group or task, and returns its attempts.
func (s *service) restart(into *convert.Block) int {
	field := "restart"
	delay := 2 * time.Second
	attempts, interval := model.UnlimitedAttempts, 24*time.Hour
	policy := s.restartCondition()
	if n, err := strconv.ParseUint(strings.TrimPrefix(policy, "on-failure:"), 10, 16); err == nil {
		policy = "on-failure"
		attempts = cmp.Or(int(n), attempts)
	}
	if r := s.Deploy.RestartPolicy; r != nil {
		field = "deploy.restart_policy"
		delay = duration(r.Delay, delay)
		if r.MaxAttempts != nil {
			attempts = cmp.Or(int(min(*r.MaxAttempts, 1<<16)), attempts)
		}
		if window := duration(r.Window, 0); window > 0 { // as under Swarm, only the attempts within it count
			interval = max(window, shortestWindow)
			if time.Duration(attempts)*delay > window {
				attempts = model.UnlimitedAttempts
			}
		}
	}
	switch s.oneOf(field, policy, "always", "unless-stopped", "on-failure", "no", "any", "none") {
	case "", "no", "none":
		attempts = 0
	case "on-failure":
		if !s.ends() && s.onSuccess() == "" && (!s.isGuest() || s.isSidecar()) {
			s.note(field, differs, "it also restarts after exit code 0; if it is meant to end, write deploy.mode: replicated-job")
		}
	default:
		if s.ends() {
			s.note(field, differs, "a batch job restarts only after a failure")
		}
	}
	if s.p.stack && s.Restart != "" && !slices.Contains([]string{"always", "unless-stopped", policy}, s.Restart) {
		s.note("restart", dropped, "Swarm ignores it: write deploy.restart_policy")
	}
	b := into.Add("restart").Set("attempts", attempts)
	if attempts != 0 {
		b.Set("delay", delay)
	}
	if attempts >= 0 && s.isGuest() { // set the mode explicitly, or the task would inherit its group's
		b.Set("mode", model.RestartModeFail)
	}
	if attempts < 0 {
		b.Set("mode", model.RestartModeDelay)
	} else if attempts > 0 {
		b.Set("interval", max(interval, time.Duration(attempts)*delay))
	}
	return attempts
}

// usualDeadline is the default healthy_deadline.
const usualDeadline = 5 * time.Minute

func (s *service) update() {
	const field = "deploy.update_config."
	u := cmp.Or(s.Deploy.UpdateConfig, &types.UpdateConfig{})
	parallel := 1
	wait := max(time.Second, time.Duration(u.Monitor), time.Duration(u.Delay))
	b := s.group.Add("update").Set("min_healthy_time", wait)
	if u.Parallelism != nil {
		parallel = cmp.Or(int(min(*u.Parallelism, 1<<16)), s.GetScale(), 1)
		b.Set("max_parallel", parallel)
	}
	if s.p.stack && s.everywhere() { // Swarm makes no pause between nodes besides the delay
		b.Set("stagger", wait)
	}
	if wait > usualDeadline/2 { // leave time for the image pull, which counts towards the deadline
		b.Set("healthy_deadline", wait+usualDeadline).Set("progress_deadline", wait+2*usualDeadline)
	}
	setNonZero(b, "auto_revert", u.FailureAction == "rollback")
	if s.oneOf(field+"failure_action", u.FailureAction, "pause", "rollback", "continue") == "continue" {
		s.note(field+"failure_action", differs, "a failure halts the update, and the release is taken back")
	}
	if u.Order != "start-first" && !s.everywhere() {
		b.Set("order", cmp.Or(u.Order, model.OrderAuto))
	}
	if u.Order == "start-first" && (s.everywhere() || s.hasStaticPort()) {
		s.note(field+"order", differs, "the old instance stops first, because a node has room for one")
	} else if u.Order == "start-first" && s.hasInstanceVolume() {
		s.note(field+"order", differs, "the old instance stops first, because its successor takes its volume")
	} else if u.Order == "start-first" {
		b.Set("canary", s.GetScale()).Set("auto_promote", true)
		if parallel < s.GetScale() {
			s.note(field+"order", differs, "all new instances start before the old ones stop")
		}
	}
}

var (
	comparison = lazy.Regexp(`^\s*(\S+?)\s*(==|!=)\s*(.+?)\s*$`)
	archNames  = strings.NewReplacer("x86_64", "amd64", "aarch64", "arm64")
	roleNames  = strings.NewReplacer("manager", "server", "worker", "client")
)

// attribute translates a Swarm node property to a node attribute, or returns "" if there is no equivalent.
func attribute(name string) string {
	if kind, label, ok := strings.Cut(name, ".labels."); ok && (kind == "node" || kind == "engine") {
		return "${meta." + label + "}"
	}
	return map[string]string{
		"node.id": "${node.unique.id}", "node.hostname": "${attr.unique.hostname}",
		"node.platform.os": "${attr.kernel.name}", "node.platform.arch": "${attr.cpu.arch}", "node.role": "${attr.steppe.role}",
	}[name]
}

func (s *service) placement() {
	const field, unknown = "deploy.placement.", "nodes cannot be chosen by %q: write node.labels.NAME, which is a node's meta"
	for _, text := range s.Deploy.Placement.Constraints {
		m := comparison().FindStringSubmatch(text)
		if m == nil || attribute(m[1]) == "" {
			s.note(field+"constraints", refused, unknown, text)
			continue
		}
		if m[1] == "node.platform.arch" {
			m[3] = archNames.Replace(m[3])
		}
		if m[1] == "node.role" {
			role := s.oneOf(field+"constraints", strings.ToLower(m[3]), "manager", "worker")
			if role == "" {
				continue
			}
			m[3] = roleNames.Replace(role)
		}
		s.group.Add("constraint").Set("attribute", attribute(m[1])).Set("operator", strings.Replace(m[2], "==", "", 1)).Set("value", m[3])
	}
	for _, preference := range s.Deploy.Placement.Preferences {
		if a := attribute(preference.Spread); a == "" {
			s.note(field+"preferences", refused, unknown, preference.Spread)
		} else if !s.everywhere() {
			s.group.Add("spread").Set("attribute", a)
		}
	}
	if n := s.Deploy.Placement.MaxReplicas; n > 0 && !s.everywhere() {
		s.group.Add("constraint").Set("attribute", "${node.unique.id}").Set("operator", "distinct_property").Set("value", strconv.FormatUint(n, 10))
	}
	if parts := strings.Split(s.Platform, "/"); s.oneOf("platform", parts[0], "linux") != "" && len(parts) > 1 {
		s.group.Add("constraint").Set("attribute", "${attr.cpu.arch}").Set("value", archNames.Replace(parts[1]))
	}
}
