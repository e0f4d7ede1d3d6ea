package fsm

import (
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/regions"
	"github.com/steppe-project/steppe/model/tenancy"
)

// SetReplication stores which region this one follows, and how far it has come. No value.
type SetReplication struct{ Replication regions.Replication }

func (c *SetReplication) apply(x *tx) (result, error) {
	record := x.Region()
	record.Replication = &c.Replication
	x.Put(&record)
	return nil, nil
}

// CopyAccess removes and then writes copies of policies, roles and tokens. The leader has decided which rows are copies. It fails
// with conflict if one of them was changed since the index Seen. No value.
type CopyAccess struct {
	Delete, Put []acl.Row
	Seen        uint64
}

func (c *CopyAccess) apply(x *tx) (result, error) {
	created := make([]uint64, len(c.Put))
	for i, row := range append(c.Put[:len(c.Put):len(c.Put)], c.Delete...) { // all go first, because two roles may swap their names
		head := row.Head()
		if head.Value == nil {
			return nil, model.Errorf(model.CodeInvalid, "a copy is empty")
		}
		now := x.ACLRow(head.Noun, *head.Key).Head()
		if now.Value == nil {
			continue
		}
		if *now.ModifyIndex > c.Seen {
			return nil, changedMeanwhile("an ACL " + string(head.Noun))
		}
		if i < len(created) {
			created[i] = *now.CreateIndex
		}
		x.Delete(now.Value)
	}
	for i, row := range c.Put {
		if err := x.checkACL(row); err != nil {
			return nil, err
		}
		head := row.Head()
		*head.CreateIndex, *head.ModifyIndex = x.index, x.index
		if created[i] != 0 {
			*head.CreateIndex = created[i]
		}
		x.Put(head.Value)
	}
	return nil, nil
}

// CopyNamespace writes the copy of a namespace, and fails like UpsertNamespace. With Gone it deletes the copy, or leaves it to this
// region if anything is in it. It fails with conflict if the namespace was changed since the index Seen. No value.
type CopyNamespace struct {
	Namespace tenancy.Namespace
	Gone      bool
	Seen      uint64
}

func (c *CopyNamespace) apply(x *tx) (result, error) {
	name := c.Namespace.Name
	now := x.Txn.Namespace(name)
	if now != nil && now.ModifyIndex > c.Seen || now == nil && c.Gone {
		return nil, changedMeanwhile("namespace " + name)
	}
	if !c.Gone {
		return nil, x.putNamespace(c.Namespace)
	}
	own := *now
	own.Origin, own.ModifyIndex = "", x.index
	x.Put(x.identified(own))
	// Deleting a namespace would take these with it. Anything else makes the deletion fail, and the namespace stays too.
	in := state.Range{Namespace: name}
	written := seq.Filter(x.NetworkPolicies(in), func(p *policy.Policy) bool { return !p.Derived() })
	if !exists(x.Jobs(in)) && !exists(x.Volumes(in)) && !exists(written) {
		_ = x.Do(func() error {
			_, err := (&DeleteNamespace{Name: name}).apply(x)
			return err
		})
	}
	return nil, nil
}

func exists[T any](rows func(func(T) bool)) bool { return seq.Any(rows, func(T) bool { return true }) }

// checkOwn refuses a change to a copy of another region's object.
func (x *tx) checkOwn(origin, what string) error {
	if !x.IsCopy(origin) {
		return nil
	}
	return model.Errorf(model.CodeConflict, "%s is a read-only copy from region %q: change it there, with -region %[2]s", what, origin)
}

// PutFailovers replaces the instances of other regions for some services. One without endpoints is removed. No value.
type PutFailovers struct{ Failovers []regions.Failover }

func (c *PutFailovers) apply(x *tx) (result, error) {
	for _, f := range c.Failovers {
		if len(f.Endpoints) == 0 {
			x.Delete(&f)
		} else {
			x.Put(&f)
		}
	}
	return nil, nil
}

// keepRegion keeps what the region follows, and records the restore for the regions that follow it.
func (r *rewinder) keepRegion() {
	record := r.Live.Region()
	if record.Replication == nil && !r.past {
		record.Replication = r.saved.Region().Replication
	}
	record.Restores.Last = r.tx.index
	if !r.past {
		record.Restores.Foreign = r.tx.index
	}
	r.tx.Put(&record)
}
