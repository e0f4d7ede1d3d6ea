package top

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/usage"
)

type kind int

const (
	jobs kind = iota
	instances
	nodes
)

var kindNames = [...]string{"jobs", "instances", "nodes"}

// A scope identifies a list. For the full lists of jobs, instances and nodes, only kind is set.
type scope struct {
	kind      kind
	namespace string
	// parent is the job whose child jobs are listed or, if job is set, that job's parent.
	parent, job string
	node        string
	// fixed says why the job cannot be scaled.
	fixed string
	// of is the display name of the parent, job or node that the list belongs to.
	of string
}

// measuredJobs limits the number of jobs for which a list of instances shows usage, because each job needs an API call.
const measuredJobs = 20

// newest is the usage window that requests only the latest sample.
var newest = usage.Window{Since: usage.Step, Points: 1}

// A use is CPU in MHz and memory in bytes. For a node, cpuTotal and memoryTotal are the machine's.
type use struct{ cpu, memory, cpuTotal, memoryTotal float64 }

// uses holds the measured resource usage, by row key.
type uses map[string]use

func (u uses) add(key string, now, total usage.Figures) {
	if len(now) == 0 {
		return
	}
	cpu, memory := usage.CPU.String(), usage.Memory.String()
	u[key] = use{u[key].cpu + now[cpu], u[key].memory + now[memory], total[cpu], total[memory]}
}

// A list holds the API's response for the list on the screen.
type list interface {
	usage(context.Context, *api.Client) (uses, error)
	table(uses) *table
}

func fetchList(ctx context.Context, c *api.Client, s scope) (list, api.Meta, error) {
	namespace := cmp.Or(s.namespace, c.Config().Namespace)
	q := &api.Query{Namespace: namespace}
	switch s.kind {
	case jobs:
		rows, meta, err := c.Standings().Jobs(ctx, api.JobFilter{ParentID: s.parent}, q)
		return jobList{rows, namespace}, meta, err
	case instances:
		rows, meta, err := c.Standings().Allocations(ctx, api.AllocFilter{JobID: s.job, NodeID: s.node}, q)
		if err == nil && len(rows) == 0 && s.job != "" { // the job has ended, and its logs are still of interest
			rows, meta, err = c.Standings().Allocations(ctx, api.AllocFilter{JobID: s.job, All: true}, q)
		}
		return allocList{rows, namespace, s.parent, s.fixed}, meta, err
	}
	rows, meta, err := c.Standings().Nodes(ctx, "", nil)
	return nodeList(rows), meta, err
}

// qualified is a name with its namespace in front, if all namespaces are listed.
func qualified(listed, namespace, name string) string {
	if listed == "*" {
		return namespace + "/" + name
	}
	return name
}

type jobList struct {
	rows      []*standing.JobRow
	namespace string
}

func (l jobList) usage(ctx context.Context, c *api.Client) (uses, error) {
	groups, err := c.Usage().Groups(ctx, "", newest, &api.Query{Namespace: l.namespace})
	used := uses{}
	for _, g := range groups {
		used.add(g.Namespace+"/"+g.JobID, g.Now, nil)
	}
	return used, err
}

func (l jobList) table(used uses) *table {
	t := newTable(len(l.rows), column{title: "Job"}, column{title: "Status"}, column{title: "Running", numeric: true, optional: 1},
		column{title: "CPU", numeric: true, optional: 2}, column{title: "Memory", numeric: true, optional: 2},
		column{title: "Type", optional: 5}, column{title: "Version", numeric: true, optional: 6}, column{title: "Changed", numeric: true, optional: 4})
	for _, j := range l.rows {
		r := row{
			key: j.Namespace + "/" + j.ID, namespace: j.Namespace, id: j.ID, job: j.ID, parent: j.ParentID,
			launches: j.Periodic || j.Parameterized, running: j.Running > 0, fixed: whyFixed(j.Type, j.ParentID),
			standing: standing.Standing{Word: j.Standing.Word, Cause: cmp.Or(j.Standing.Cause, jobNote(j))},
		}
		running := cell{text: fmt.Sprintf("%d/%d", j.Running, j.Wanted), number: float64(j.Running)}
		cpu, memory := usageCells(used, r.key)
		t.add(r, text(qualified(l.namespace, j.Namespace, j.ID)), text(j.Standing.Word), running, cpu, memory,
			text(j.Type), count(int(j.Version)), age(j.SubmitTime))
	}
	return t
}

// jobNote says what a job without a failure is waiting for.
func jobNote(j *standing.JobRow) string {
	switch {
	case j.Unplaced > 0:
		return fmt.Sprintf("%d cannot be placed", j.Unplaced)
	case j.Deployment != nil && j.Deployment.AwaitsPromotion:
		return "canaries wait for promotion"
	case j.Deployment != nil:
		return "deployment " + j.Deployment.Status
	case j.Periodic || j.Parameterized:
		return "it launches other jobs"
	}
	return ""
}

type allocList struct {
	rows                     []*standing.AllocRow
	namespace, parent, fixed string
}

