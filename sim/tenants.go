package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/sim/engine"
	"github.com/steppe-project/steppe/sim/workload"
)

// tenantUser registers jobs in namespaces while it changes their rules, quotas and node pools.
// Refusals are expected. Package watch checks that they were right.
type tenantUser struct {
	*engine.Engine
	write   writeFunc
	mark    string
	n       int
	settled int // how many of initialTenants exist
	over    bool
	open    bool
	refused int // jobs that exceeded a quota
}

// newTenantUser returns a simulated user that tags each job version with a unique value, under the meta key given by mark.
func newTenantUser(e *engine.Engine, write writeFunc, mark string) *tenantUser {
	return &tenantUser{Engine: e, write: write, mark: mark}
}

// begin starts the user, which acts until end is called.
func (u *tenantUser) begin() { u.After(u.Between(0, 2*time.Second), u.act) }

func (u *tenantUser) end() { u.over = true }

// busy reports whether a write is in progress.
func (u *tenantUser) busy() bool { return u.open }

var (
	tenantNamespaces = []string{"team", "lab", "lab", "shop"}
	tenantQuotas     = []string{"", "small", "small", "small", "large", "large"}
	tenantPools      = []string{"", "", "default", workload.SidePool, workload.SidePool, "all"}
	tenantJobs       = []string{"s7", "s8", "b7", "b8", tenantTemplate}
)

// tenantTemplate is the tenants' parameterized job.
const tenantTemplate = "d7"

func pickOne[T any](u *tenantUser, of []T) T { return of[u.Rand.IntN(len(of))] }

// act makes one random write, and schedules the next when the outcome is known.
func (u *tenantUser) act() {
	if u.over {
		return
	}
	if u.settled < len(initialTenants) {
		u.settle()
		return
	}
	switch roll := u.Rand.IntN(100); {
	case roll < 50:
		u.register()
	case roll < 60:
		ns := pickOne(u, tenantNamespaces)
		u.do(func(ctx context.Context, to rpc.Caller, o msg.WriteOptions) error {
			o.Namespace = ns
			_, err := msg.JobDispatch.Call(ctx, to, &msg.JobDispatchRequest{WriteOptions: o, JobID: tenantTemplate})
			return err
		})
	case roll < 68:
		id := pickOne(u, tenantJobs)
		ns := pickOne(u, tenantNamespaces)
		purge := u.Chance(0.5)
		u.do(func(ctx context.Context, to rpc.Caller, o msg.WriteOptions) error {
			o.Namespace = ns
			_, err := msg.JobDeregister.Call(ctx, to, &msg.JobDeregisterRequest{WriteOptions: o, JobID: id, Purge: purge})
			return err
		})
	case roll < 80:
		n := u.namespace()
		u.do(func(ctx context.Context, to rpc.Caller, o msg.WriteOptions) error {
			_, err := msg.NamespaceUpsert.Call(ctx, to, &msg.NamespaceUpsertRequest{WriteOptions: o, Tenant: n})
			return err
		})
	case roll < 90:
		q := u.quota()
		u.do(func(ctx context.Context, to rpc.Caller, o msg.WriteOptions) error {
			_, err := msg.QuotaUpsert.Call(ctx, to, &msg.QuotaUpsertRequest{WriteOptions: o, Quota: q})
			return err
		})
	case roll < 94:
		p := &model.NodePool{Name: workload.SidePool, SchedulerConfiguration: &model.NodePoolSchedulerConfiguration{
			SchedulerAlgorithm: pickOne(u, []string{"", model.AlgorithmBinpack, model.AlgorithmSpread}),
		}}
		u.do(func(ctx context.Context, to rpc.Caller, o msg.WriteOptions) error {
			_, err := msg.NodePoolUpsert.Call(ctx, to, &msg.NodePoolUpsertRequest{WriteOptions: o, Pool: p})
			return err
		})
	default:
		u.remove()
	}
}

// initialTenants are the quotas and namespaces that the user creates first.
var initialTenants = []struct{ quota, namespace string }{{quota: "small"}, {quota: "large"}, {"small", "team"}, {"small", "lab"}, {"large", "shop"}}

