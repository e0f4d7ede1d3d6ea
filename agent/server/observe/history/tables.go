package history

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// recordedTables are those that the reads of query.AnswersPast need. A job's source text is not among them, because it holds the
// values of its input variables.
var recordedTables = append([]state.Table{
	state.TableNamespaces, state.TableNodePools, state.TableJobs, state.TableJobVersions, state.TableJobSummary, state.TableEvals,
	state.TableDeployments, state.TableAllocs, state.TableScaling, state.TableLaunches, state.TableRoutes, state.TableRegistrations,
	state.TableServiceAddresses, state.TableServiceNetwork, state.TableKubeServices, state.TableMeshConfig, state.TableMeshPeers,
	state.TableAlerts, state.TableSilences,
}, tablesWithSecrets...)

// tablesWithSecrets are the recorded tables whose rows withoutSecrets changes.
var tablesWithSecrets = []state.Table{
	state.TableConfig, state.TableNodes, state.TableCertificates, state.TableIngressAuthority, state.TableIngressSettings,
}

// withoutSecrets returns what may be recorded of a row, or nil.
func withoutSecrets(row any) any {
	switch r := row.(type) {
	case *model.SigningKey:
		return nil
	case *model.Node:
		n := *r
		n.SecretID = ""
		return &n
	case *routing.Certificate:
		return &routing.Certificate{
			Host: r.Host, Source: r.Source, Issuer: r.Issuer, NotBefore: r.NotBefore, NotAfter: r.NotAfter, Lapsed: r.Lapsed, RenewAt: r.RenewAt,
			Problem: r.Problem, RetryAt: r.RetryAt, Namespace: r.Namespace, ModifyIndex: r.ModifyIndex,
		}
	case *routing.Authority:
		return &routing.Authority{Certificate: r.Certificate, ModifyIndex: r.ModifyIndex}
	case *routing.Settings:
		s := *r
		s.Binding = nil
		return &s
	}
	return row
}

// appendRecorded appends what may be recorded of the changes.
func appendRecorded(kept, changes []state.Change) []state.Change {
	var table state.Table
	var recorded bool
	for _, c := range changes {
		if c.Table != table {
			table, recorded = c.Table, slices.Contains(recordedTables, c.Table)
		}
		if !recorded {
			continue
		}
		c.Before, c.After = withoutSecrets(c.Before), withoutSecrets(c.After)
		if cmp.Or(c.After, c.Before) != nil {
			kept = append(kept, c)
		}
	}
	return kept
}

// recordedState returns what may be recorded of a state.
func recordedState(store *state.Store, snap *state.Snapshot) *state.Snapshot {
	private := store.Fork(snap.Only(recordedTables...))
	x := private.Begin(snap.Index())
	for _, t := range tablesWithSecrets {
		for _, row := range snap.RowsOf(t) {
			if kept := withoutSecrets(row); kept == nil {
				x.Delete(row)
			} else if kept != row {
				x.Put(kept)
			}
		}
	}
	x.Publish()
	return private.Snapshot()
}
