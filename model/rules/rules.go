// Package rules runs all checks that a job must pass before it is registered: model.Validate, model.Unsupported,
// and further rules such as those for periodic and parameterized jobs. The CLI, the HTTP API and the leader all use
// it. Like the rest of the model, it has no side effects.
//
// Example:
//
//	job.Canonicalize()
//	problems := rules.Problems(job)
package rules

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/cron"
)

// Problems returns everything in a canonical job that is invalid or not supported by this version.
func Problems(j *model.Job) []model.Problem {
	c := &checker{job: j, batch: j.Type == model.JobTypeBatch || j.Type == model.JobTypeSysbatch}
	if j.Periodic != nil {
		c.periodic(model.JobPath.Attr("periodic"), j.Periodic)
	}
	if j.ParameterizedJob != nil {
		c.parameterized(model.JobPath.Attr("parameterized"), j.ParameterizedJob)
	}
	if j.Multiregion != nil {
		c.multiregion(model.JobPath.Attr("multiregion"), j.Multiregion)
	}
	c.payloads()
	c.updates()
	c.migrateAndDisconnect()
	c.stateful()
	c.groups()
	c.budgets()
	c.values()
	c.connects()
	return slices.Concat(model.Validate(j), c.problems, j.DependencyProblems(), model.Unsupported(j))
}

type checker struct {
	job      *model.Job
	batch    bool
	problems []model.Problem
}

func (c *checker) add(p model.Path, message, hint string) {
	c.problems = append(c.problems, model.Problem{Path: string(p), Message: message, Hint: hint})
}

// template checks that a periodic or parameterized job is of type batch or sysbatch.
func (c *checker) template(p model.Path, what string) {
	if !c.batch {
		c.add(p, "a "+c.job.Type+" job cannot be "+what, `type = "batch" or "sysbatch"`)
	}
}

func (c *checker) oneOf(p model.Path, value string, allowed ...string) {
	if !slices.Contains(allowed, value) {
		c.add(p, strconv.Quote(value)+" is not a valid value", "one of: "+strings.Join(allowed, ", "))
	}
}

func (c *checker) periodic(p model.Path, conf *model.PeriodicConfig) {
	c.template(p, "periodic")
	c.oneOf(p.Attr("spec_type"), conf.SpecType, "cron")
	c.oneOf(p.Attr("catch_up"), cmp.Or(conf.CatchUp, model.CatchUpLast), model.CatchUpLast, model.CatchUpSkip)
	switch {
	case conf.Spec == "" && len(conf.Specs) == 0:
		c.add(p, "a periodic block needs a cron specification", `crons = ["*/15 * * * *"]`)
		return
	case conf.Spec != "" && len(conf.Specs) > 0:
		c.add(p, "cron and crons cannot both be set", "")
		return
	case len(conf.Specs) > cron.MaxSpecs:
		c.add(p.Attr("crons"), strconv.Itoa(len(conf.Specs))+" expressions are too many", "at most "+strconv.Itoa(cron.MaxSpecs))
		return
	}
	if _, err := cron.Zone(conf.TimeZone); err != nil {
		c.add(p.Attr("time_zone"), err.Error(), `such as "UTC" or "Europe/Berlin"`)
	}
	name := "crons"
	specs := conf.Specs
	if conf.Spec != "" {
		name = "cron"
		specs = []string{conf.Spec}
	}
	for _, spec := range specs {
		if _, err := cron.Parse(spec); err != nil {
			c.add(p.Attr(name), err.Error(), "minute, hour, day of month, month, day of week; seconds before and a year after them may be added together")
		}
	}
}

func (c *checker) parameterized(p model.Path, conf *model.ParameterizedJobConfig) {
	c.template(p, "parameterized")
	if c.job.Periodic != nil {
		c.add(p, "a job cannot be both periodic and parameterized", "")
	}
	c.oneOf(p.Attr("payload"), cmp.Or(conf.Payload, model.PayloadOptional), model.PayloadOptional, model.PayloadRequired, model.PayloadForbidden)
	seen := map[string]bool{}
	for _, k := range slices.Concat(conf.MetaRequired, conf.MetaOptional) {
		switch {
		case k == "":
			c.add(p, "a meta key is empty", "")
		case seen[k]:
			c.add(p, "the meta key "+strconv.Quote(k)+" is named twice in meta_required and meta_optional", "")
		}
		seen[k] = true
	}
}

// payloads rejects dispatch_payload blocks in a job that can never receive a payload.
func (c *checker) payloads() {
	conf := c.job.ParameterizedJob
	if conf != nil && conf.Payload != model.PayloadForbidden {
		return
	}
	for _, g := range c.job.TaskGroups {
		for _, t := range g.Tasks {
			if t.DispatchPayload == nil {
				continue
			}
			p := model.JobPath.Label("group", g.Name).Label("task", t.Name).Attr("dispatch_payload")
			c.add(p, "there will be no payload", `it comes with a dispatch: the job needs a parameterized block, and not payload = "forbidden" in it`)
		}
	}
}