// settle creates the next of initialTenants. It is retried until it succeeds.
func (u *tenantUser) settle() {
	f := initialTenants[u.settled]
	u.open = true
	u.write(func(ctx context.Context, to rpc.Caller, rid string) error {
		o := msg.WriteOptions{RequestID: rid}
		if f.namespace != "" {
			_, err := msg.NamespaceUpsert.Call(ctx, to,
				&msg.NamespaceUpsertRequest{WriteOptions: o, Tenant: &tenancy.Namespace{Name: f.namespace, Quota: f.quota}})
			return err
		}
		q := &tenancy.Quota{Name: f.quota, Limits: []*tenancy.Limit{{RegionLimit: &tenancy.Resources{MemoryMB: 2500, Count: 6}}}}
		_, err := msg.QuotaUpsert.Call(ctx, to, &msg.QuotaUpsertRequest{WriteOptions: o, Quota: q})
		return err
	}, func(err error) {
		if err == nil {
			u.settled++
		}
		u.next()
	})
}

// register submits a new version of a job, with a unique marker.
func (u *tenantUser) register() {
	u.n++
	job := workload.Job(u.Rand, pickOne(u, tenantJobs), map[string]string{u.mark: fmt.Sprintf("tenant-%d", u.n)})
	job.Namespace, job.NodePool = pickOne(u, tenantNamespaces), pickOne(u, tenantPools)
	u.open = true
	u.write(sending(msg.JobRegister, msg.JobRegisterRequest{Job: job}), func(err error) {
		if model.CodeOf(err) == model.CodeConflict {
			u.refused++
		}
		u.next()
	})
}

func (u *tenantUser) namespace() *tenancy.Namespace {
	n := &tenancy.Namespace{Name: pickOne(u, tenantNamespaces), Quota: pickOne(u, tenantQuotas)}
	switch u.Rand.IntN(5) {
	case 0:
		n.NodePoolConfiguration = &tenancy.NodePoolRules{Allowed: [][]string{{}, {"s*"}, {"all"}}[u.Rand.IntN(3)]}
	case 1:
		n.NodePoolConfiguration = &tenancy.NodePoolRules{Denied: []string{workload.SidePool}}
	case 2:
		n.NodePoolConfiguration = &tenancy.NodePoolRules{Default: workload.SidePool, Denied: []string{"d*"}}
	}
	if u.Chance(0.2) {
		n.SchedulerConfiguration = &tenancy.SchedulingRules{SchedulerAlgorithm: model.AlgorithmSpread, MaxPriority: 50 * u.Rand.IntN(2)}
	}
	return n
}

func (u *tenantUser) quota() *tenancy.Quota {
	return &tenancy.Quota{Name: tenantQuotas[1+u.Rand.IntN(len(tenantQuotas)-1)], Limits: []*tenancy.Limit{{RegionLimit: &tenancy.Resources{
		MemoryMB: 500 * u.Rand.IntN(10), Count: u.Rand.IntN(10),
	}}}}
}

// remove deletes a namespace, a quota or the pool, if that is possible.
func (u *tenantUser) remove() {
	method := msg.NamespaceDelete
	name := pickOne(u, tenantNamespaces)
	switch u.Rand.IntN(3) {
	case 0:
		method = msg.QuotaDelete
		name = "large"
	case 1:
		method = msg.NodePoolDelete
		name = workload.SidePool
	}
	u.do(func(ctx context.Context, to rpc.Caller, o msg.WriteOptions) error {
		_, err := method.Call(ctx, to, &msg.NameRequest{WriteOptions: o, Name: name})
		return err
	})
}

// do makes a write and ignores a refusal.
func (u *tenantUser) do(call func(ctx context.Context, to rpc.Caller, o msg.WriteOptions) error) {
	u.open = true
	u.write(func(ctx context.Context, to rpc.Caller, rid string) error {
		return call(ctx, to, msg.WriteOptions{RequestID: rid})
	}, func(error) { u.next() })
}

func (u *tenantUser) next() {
	u.open = false
	u.After(u.Between(100*time.Millisecond, 2*time.Second), u.act)
}
