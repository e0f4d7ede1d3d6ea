package service

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
)

// OfJob returns a job's services. They only supplement other output, so if the agent cannot list them, as an older
// one cannot, it prints a note instead of failing.
func OfJob(ctx context.Context, o *base.IO, job *model.Job) []*insight.Service {
	if !slices.ContainsFunc(job.TaskGroups, hasServices) {
		return nil
	}
	c, _, err := o.Client.Services().Status(ctx, "", job.ID, &api.Query{Namespace: job.Namespace})
	if err != nil {
		o.Say("The job's services cannot be shown: %s", base.Clean(err.Error()))
	}
	return c.Services
}

func hasServices(g *model.TaskGroup) bool {
	return len(g.Services) > 0 || slices.ContainsFunc(g.Tasks, func(t *model.Task) bool { return len(t.Services) > 0 })
}

// Address returns the virtual address with its ports, such as 240.96.0.1:80,443, and the node ports.
func Address(s *insight.Service) string {
	if s.Address == "" {
		return "-"
	}
	text := s.Address
	separator := ":"
	for _, p := range s.Ports {
		text = text + separator + strconv.Itoa(p)
		separator = ","
	}
	var ports []string
	for _, i := range s.Instances {
		if i.Route.NodePort != 0 && i.Out != "stopping" {
			ports = append(ports, strconv.Itoa(i.Route.NodePort))
		}
	}
	slices.Sort(ports)
	if ports != nil {
		text += " and node port " + strings.Join(slices.Compact(ports), ",")
	}
	return text
}

// readiness formats the number of ready instances out of the total, ignoring those that are stopping.
func readiness(s *insight.Service) string {
	total := seq.Count(slices.Values(s.Instances), func(i *insight.ServiceInstance) bool { return i.Out != "stopping" && i.Out != "replica" })
	if s.Failover != "" && s.Ready == 0 {
		return fmt.Sprintf("0/%d (failed over to %d in %s)", total, s.FailoverReady, base.Clean(s.Failover))
	}
	return fmt.Sprintf("%d/%d", s.Ready, total)
}

// Line sums a service up.
func Line(s *insight.Service) string {
	where := "has no address"
	if s.Address != "" {
		where = "at " + Address(s)
	}
	return fmt.Sprintf("Service %q %s, %s ready", s.Name, where, readiness(s))
}

func tags(s *insight.Service) string {
	var all []string
	for _, i := range s.Instances {
		all = append(all, i.Tags...)
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), ",")
}

func endpoint(i *insight.ServiceInstance) string {
	if i.Port == 0 {
		return base.Dash(i.Address)
	}
	return net.JoinHostPort(i.Address, strconv.Itoa(i.Port))
}

func instanceRow(i *insight.ServiceInstance, verbose bool) []string {
	return []string{endpoint(i), cmp.Or(i.Out, i.Status), i.NodeName, base.ShortID(i.AllocID, verbose)}
}

// Table shows services with a row for each instance, then their problems.
func Table(o *base.IO, list []*insight.Service, verbose bool) {
	var rows [][]string
	for _, s := range list {
		head := []string{s.Name, Address(s), readiness(s)}
		if len(s.Instances) == 0 {
			rows = append(rows, append(head, "-", "-", "-", "-"))
		}
		for _, i := range s.Instances {
			rows = append(rows, slices.Concat(head, instanceRow(i, verbose)))
		}
	}
	o.Table([]string{"Service", "Address", "Ready", "Instance", "Health", "Node", "Allocation"}, rows)
	Problems(o.Print, list...)
}

// Problems prints why services lack endpoints and what would help, each reason once.
func Problems(say func(format string, args ...any), list ...*insight.Service) {
	said := map[string]bool{}
	for _, s := range list {
		for _, p := range s.Problems {
			if !said[p.Reason] {
				say("* %s\n  What helps: %s", base.Clean(p.Reason), base.Clean(p.Remedy))
			}
			said[p.Reason] = true
		}
	}
}

// Show prints a service with some or all of its instances.
func Show(o *base.IO, s *insight.Service, instances []*insight.ServiceInstance, verbose bool) {
	fields := []string{
		"Service Name", s.Name, "Namespace", s.Namespace, "Address", Address(s), "Names", base.Dash(strings.Join(s.Names, ", ")),
		"Jobs", base.Dash(strings.Join(s.Jobs, ", ")), "Ready", readiness(s),
	}
	if s.Failover != "" {
		fields = append(fields, "Failover", fmt.Sprintf("%d ready in region %s", s.FailoverReady, s.Failover))
	}
	if s.Headless {
		fields = append(fields, "Headless", "the names answer with the instances' own addresses")
	}
	header := []string{"Address", "Health", "Node", "Allocation", "Tags"}
	own := slices.ContainsFunc(instances, func(i *insight.ServiceInstance) bool { return i.Route.Instance != "" })
	if own {
		header = append(header, "Instance", "Own Address")
	}
	var rows [][]string
	for _, i := range instances {
		row := append(instanceRow(i, verbose), base.Dash(strings.Join(i.Tags, ",")))
		if own {
			row = append(row, base.Dash(i.Route.Instance), base.Dash(i.VirtualAddress))
		}
		rows = append(rows, row)
		if i.Note != "" && !slices.Contains(fields, i.Note) {
			fields = append(fields, "Note", i.Note)
		}
	}
	o.Fields(fields...)
	o.Section("Instances", header, rows)
	if verbose {
		for _, i := range instances {
			details(o, i)
		}
	}
	if len(s.Problems) > 0 {
		o.Title("Problems")
		Problems(o.Print, s)
	}
}

func details(o *base.IO, i *insight.ServiceInstance) {
	o.Title("Instance " + base.Clean(endpoint(i)))
	fields := []string{"ID", i.ID, "Job ID", i.JobID, "Node ID", i.NodeID, "Weight", strconv.Itoa(i.Route.Weight)}
	for _, k := range seq.SortedKeys(i.Meta) {
		fields = append(fields, "Meta "+base.Clean(k), i.Meta[k])
	}
	for _, c := range i.Checks {
		fields = append(fields, "Check "+base.Clean(c.Name), strings.TrimSpace(fmt.Sprintf("%s (%s) %s", c.Status, base.Ago(c.Since), c.Output)))
	}
	o.Fields(fields...)
}
