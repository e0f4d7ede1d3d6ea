package certificates

import (
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// commonTables bear on the certificates of all hosts.
var commonTables = []state.Table{state.TableIngressSettings, state.TableIngressAuthority, state.TableVariableKey, state.TableZones}

// dueHosts returns the sorted hosts that a pass must look at. wildcard is that of the cluster's domain, or "".
func (p *pass) dueHosts(wildcard string) []string {
	hosts, concernsAll := p.changedHosts()
	if concernsAll || wildcard != "" && slices.Contains(hosts, wildcard) {
		p.limit, p.next = accountLimit(p.snap), p.now.Add(longestSleep).UnixNano()
		for e := range p.snap.ServedRoutes() {
			hosts = append(hosts, e.Host)
		}
		for row := range p.snap.Certificates() {
			hosts = append(hosts, row.Host)
		}
		hosts = slices.AppendSeq(hosts, maps.Keys(p.named))
	}
	hosts = slices.Concat(hosts, p.waiting, seq.SortedKeys(p.workers.byHost), []string{model.AnyHost, wildcard})
	slices.Sort(hosts)
	return slices.DeleteFunc(slices.Compact(hosts), func(host string) bool { return host == "" })
}

// changedHosts returns the hosts whose routes, certificates or variables have changed since the last pass.
func (p *pass) changedHosts() (hosts []string, concernsAll bool) {
	last, left := p.settled, time.Duration(p.next-p.now.UnixNano())
	if last == nil || left <= 0 || left > longestSleep { // the cluster's clock can be set back
		return nil, true
	}
	hasChanged := func(t state.Table) bool { return p.snap.TableIndex(t) != last.TableIndex(t) }
	mayReserveHosts := hasChanged(state.TableNamespaces) && p.snap.Count(state.TableZones) > 0
	isHoldOver := last.SchedulerConfig().RestoreHold && !p.snap.SchedulerConfig().RestoreHold
	concernsAll = slices.ContainsFunc(commonTables, hasChanged) || mayReserveHosts || isHoldOver
	for _, c := range slices.Concat(state.Diff(last, p.snap, state.TableRoutes), state.Diff(last, p.snap, state.TableCertificates)) {
		for _, row := range []any{c.Before, c.After} {
			switch row := row.(type) {
			case *routing.Entry:
				hosts = append(hosts, row.Host)
			case *routing.Certificate:
				hosts = append(hosts, row.Host)
				concernsAll = concernsAll || row.Progress.AccountWide
			}
		}
	}
	for host, w := range p.named {
		if p.snap.Variable(w.keeper, w.variable) != last.Variable(w.keeper, w.variable) {
			hosts = append(hosts, host)
		}
	}
	return hosts, concernsAll
}

// certificatesOf returns the rows of those hosts that have one.
func certificatesOf(snap *state.Snapshot, hosts []string) []*routing.Certificate {
	return seq.Select(seq.Map(hosts, snap.Certificate), func(row *routing.Certificate) bool { return row != nil })
}
