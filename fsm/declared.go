package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	declared "github.com/steppe-project/steppe/model/kinds"
)

// Declare changes objects of any kinds in one transaction. If a step fails, the command fails with that step's error. No value.
type Declare struct {
	Steps  []Step
	Put    []declared.Record
	Forget []declared.Key
}

func (*Declare) needsNewestLevel() bool { return true }

func (*Declare) apart() string { return "objects" }

// errStale undoes the steps before one that was made from an earlier state.
var errStale = model.Errorf(model.CodeConflict, "somebody else has changed these objects meanwhile")

func (c *Declare) apply(x *tx) (result, error) {
	for _, step := range c.Steps {
		body, err := step.DecodeDeclared()
		if err != nil {
			return nil, err
		}
		res, err := x.runInner(body)
		if err != nil {
			return nil, err
		}
		if IsStale(res) {
			return nil, errStale
		}
	}
	for i := range c.Put {
		x.Put(&c.Put[i])
	}
	for _, key := range c.Forget {
		if r := x.Declared(key); r != nil {
			x.Delete(r)
		}
	}
	return nil, nil
}

// IsStale reports whether the value of a command says that it has written nothing, because it was made from an earlier state.
func IsStale(res any) bool {
	switch res := res.(type) {
	case *ObjectsResult:
		return res.Stale
	case *ConfigResult:
		return !res.Updated
	}
	return false
}

// DecodeDeclared returns the command of a step of Declare.
func (s Step) DecodeDeclared() (Body, error) {
	switch kinds[Kind(s.Kind)].command.(type) {
	case *WriteObjects, *UpsertQuota, *DeleteQuota, *UpsertNodePool, *DeleteNodePool, *PutACL, *DeleteACL, *SchedulerConfig, *IngressSettings:
	case *PutZone, *DeleteZone, *PutReceiver, *DeleteReceiver, *PutBackupConfig, *PutRebootWindow, *PutSource:
	case *PutVolume, *PutCSIVolume, *UpsertEvals, *LabelNode:
	default:
		return s.Decode()
	}
	return s.decode()
}

// forgetDeclared deletes the records of a namespace's objects, and of the members of its sets, which another team's could then prune.
func (x *tx) forgetDeclared(namespace string) {
	deleteAll(x.Txn, x.DeclaredIn(namespace))
	deleteAll(x.Txn, x.MembersIn(namespace))
}

// DropDeclared removes all records and watches of files, for the way back to the previous release. No value.
type DropDeclared struct{}

func (*DropDeclared) needsNewestLevel() bool { return true }

func (*DropDeclared) apply(x *tx) (result, error) {
	for _, table := range []state.Table{state.TableDeclared, state.TableLabels, state.TableParts} {
		x.clear(table)
		x.Forget(table)
	}
	deleteAll(x.Txn, x.Watches(state.Range{}))
	return nil, nil
}

// AddFormerKeys records keys of variables that another cluster had, so that they open what was sealed for that. No value.
type AddFormerKeys struct{ IDs []string }

func (*AddFormerKeys) needsNewestLevel() bool { return true }

func (c *AddFormerKeys) apply(x *tx) (result, error) {
	x.addFormerKeys(c.IDs)
	return nil, nil
}

func (x *tx) addFormerKeys(ids []string) {
	for _, id := range ids {
		if !x.knowsKey(id) {
			former := x.FormerKeys()
			former.IDs = append(slices.Clip(former.IDs), id)
			x.Put(&former)
		}
	}
}
