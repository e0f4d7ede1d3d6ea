package declare

import (
	"context"
	"iter"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kinds"
)

// access refuses a caller that lacks a right on an object. Its answer must not depend on whether that exists.
type access func(*acl.Principal, kinds.Key) error

// rules is the servers' half of a row in the table of kinds. T is the kind's type.
type rules[T any] struct {
	// reads guards the comparison with a block, and writes all that changes the object. exports is reads, unless it is set.
	reads, writes, exports access
	// name, if set, returns the one spelling of a name.
	name func(string) string
	// list yields the objects that export writes.
	list func(*stage) iter.Seq[kinds.Key]
	// read returns nil if there is no such object. Its secrets are in clear.
	read func(context.Context, *stage, kinds.Key) (*T, error)
	// complete, if set, fills in the attributes that keep their stored values if a block leaves them out.
	complete func(want, have *T)
	// write passes the object to the admission of its command. have may be nil.
	write func(ctx context.Context, s *stage, key kinds.Key, want, have *T) error
	// remove deletes an object for -prune. Without it, stays says why that does not.
	remove func(context.Context, *stage, kinds.Key) error
	stays  string
	// isAlone is set if the object's commands are no variable's or job's, so that they can be dropped if they change nothing.
	isAlone bool
}

// row is a rules without its type.
type row struct {
	reads, writes, exports access
	name                   func(string) string
	list                   func(*stage) iter.Seq[kinds.Key]
	read                   func(context.Context, *stage, kinds.Key) (any, error)
	complete               func(want, have any)
	write                  func(ctx context.Context, s *stage, key kinds.Key, want, have any) error
	remove                 func(context.Context, *stage, kinds.Key) error
	stays                  string
	isAlone                bool
}

func (r rules[T]) row() row {
	out := row{reads: r.reads, writes: r.writes, exports: r.exports, name: r.name, list: r.list, remove: r.remove, stays: r.stays, isAlone: r.isAlone}
	if out.exports == nil {
		out.exports = r.reads
	}
	out.read = func(ctx context.Context, s *stage, key kinds.Key) (any, error) {
		spec, err := r.read(ctx, s, key)
		if spec == nil {
			return nil, err
		}
		return spec, err
	}
	out.complete = func(want, have any) {
		if r.complete != nil {
			r.complete(want.(*T), have.(*T))
		}
	}
	if r.write != nil {
		out.write = func(ctx context.Context, s *stage, key kinds.Key, want, have any) error {
			stored, _ := have.(*T)
			return r.write(ctx, s, key, want.(*T), stored)
		}
	}
	return out
}

// rows has all kinds. Apps, jobs and Compose projects have no write, because an app's jobs and its block make one release.
var rows = map[string]row{
	kinds.KindQuota:         quotas.row(),
	kinds.KindNodePool:      nodePools.row(),
	kinds.KindNode:          nodes.row(),
	kinds.KindNamespace:     namespaces.row(),
	kinds.KindPolicy:        policies.row(),
	kinds.KindRole:          roles.row(),
	kinds.KindAuthMethod:    authMethods.row(),
	kinds.KindScheduler:     scheduler.row(),
	kinds.KindIngress:       ingress.row(),
	kinds.KindZone:          zones.row(),
	kinds.KindRegistry:      registries.row(),
	kinds.KindReceiver:      receivers.row(),
	kinds.KindBackup:        backupSettings.row(),
	kinds.KindRebootWindow:  rebootWindow.row(),
	kinds.KindVariable:      variables.row(),
	kinds.KindNetworkPolicy: networkPolicies.row(),
	kinds.KindDatabase:      databases.row(),
	kinds.KindVolume:        volumes.row(),
	kinds.KindApp:           appRules.row(),
	kinds.KindJob:           jobRules.row(),
	kinds.KindCompose:       projects.row(),
}

// needs returns the access that a method's guard gives.
func needs(n rpc.Needs) access {
	return func(who *acl.Principal, key kinds.Key) error {
		switch {
		case who.Management:
			return nil
		case n.Who == rpc.WhoManagement:
			return rpc.Denied(who, "a management token")
		case n.Resource == acl.NodePool:
			return n.Check(who, key.Name)
		}
		return n.Check(who, key.Namespace)
	}
}

var (
	management = needs(rpc.Management)
	readsJobs  = needs(msg.JobGet.Needs)
	writesJobs = needs(msg.AppChange.Needs)
)

// call sends a request to a command's handler on the stage.
func call[Req, Resp any](ctx context.Context, s *stage, m *rpc.Method[Req, Resp], request *Req) error {
	_, err := m.Call(ctx, s.Caller, request)
	return err
}

func in(key kinds.Key) msg.WriteOptions { return msg.WriteOptions{Namespace: key.Namespace} }

// byName returns the remove of a kind whose method takes a name.
func byName(m *rpc.Method[msg.NameRequest, msg.WriteMeta]) func(context.Context, *stage, kinds.Key) error {
	return func(ctx context.Context, s *stage, key kinds.Key) error {
		return call(ctx, s, m, &msg.NameRequest{WriteOptions: in(key), Name: key.Name})
	}
}

// keysOf yields the keys of rows. key returns false for a row that no user has written.
func keysOf[R any](all iter.Seq[R], key func(R) (namespace, name string, isTyped bool)) iter.Seq[kinds.Key] {
	return func(yield func(kinds.Key) bool) {
		for r := range all {
			if namespace, name, isTyped := key(r); isTyped && !yield(kinds.Key{Namespace: namespace, Name: name}) {
				return
			}
		}
	}
}

// single is the list of the settings that a cluster has once.
func single(*stage) iter.Seq[kinds.Key] {
	return func(yield func(kinds.Key) bool) { yield(kinds.Key{}) }
}

// described returns a stored row in a kind's type, or nil for nil.
func described[T, R any](stored *R) *T {
	if stored == nil {
		return nil
	}
	return kinds.Copy(new(T), stored)
}

var everything = state.Range{}