func (l allocList) usage(ctx context.Context, c *api.Client) (uses, error) {
	type job struct{ namespace, id string }
	listed := map[job]bool{}
	for _, a := range l.rows {
		listed[job{a.Namespace, cmp.Or(l.parent, a.JobID)}] = true // the usage of child jobs is recorded under their parent
		if len(listed) > measuredJobs {
			return nil, nil
		}
	}
	used := uses{}
	for j := range listed {
		groups, err := c.Usage().Groups(ctx, j.id, newest, &api.Query{Namespace: j.namespace})
		if err != nil && model.CodeOf(err) != model.CodeNotFound { // the job may have been purged
			return nil, err
		}
		for _, g := range groups {
			for _, in := range g.Instances {
				for _, figures := range in.Tasks {
					used.add(in.AllocID, figures, nil)
				}
			}
		}
	}
	return used, nil
}

func (l allocList) table(used uses) *table {
	t := newTable(len(l.rows), column{title: "Instance"}, column{title: "Status"}, column{title: "ID", optional: 4}, column{title: "Node", optional: 1},
		column{title: "CPU", numeric: true, optional: 2}, column{title: "Memory", numeric: true, optional: 2},
		column{title: "Restarts", numeric: true, optional: 3}, column{title: "Version", numeric: true, optional: 6},
		column{title: "Age", numeric: true, optional: 5})
	for _, a := range l.rows {
		r := row{
			key: a.ID, namespace: a.Namespace, id: a.ID, job: a.JobID, group: a.TaskGroup, standing: a.Standing,
			running: a.ClientStatus == model.ClientRunning, fixed: l.fixed,
			ended: slices.Contains([]string{model.ClientComplete, model.ClientFailed, model.ClientLost}, a.ClientStatus),
		}
		version := count(int(a.JobVersion))
		if a.Canary {
			version.text += " canary"
		}
		cpu, memory := usageCells(used, a.ID)
		t.add(r, text(qualified(l.namespace, a.Namespace, a.Name)), text(a.Standing.Word),
			cell{text: clean(base.ShortID(a.ID, false)), word: a.ID}, text(a.NodeName),
			cpu, memory, count(a.Restarts), version, age(a.CreateTime))
	}
	return t
}

type nodeList []*standing.NodeRow

func (nodeList) usage(ctx context.Context, c *api.Client) (uses, error) {
	all, err := c.Usage().Nodes(ctx, "", newest, nil)
	used := uses{}
	for _, n := range all {
		used.add(n.ID, n.Now, n.Capacity)
	}
	return used, err
}

func (l nodeList) table(used uses) *table {
	t := newTable(len(l), column{title: "Node"}, column{title: "Status"}, column{title: "Instances", numeric: true, optional: 2},
		column{title: "CPU", numeric: true, optional: 1}, column{title: "Memory", numeric: true, optional: 1},
		column{title: "CPU reserved", numeric: true, optional: 3}, column{title: "Mem reserved", numeric: true, optional: 3},
		column{title: "Address", optional: 4}, column{title: "Pool", optional: 5}, column{title: "DC", optional: 6})
	for _, n := range l {
		var u use
		if n.Status == model.NodeStatusReady { // nodes that are not ready have only stale samples
			u = used[n.ID]
		}
		t.add(row{key: n.ID, id: n.ID, standing: n.Standing}, text(n.Name), text(n.Standing.Word), count(n.Allocs),
			share(u.cpu, u.cpuTotal), share(u.memory, u.memoryTotal),
			share(float64(n.CPU.Reserved), float64(n.CPU.Total)), share(float64(n.Memory.Reserved), float64(n.Memory.Total)),
			text(n.Address), text(n.NodePool), text(n.Datacenter))
	}
	return t
}

// unmeasured is the sort value of a cell without a measurement. It sorts below every real value.
var unmeasured = cell{text: "-", number: -1}

// text returns a table cell whose last number is sorted numerically, so that web[2] comes before web[10].
func text(s string) cell {
	s = clean(s)
	numbered := strings.TrimSuffix(s, "]")
	word := strings.TrimRight(numbered, "0123456789")
	c := cell{text: s, word: word}
	if word != numbered {
		c.number, _ = strconv.ParseFloat(numbered[len(word):], 64) // too many digits give infinity
	}
	return c
}

func count(n int) cell { return cell{text: strconv.Itoa(n), number: float64(n)} }

// age returns a table cell that shows an age. It sorts by the timestamp, so that the order does not depend on when each row was built.
func age(ns int64) cell {
	return cell{text: base.Age(max(0, time.Since(time.Unix(0, ns)))), number: -float64(ns)}
}

func share(part, whole float64) cell {
	if whole <= 0 {
		return unmeasured
	}
	return cell{text: fmt.Sprintf("%.0f%%", 100*part/whole), number: part / whole}
}

func usageCells(used uses, key string) (cpu, memory cell) {
	u, ok := used[key]
	if !ok {
		return unmeasured, unmeasured
	}
	return cell{text: fmt.Sprintf("%.0f MHz", u.cpu), number: u.cpu}, cell{text: base.Bytes(int64(u.memory)), number: u.memory}
}
