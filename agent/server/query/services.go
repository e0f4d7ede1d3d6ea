package query

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
)

func (q *Queries) registerServices(srv *rpc.Server) {
	rpc.Handle(srv, msg.ServiceList, q.serviceList)
	rpc.Handle(srv, msg.ServiceRegistrations, q.serviceRegistrations)
	rpc.Handle(srv, msg.ServiceInstances, q.serviceInstances)
	rpc.Handle(srv, msg.ServiceStatus, q.serviceStatus)
}

// pageOf sorts list by pagination token, and returns the requested page.
func pageOf[T any](list []*T, o *msg.QueryOptions, token func(*T) string) ([]*T, string, error) {
	sign := 1
	if o.Reverse {
		sign = -1
	}
	slices.SortFunc(list, func(a, b *T) int { return sign * strings.Compare(token(a), token(b)) })
	return page(slices.Values(list), o, func(row *T) bool { return o.NextToken == "" || sign*strings.Compare(token(row), o.NextToken) >= 0 }, token)
}

// serviceList lists the services that have a ready instance. The filter selects instances.
func (q *Queries) serviceList(ctx context.Context, r *msg.ServiceQuery) (*msg.ServiceListResponse, error) {
	keep := func(s *model.ServiceRegistration) bool {
		return s.Ready() && visible(&r.QueryOptions, s.Namespace) && strings.HasPrefix(s.ServiceName, r.Prefix)
	}
	paging := r.QueryOptions
	paging.Filter = ""
	return run(ctx, q, &r.QueryOptions, table(state.TableRegistrations),
		func(snap *state.Snapshot) (result[msg.ServiceListResponse], error) {
			rows, _, err := page(permitted(ctx, msg.ServiceList.Needs, snap.AllRegistrations()), &msg.QueryOptions{Filter: r.Filter}, keep, nil)
			if err != nil {
				return result[msg.ServiceListResponse]{}, err
			}
			rows, next, err := pageOf(oneForEachService(rows), &paging, func(s *model.ServiceRegistration) string { return s.Namespace + "." + s.ServiceName })
			resp := &msg.ServiceListResponse{}
			for i, s := range rows {
				if i == 0 || rows[i-1].Namespace != s.Namespace {
					resp.Namespaces = append(resp.Namespaces, &model.NamespaceServices{Namespace: s.Namespace})
				}
				last := resp.Namespaces[len(resp.Namespaces)-1]
				slices.Sort(s.Tags)
				last.Services = append(last.Services, &model.ServiceStub{ServiceName: s.ServiceName, Tags: slices.Compact(s.Tags)})
			}
			return result[msg.ServiceListResponse]{resp, snap.TableIndex(state.TableRegistrations), next}, err
		})
}

// oneForEachService merges sorted registrations into one new row per service, with the tags of all its instances.
func oneForEachService(rows []*model.ServiceRegistration) []*model.ServiceRegistration {
	var out []*model.ServiceRegistration
	for i, s := range rows {
		if i == 0 || rows[i-1].Namespace != s.Namespace || rows[i-1].ServiceName != s.ServiceName {
			out = append(out, &model.ServiceRegistration{Namespace: s.Namespace, ServiceName: s.ServiceName})
		}
		last := out[len(out)-1]
		last.Tags = append(last.Tags, s.Tags...)
	}
	return out
}

// serviceRegistrations lists only ready instances, because existing clients send traffic to every instance
// returned.
func (q *Queries) serviceRegistrations(ctx context.Context, r *msg.ServiceQuery) (*msg.RegistrationsResponse, error) {
	number, key, _ := strings.Cut(r.Choose, "|")
	count, err := strconv.Atoi(number)
	if r.Choose != "" && (err != nil || count < 0 || key == "") {
		return nil, model.Errorf(model.CodeInvalid, "choose %q must have the form <count>|<key>, such as 2|abc", r.Choose)
	}
	topics := table(state.TableRegistrations)
	if ns := namespaceOf(&r.QueryOptions); ns != "" && r.Name != "" {
		topics = []state.Topic{state.TopicService(ns, r.Name)}
	}
	return run(ctx, q, &r.QueryOptions, topics,
		func(snap *state.Snapshot) (result[msg.RegistrationsResponse], error) {
			list, err := registrations(snap, r)
			if err == nil {
				keep := func(s *model.ServiceRegistration) bool { return s.Ready() && strings.HasPrefix(s.ID, r.Prefix) }
				list, _, err = page(permitted(ctx, msg.ServiceRegistrations.Needs, slices.Values(list)), &msg.QueryOptions{Filter: r.Filter}, keep, nil)
			}
			if err != nil {
				return result[msg.RegistrationsResponse]{}, err
			}
			if r.Choose != "" {
				list = choose(list, count, key)
			}
			list, next, err := pageOf(list, &r.QueryOptions, func(s *model.ServiceRegistration) string { return s.Namespace + "." + s.ID })
			return result[msg.RegistrationsResponse]{&msg.RegistrationsResponse{Registrations: list}, snap.TableIndex(state.TableRegistrations), next}, err
		})
}

