package catalog

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/tenancy"
)

func allowing(name string, r model.NetworkRule) *policy.Policy {
	return &policy.Policy{Namespace: "default", Name: name, Rules: model.NetworkPolicy{Inbound: &model.NetworkRules{Allow: []*model.NetworkRule{&r}}}}
}

func labelled(app, other string) *model.Job {
	return &model.Job{Meta: map[string]string{"app": app, "other": other}}
}

func allocation(id string, job *model.Job, status, address string) *model.Allocation {
	return &model.Allocation{ID: id, Namespace: "default", Job: job, ClientStatus: status, NetworkStatus: &model.AllocNetworkStatus{Address: address}}
}

type policyFeed struct {
	t        *testing.T
	store    *state.Store
	follower *Follower
}

func newPolicyFeed(t *testing.T) *policyFeed {
	store := state.New()
	feed := NewFeed(store)
	go feed.Run(t.Context())
	return &policyFeed{t, store, feed.Follow(func() {})}
}

func (f *policyFeed) put(rows ...any) {
	write(f.t, f.store, func(x *state.Txn) {
		for _, row := range rows {
			x.Put(row)
		}
	})
}

func (f *policyFeed) delete(row any) { write(f.t, f.store, func(x *state.Txn) { x.Delete(row) }) }

// take lists what has arrived about policies. It writes "current" for the index of their table.
func (f *policyFeed) take() string {
	time.Sleep(time.Second)
	var words []string
	for _, u := range f.follower.Take() {
		if u.Full {
			words = append(words, "full")
		}
		if u.PolicyIndex != 0 && u.PolicyIndex == f.store.Snapshot().TableIndex(state.TableNetworkPolicies) {
			words = append(words, "current")
		}
		for _, p := range u.Policies {
			words = append(words, fmt.Sprint(p.Key, "=", p.Policy != nil))
		}
		for _, i := range u.Instances {
			words = append(words, strings.ReplaceAll(fmt.Sprintf("%s%v%v%v", i.AllocID, i.Addresses, i.Labels, i.NamespaceLabels), "map", ""))
		}
	}
	return strings.Join(words, " ")
}

func (f *policyFeed) expect(want string, rows ...any) {
	f.t.Helper()
	f.put(rows...)
	if got := f.take(); got != want {
		f.t.Errorf("got %q, want %q", got, want)
	}
}

func TestPoliciesAndInstancesTravel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPolicyFeed(t)
		web := labelled("web", "1")
		namespace := func(team, other string) any {
			return &tenancy.Namespace{Name: "default", Meta: map[string]string{"team": team, "other": other}}
		}
		f.expect("full", allocation("a", web, model.ClientRunning, "A"), allocation("b", web, model.ClientPending, ""), namespace("x", "1"))
		f.expect("full current default/p=true a[A][][]", allowing("p", model.NetworkRule{}))
		f.expect("b[B][][]", allocation("b", web, model.ClientPending, "B"))
		f.expect("b[][][]", allocation("b", web, model.ClientFailed, "B"))
		f.expect("full current default/p=true a[A][app:web][team:x]", allowing("p", model.NetworkRule{Labels: "app", NamespaceLabels: "team"}))
		f.expect("current default/p=true", allowing("p", model.NetworkRule{Labels: "app=db", NamespaceLabels: "team"}))
		f.expect("current default/q=true", allowing("q", model.NetworkRule{Labels: "app"}))
		f.delete(allowing("q", model.NetworkRule{}))
		f.expect("current default/q=false")
		f.expect("", allocation("a", labelled("web", "2"), model.ClientRunning, "A"), namespace("x", "2"))
		f.expect("a[A][app:db][team:x]", allocation("a", labelled("db", "2"), model.ClientRunning, "A"))
		f.expect("full current default/p=true a[A][app:db][team:y]", namespace("y", "2"))
		f.delete(allowing("p", model.NetworkRule{}))
		f.expect("full current")
		f.expect("", allocation("c", web, model.ClientRunning, "C"))
	})
}

// A follower that gets the full catalogue between two changes that cancel each other must not miss the instances.
func TestAPolicyThatReturnsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPolicyFeed(t)
		p := allowing("p", model.NetworkRule{})
		f.put(p, allocation("a", labelled("web", ""), model.ClientRunning, "A"))
		synctest.Wait()
		f.delete(p)
		f.follower.Take()
		f.expect("full current default/p=true a[A][][]", p)
	})
}

func TestStatusReportsCauseNoRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPolicyFeed(t)
		job := labelled("web", "")
		all := func(status string) (rows []any) {
			for i := range 1000 {
				rows = append(rows, allocation(fmt.Sprint(i), job, status, fmt.Sprint("at", i)))
			}
			return rows
		}
		f.put(append(all(model.ClientPending), allowing("p", model.NetworkRule{Labels: "app"}))...)
		if got := strings.Count(f.take(), "app:web"); got != 1000 {
			t.Errorf("%d instances", got)
		}
		f.expect("", all(model.ClientRunning)...)
	})
}

func TestBoundariesAndNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPolicyFeed(t)
		expect := func(want string, rows ...any) {
			t.Helper()
			f.put(rows...)
			time.Sleep(time.Second)
			var words []string
			for _, u := range f.follower.Take() {
				if u.Boundaries != nil {
					words = append(words, fmt.Sprint("open", u.Boundaries.Open))
				}
				for _, job := range u.Jobs {
					words = append(words, fmt.Sprint(job.Services, job.Networks))
				}
				if len(u.Nodes) > 0 {
					words = append(words, "nodes")
				}
			}
			if got := strings.Join(words, " "); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
		job := func(version uint64, networks string) *model.Job {
			g := &model.TaskGroup{Networks: []*model.NetworkResource{{DynamicPorts: []model.Port{{Label: "db"}}}}, Services: []*model.Service{{Name: "db"}}}
			meta := map[string]string{reach.MetaNetworks: networks}
			return &model.Job{Namespace: "default", ID: "db", Version: version, Meta: meta, TaskGroups: []*model.TaskGroup{g}}
		}
		expect("open[]", &feature.Active{Level: feature.Newest}, &model.Node{ID: "n", HTTPAddr: "192.0.2.1:4646"})
		expect("open[team]", &tenancy.Namespace{Name: "team", Open: true})
		expect("open[team] [db] [*] nodes", job(0, ""))
		expect("[db] [shop_default]", job(1, "shop_default"))
		expect("", job(2, "shop_default"))
	})
}
