package compose

import (
	"cmp"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// probe returns the command of a health check; nil if there is none.
func probe(h *types.HealthCheckConfig) []string {
	if h == nil || h.Disable {
		return nil
	}
	return model.HealthCommand(h.Test)
}

// checksImage reports whether the files leave the service's health check to its image.
func (s *service) checksImage() bool {
	h := s.HealthCheck
	return h == nil || !h.Disable && len(h.Test) == 0
}

// checkSettings returns those that the files give.
func (s *service) checkSettings() model.ImageCheck {
	h := cmp.Or(s.HealthCheck, &types.HealthCheckConfig{})
	return model.ImageCheck{
		Interval: duration(h.Interval, 0), Timeout: duration(h.Timeout, 0), StartPeriod: duration(h.StartPeriod, 0),
		Retries: int(min(*cmp.Or(h.Retries, new(uint64)), 1<<16)), Enforce: s.p.stack,
	}
}

func (s *service) startInterval() time.Duration {
	return duration(cmp.Or(s.HealthCheck, &types.HealthCheckConfig{}).StartInterval, 0)
}

func (s *service) writeHealth() {
	settings := s.checkSettings()
	if min(cmp.Or(settings.Interval, time.Second), cmp.Or(settings.Timeout, time.Second)) < time.Second {
		s.note("healthcheck", differs, "interval and timeout are at least 1s")
	}
	switch {
	case probe(s.HealthCheck) != nil:
		s.writeCheck(settings)
	case !s.checksImage(), s.ends():
	default:
		b := s.task.Add("image_check")
		setNonZero(b, "interval", settings.Interval)
		setNonZero(b, "timeout", settings.Timeout)
		setNonZero(b, "start_period", settings.StartPeriod)
		setNonZero(b, "retries", settings.Retries)
		setNonZero(b, "enforce", settings.Enforce)
	}
}

// writeCheck gives the check its own service: in Compose, names resolve regardless of health, and peers need them to become healthy.
func (s *service) writeCheck(settings model.ImageCheck) {
	name, words := s.host.id, probe(s.HealthCheck)
	if s.isGuest() {
		name += "-" + s.Name
	}
	if names := s.passwordsIn("healthcheck"); len(names) > 0 { // nodes do not interpolate secrets into service blocks
		words = []string{"/bin/sh", "-c", strings.Join(seq.Map(words, func(w string) string { return s.conceal(w, names, `"$%s"`, shellQuote) }), " ")}
		s.note("healthcheck.test", differs, "the image's /bin/sh fills in %s, which stays out of the job file", strings.Join(names, ", "))
	}
	service := settings.Service(strings.ToLower(name)+"-healthcheck", words, s.startInterval())
	c := service.Checks[0]
	b := s.task.Add("service").Set("name", service.Name).Set("headless", true).Set("meta", service.Meta).Add("check")
	b.Set("name", c.Name).Set("type", c.Type).Set("command", convert.Literal(c.Command)).Set("args", seq.Map(c.Args, convert.Literal))
	b.Set("interval", c.Interval).Set("timeout", c.Timeout).Set("failures_before_critical", c.FailuresBeforeCritical)
	if restart := c.CheckRestart; restart != nil {
		b.Add("check_restart").Set("limit", restart.Limit).Set("grace", restart.Grace)
	}
}
