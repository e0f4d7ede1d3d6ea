package compat

import (
	"errors"
	"net"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/nomad/api"
)

// An instance is listed while its check passes. The test itself listens on the instance's port.
func TestServices(t *testing.T) {
	c := client(t)
	events, err := c.EventStream().Stream(t.Context(), map[api.Topic][]string{api.TopicService: {"shop"}}, 0, nil)
	if err != nil {
		t.Fatal(err)
	}
	job := sleeper("catalogue", 1)
	job.TaskGroups[0].Networks = []*api.NetworkResource{{DynamicPorts: []api.Port{{Label: "http"}}}}
	job.TaskGroups[0].Services = []*api.Service{{
		Name: "shop", PortLabel: "http", Provider: "nomad", Tags: []string{"a"},
		Checks: []api.ServiceCheck{{Type: "tcp", Interval: time.Second, Timeout: time.Second}},
	}}
	alloc, _, err := c.Allocations().Info(register(t, c, job, 1)[0].ID, nil)
	if err != nil {
		t.Fatal(err)
	}
	listed := func(want int) {
		t.Helper()
		byName, _, err1 := c.Services().Get("shop", &api.QueryOptions{Filter: `Tags contains "a"`, Params: map[string]string{"choose": "1|k"}})
		byJob, _, err2 := c.Jobs().Services("catalogue", nil)
		byAlloc, _, err3 := c.Allocations().Services(alloc.ID, nil)
		all, _, err4 := c.Services().List(&api.QueryOptions{Namespace: "*"})
		if err := errors.Join(err1, err2, err3, err4); err != nil || len(byName) != want || len(byJob) != want || len(byAlloc) != want || len(all) != want {
			t.Fatalf("want %d each: %v %v %v %v, %v", want, byName, byJob, byAlloc, all, err)
		}
	}
	listed(0)
	port := alloc.AllocatedResources.Shared.Ports[0]
	l, err := net.Listen("tcp", net.JoinHostPort(port.HostIP, strconv.Itoa(port.Value)))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	r := serviceEvent(t, events, "ServiceRegistration")
	if r.ID != "_nomad-task-"+alloc.ID+"-group-g-shop-http" || r.Address != port.HostIP || r.Port != port.Value ||
		r.Datacenter != "dc1" || !slices.Equal(r.Tags, []string{"a"}) {
		t.Fatalf("registered %+v", r)
	}
	listed(1)
	if _, err := c.Services().Delete("shop", r.ID, nil); err != nil {
		t.Fatal(err)
	}
	serviceEvent(t, events, "ServiceDeregistration")
	listed(0)
}

func serviceEvent(t *testing.T, events <-chan *api.Events, kind string) *api.ServiceRegistration {
	t.Helper()
	select {
	case got := <-events:
		if got.Err != nil || len(got.Events) != 1 || got.Events[0].Type != kind {
			t.Fatalf("want %s, got %+v", kind, got)
		}
		r, err := got.Events[0].Service()
		if err != nil {
			t.Fatal(err)
		}
		return r
	case <-time.After(patience):
		t.Fatalf("no event %s", kind)
		return nil
	}
}
