package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/join"
	"github.com/steppe-project/steppe/model/rotation"
	"github.com/steppe-project/steppe/model/routing"
)

// PutRotation records the progress of a rotation together with the effects of its step. It fails with conflict if the
// rotation's ModifyIndex is stale. No value.
type PutRotation struct {
	Rotation rotation.Rotation
	// Agents are records to store: of those that joined without a token, and of stolen ones.
	Agents []join.Agent
	// VariableKey is the ID of the new key of variables. With NewRoot, the Kubernetes API derives its authorities from it.
	VariableKey string
	NewRoot     bool
	// Token is the operator's new token.
	Token *acl.Token

	WithdrawJoinTokens, DeleteTokens, ReplaceCertificates bool
}

func (c *PutRotation) apply(x *tx) (result, error) {
	next := c.Rotation
	if next.ModifyIndex != x.Rotation().ModifyIndex {
		return nil, changedMeanwhile("the rotation")
	}
	for _, a := range c.Agents {
		x.Put(&a)
		if a.Revoked {
			leaveMesh(x.Txn, a.ID)
		}
	}
	for _, t := range slices.Collect(x.JoinTokens()) {
		if withdrawn := *t; c.WithdrawJoinTokens && !withdrawn.Withdrawn {
			withdrawn.Withdrawn = true
			x.Put(&withdrawn)
		}
	}
	if c.VariableKey != "" {
		x.switchVariableKey(c.VariableKey, c.NewRoot)
	}
	if c.DeleteTokens {
		next.TheftIndex, next.OwesToken = x.index, x.ACLSettings() != nil
		x.clear(state.TableACLTokens, state.TableACLOneTime)
		for _, k := range slices.Collect(x.SigningKeys()) {
			if k.State == signingActive {
				next.Algorithm = k.Algorithm
			}
			x.Delete(k)
		}
	}
	if c.ReplaceCertificates {
		next.CertificatesIndex = x.index
		x.replaceCertificates(next.ServerLost())
	}
	next.ModifyIndex = x.index
	x.Put(&next)
	if c.Token == nil {
		return nil, nil
	}
	_, err := (&PutACL{Row: acl.Row{Token: c.Token}}).apply(x)
	return nil, err
}

func (x *tx) clear(tables ...state.Table) {
	for _, t := range tables {
		rows := x.RowsOf(t)
		for _, key := range seq.SortedKeys(rows) {
			x.Delete(rows[key])
		}
	}
}

func (x *tx) switchVariableKey(id string, newRoot bool) {
	former := x.FormerKeys()
	if old := x.VariableKeyID(); old != "" {
		former.IDs = append(slices.Clip(former.IDs), old)
		if len(former.Roots) == 0 {
			former.Roots = []string{old}
		}
	}
	if newRoot {
		former.Roots, former.RootIndex = append(slices.Clip(former.Roots), id), x.index
	}
	x.Put(&former)
	x.Put(&model.VariableKey{ID: id})
}

// knowsKey reports whether a variable may be sealed with a key. A former one counts, so that a rotation fails no write.
func (x *tx) knowsKey(id string) bool {
	return id == x.VariableKeyID() || slices.Contains(x.FormerKeys().IDs, id)
}

// replaceCertificates makes the certificates of routes due. They serve until their successors are there.
func (x *tx) replaceCertificates(withIssuers bool) {
	if withIssuers {
		x.clear(state.TableIngressAuthority, state.TableACMEAccounts)
	}
	for _, c := range slices.Collect(x.Certificates()) {
		next := *c
		if c.Source != routing.SourceVariable {
			next.RenewAt, next.CheckAt = x.time, 0
		}
		next.Progress.OrderURL, next.Progress.OrderKey = "", ""
		next.Challenge, next.ModifyIndex = nil, x.index
		x.Put(&next)
	}
}

// keepRotation takes back no rotation. The leader encrypts the snapshot's secrets with the present key afterwards.
func (r *rewinder) keepRotation() {
	r.tx.clear(state.TableRotation)
	live := r.Live.Rotation()
	if live.ModifyIndex != 0 {
		r.tx.Put(live)
	}
	r.inheritTheft()
	var stolen []state.Table // also in a snapshot of the cluster from which this one was restored
	if live.CertificatesIndex != 0 {
		stolen = append(stolen, state.TableCertificates, state.TableIngressAuthority, state.TableACMEAccounts)
	}
	if live.TheftIndex != 0 {
		stolen = append(stolen, state.TableACLTokens, state.TableACLOneTime, state.TableACLMethods, state.TableACLBindings)
		deleteAll(r.tx.Txn, r.saved.SigningKeys())
		putAll(r.tx.Txn, r.Live.SigningKeys())
	}
	for _, t := range stolen {
		r.tx.clear(t)
		r.carryRows(state.Diff(&r.tx.Snapshot, r.Live, t))
	}
	former := r.Live.FormerKeys()
	if len(former.Roots) == 0 { // there was no rotation, so any former keys are imported
		r.tx.addFormerKeys(former.IDs)
		return
	}
	for _, id := range append(slices.Clip(r.saved.FormerKeys().IDs), r.saved.VariableKeyID()) {
		if id != "" && id != r.Live.VariableKeyID() && !slices.Contains(former.IDs, id) {
			former.IDs = append(slices.Clip(former.IDs), id)
		}
	}
	r.tx.Put(&former)
	r.tx.Put(r.Live.VariableKey())
}

// inheritTheft keeps in force what a theft has suspended in the cluster that the restored state comes from, such as its login methods.
func (r *rewinder) inheritTheft() {
	own := *r.tx.Rotation()
	if index := r.saved.Rotation().TheftIndex; index != 0 && own.TheftIndex == 0 {
		own.TheftIndex, own.ModifyIndex = index, r.tx.index
		r.tx.Put(&own)
	}
}