// serviceInstances lists the instances of all services, ready or not.
func (q *Queries) serviceInstances(ctx context.Context, r *msg.ServiceQuery) (*msg.RegistrationsResponse, error) {
	keep := func(s *model.ServiceRegistration) bool { return visible(&r.QueryOptions, s.Namespace) }
	return run(ctx, q, &r.QueryOptions, table(state.TableRegistrations), func(snap *state.Snapshot) (result[msg.RegistrationsResponse], error) {
		list := slices.Collect(seq.Filter(permitted(ctx, msg.ServiceInstances.Needs, snap.AllRegistrations()), keep))
		return result[msg.RegistrationsResponse]{&msg.RegistrationsResponse{Registrations: list}, snap.TableIndex(state.TableRegistrations), ""}, nil
	})
}

// registrations returns the service registrations of the requested allocation, job or service.
func registrations(snap *state.Snapshot, r *msg.ServiceQuery) ([]*model.ServiceRegistration, error) {
	var out []*model.ServiceRegistration
	add := func(a *model.Allocation) {
		for _, s := range a.Services {
			if row := snap.Registration(a.Namespace, s.Name, s.ID); row != nil {
				out = append(out, row)
			}
		}
	}
	switch {
	case r.AllocID != "":
		a := snap.Alloc(r.AllocID)
		if a == nil {
			return nil, model.Errorf(model.CodeNotFound, "alloc not found")
		}
		add(a)
	default:
		for ns := range snap.Namespaces(state.Range{}) {
			if !visible(&r.QueryOptions, ns.Name) {
				continue
			}
			out = slices.AppendSeq(out, snap.Registrations(ns.Name, r.Name))
			for a := range snap.AllocsByJob(ns.Name, r.JobID) {
				add(a)
			}
		}
	}
	return out, nil
}

// choose picks instances by rendezvous hashing, so the same key selects the same instances for as long as they exist.
func choose(list []*model.ServiceRegistration, count int, key string) []*model.ServiceRegistration {
	rank := make(map[*model.ServiceRegistration][]byte, len(list))
	for _, s := range list {
		sum := sha256.Sum256([]byte(key + "|" + s.ID))
		rank[s] = sum[:]
	}
	slices.SortFunc(list, func(a, b *model.ServiceRegistration) int { return bytes.Compare(rank[a], rank[b]) })
	return list[:min(count, len(list))]
}

func (q *Queries) serviceStatus(ctx context.Context, r *msg.ServiceQuery) (*msg.ServiceStatusResponse, error) {
	tables := []state.Table{state.TableJobs, state.TableAllocs, state.TableNodes, state.TableServiceAddresses,
		state.TableServiceNetwork, state.TableMeshConfig, state.TableMeshPeers, state.TableFailovers}
	return run(ctx, q, &r.QueryOptions, table(tables...),
		func(snap *state.Snapshot) (res result[msg.ServiceStatusResponse], err error) {
			c := &insight.Catalog{
				Range:         cmp.Or(snap.ServiceNetwork(), &model.ServiceNetwork{}).Range,
				AddressesUsed: snap.Count(state.TableServiceAddresses), AddressesFree: snap.FreeAddresses(),
			}
			list := slices.DeleteFunc(Services(snap, namespaceOf(&r.QueryOptions), r.JobID, r.Name),
				func(s *insight.Service) bool { return !strings.HasPrefix(s.Name, r.Prefix) })
			list = slices.Collect(permitted(ctx, readJob, slices.Values(list)))
			c.Services, res.next, err = pageOf(list, &r.QueryOptions, func(s *insight.Service) string { return s.Namespace + "." + s.Name })
			res.resp = &msg.ServiceStatusResponse{Catalog: c}
			res.index = tableIndex(snap, tables...)
			return res, err
		})
}
