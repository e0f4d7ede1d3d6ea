package compat

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/nomad/api"
)

// optional are the pointers for which nil means that there is no such block, wish or event.
var optional = strings.Fields(`AllocNetworkStatus.DNS Allocation.DeploymentStatus AllocDeploymentStatus.Healthy Allocation.RescheduleTracker
	DesiredTransition.ForceReschedule DesiredTransition.Migrate DesiredTransition.MigrateDisablePlacement
	DesiredTransition.NoShutdownDelay DesiredTransition.Reschedule Evaluation.PlanAnnotations
	Job.Migrate Job.Multiregion Job.ParameterizedJob Job.Periodic Job.Reschedule Job.UI Job.VersionTag
	LogConfig.Enabled NetworkResource.CNI NetworkResource.DNS Node.DrainStrategy Node.LastDrain Resources.NUMA
	Task.CSIPluginConfig Task.Consul Task.DispatchPayload Task.Identity Task.Lifecycle Task.Schedule Task.Vault
	TaskGroup.Consul TaskGroup.Disconnect TaskGroup.Scaling`)

// nilPointers adds the fields below v that are nil, as Type.Field.
func nilPointers(v reflect.Value, name string, found map[string]bool) {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() && !slices.Contains(optional, name) {
			found[name] = true
		}
		nilPointers(v.Elem(), name, found)
	case reflect.Slice, reflect.Map:
		for _, e := range v.Seq2() {
			nilPointers(e, name, found)
		}
	case reflect.Struct:
		for f, e := range v.Fields() {
			if f.IsExported() {
				nilPointers(e, v.Type().Name()+"."+f.Name, found)
			}
		}
	}
}

// Clients dereference most pointers unchecked.
func TestPointersAreFilled(t *testing.T) {
	c, job := client(t), sleeper("pointers", 1)
	stub := register(t, c, job, 1)[0]
	found := map[string]bool{}
	answer := func(v any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		nilPointers(reflect.ValueOf(v), "", found)
	}
	read := func(v, _ any, err error) { t.Helper(); answer(v, err) }
	alloc, _, err := c.Allocations().Info(stub.ID, nil)
	answer(alloc, err)
	onNode, _, err := c.Nodes().Allocations(stub.NodeID, nil)
	answer(slices.DeleteFunc(onNode, func(a *api.Allocation) bool { return a.ID != stub.ID }), err)
	answer(c.Allocations().Stats(alloc, nil))
	answer(c.Nodes().Stats(stub.NodeID, nil))
	read(c.Nodes().Info(stub.NodeID, nil))
	read(c.Jobs().PrefixList(*job.ID))
	read(c.Jobs().Evaluations(*job.ID, nil))
	read(c.Jobs().Deployments(*job.ID, false, nil))
	read(c.Jobs().Plan(job, true, nil))
	if len(found) > 0 {
		t.Fatalf("nil: %v", slices.Sorted(maps.Keys(found)))
	}
	if r := alloc.Resources; *r.CPU != 20 || *r.MemoryMB != 16 || *r.DiskMB != 300 || *alloc.TaskResources["main"].CPU != 20 {
		t.Errorf("cpu %d, memory %d, disk %d", *r.CPU, *r.MemoryMB, *r.DiskMB)
	}
}

func TestParseAsWritten(t *testing.T) {
	job, err := client(t).Jobs().ParseHCL(`job "a" { region = "global" }`, false)
	if err != nil || job.Namespace != nil || job.Region == nil {
		t.Errorf("%+v, %v", job, err)
	}
}
