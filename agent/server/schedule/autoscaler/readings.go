package autoscaler

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/autoscale"
	"github.com/steppe-project/steppe/model/usage"
	"github.com/steppe-project/steppe/model/verdict"
)

// startup is how long an instance whose health checks fail is assumed to be still starting. After that time its usage samples
// count, because overload may be the reason why the checks fail.
const startup = 5 * time.Minute

// instance is one of a group's Count instances, whether or not it has an allocation.
type instance struct {
	alloc *model.Allocation // nil if it has none
	state autoscale.State   // autoscale.Measured if a usage sample is expected from the instance
	ready bool              // it runs and passes its checks
}

// instances returns the group's instances by their index.
func (p *pass) instances(g *model.TaskGroup) []instance {
	out := slices.Repeat([]instance{{state: autoscale.Unready}}, g.Count)
	for _, a := range p.allocs {
		i := a.Index()
		if a.TaskGroup != g.Name || a.Terminal() || a.IsCanary() || i < 0 || i >= g.Count {
			continue
		}
		if in := p.instance(a); !out[i].ready || in.ready && in.state == autoscale.Measured {
			out[i] = in
		}
	}
	return out
}

func (p *pass) instance(a *model.Allocation) instance {
	started, runs := verdict.StartedAt(a)
	passing, ready := verdict.PassingSince(a, model.HealthCheckChecks)
	in := instance{alloc: a, state: autoscale.Measured, ready: ready}
	proven := runs && (verdict.IsProven(a) || p.now.Sub(started) >= startup)
	switch {
	case a.ClientStatus == model.ClientUnknown: // the instance may still be serving requests
		in.state = autoscale.Missing
	case !ready && !proven:
		in.state = autoscale.Unready
	case p.now.Sub(started) < autoscale.Lag, ready && p.now.Sub(passing) < autoscale.Lag && p.now.Sub(started) < startup:
		in.state = autoscale.Starting
	}
	return in
}

// read gathers what is known of one metric.
func (p *pass) read(g *model.TaskGroup, m *model.ScalingMetric, instances []instance) autoscale.Reading {
	r := autoscale.Reading{Metric: m}
	switch autoscale.SourceOf(m) {
	case autoscale.FromQuery:
		var err error
		r.Total, err = p.Queries.Result(queryOf(p.job, m))
		r.Partial = errors.Is(err, errPartial)
		if err != nil && !r.Partial {
			r.Problem = err.Error()
		}
	case autoscale.FromRoutes:
		traffic, known := p.Usage.Traffic(p.job.Namespace, p.job.ID, g.Name)
		r.Total, r.Partial = traffic.Requests, traffic.Partial
		if m.Name == model.MetricInFlight {
			r.Total = traffic.InFlight
		}
		if !known {
			r.Problem = "no ingress has reported the group's requests; see steppe route list"
		}
	default:
		for _, in := range instances {
			sample, problem := p.sample(m, in)
			r.Samples = append(r.Samples, sample)
			r.Problem = cmp.Or(r.Problem, problem)
		}
	}
	return r
}

// sample returns an instance's sample of a metric, or the reason why it is missing.
func (p *pass) sample(m *model.ScalingMetric, in instance) (autoscale.Sample, string) {
	if in.state != autoscale.Measured {
		return autoscale.Sample{State: in.state}, ""
	}
	missing := autoscale.Sample{State: autoscale.Missing}
	latest := p.latest()[in.alloc.ID]
	if latest == nil {
		return missing, fmt.Sprintf("node %s has not reported on %s", in.alloc.NodeName, in.alloc.Name)
	}
	if autoscale.SourceOf(m) == autoscale.FromTasks {
		if sample, ok := resourceSample(m, in.alloc, latest); ok {
			return sample, ""
		}
		return missing, fmt.Sprintf("node %s has not measured it for %s", in.alloc.NodeName, in.alloc.Name)
	}
	i := slices.IndexFunc(latest.Scraped, func(r usage.Reading) bool { return r.Metric == m.Name })
	switch {
	case i < 0:
		return missing, in.alloc.Name + " has not been scraped yet"
	case latest.Scraped[i].Problem != "":
		return missing, in.alloc.Name + ": " + latest.Scraped[i].Problem
	}
	return autoscale.Sample{Value: latest.Scraped[i].Value}, ""
}

// resourceSample adds up the CPU or memory usage of an instance's running tasks, and the amounts allocated to them. Reserved
// cores are counted in MHz. It returns false if one of the tasks was not measured.
func resourceSample(m *model.ScalingMetric, a *model.Allocation, latest *usage.Instance) (autoscale.Sample, bool) {
	var sample autoscale.Sample
	found := false
	for _, name := range seq.SortedKeys(a.TaskStates) {
		if a.TaskStates[name].State != model.TaskRunning || m.Task != "" && m.Task != name {
			continue
		}
		given := a.AllocatedResources.Tasks[name]
		if given == nil {
			return sample, false
		}
		used, measured := latest.Tasks[name][usage.CPU.String()]
		requested := given.Cpu.CpuShares
		if m.Name == model.MetricMemory {
			used, measured = latest.Tasks[name][usage.Memory.String()]
			used /= 1 << 20
			requested = given.Memory.MemoryMB
		}
		if !measured {
			return sample, false
		}
		found = true
		sample.Value += used
		sample.Requested += float64(requested)
	}
	return sample, found
}

// latest returns the newest samples of the job's allocations, by id.
func (p *pass) latest() map[string]*usage.Instance {
	if p.samples == nil {
		p.samples = map[string]*usage.Instance{}
		for _, in := range p.Usage.Latest(p.job.Namespace, p.job.ID) {
			p.samples[in.AllocID] = in
		}
	}
	return p.samples
}
