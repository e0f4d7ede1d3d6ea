package usage

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/usage"
)

// routed runs the job web with the routes one/ and two/, on the nodes a and b, which have an ingress.
func routed(t *testing.T) (*cluster, *Keeper) {
	c := newCluster(t)
	job := c.run("web", "a", "b")
	job.TaskGroups[0].Services = []*model.Service{{Name: "s"}}
	c.write(func(txn *state.Txn) {
		for i, host := range []string{"one", "two"} {
			txn.Put(&routing.Entry{Namespace: "default", JobID: "web", Number: i, Service: "s", Host: host, Route: &model.Route{Path: "/"}})
		}
		for _, id := range []string{"a", "b"} {
			txn.Put(&model.Node{ID: id, SecretID: "secret", Status: model.NodeStatusReady, Attributes: map[string]string{routing.AttrHTTPPort: "80"}})
		}
	})
	return c, c.server()
}

func visited(address string, rates usage.RouteRates, quiet time.Duration) usage.RouteSample {
	return usage.RouteSample{ID: usage.RouteID{Namespace: "default", JobID: "web", Service: "s", Address: address}, Rates: rates, Quiet: quiet}
}

func (c *cluster) reportRoutes(k *Keeper, node string, watched time.Duration, routes ...usage.RouteSample) {
	report := usage.Report{Ingress: &usage.IngressReport{Watched: watched, Routes: routes}}
	if _, err := k.fromNode(c.t.Context(), &msg.UsageReportRequest{NodeProof: msg.NodeProof{NodeID: node, SecretID: "secret"}, Report: report}); err != nil {
		c.t.Fatal(err)
	}
}

func TestRoutesAreSummedSharedAndCopied(t *testing.T) {
	c, first := routed(t)
	second := c.server()
	fast := visited("one/", usage.RouteRates{Requests: 90, Admitted: 80, InFlight: 1, Seconds: 0.09, Durations: []float64{90}}, 0)
	slow := usage.RouteRates{Requests: 10, Errors: 1, Admitted: 10, InFlight: 2, Seconds: 0.51, Durations: []float64{12: 10}} // from 50 to 70 ms
	c.reportRoutes(first, "a", time.Hour, fast, fast, visited("unknown/", slow, 0), visited("two/", usage.RouteRates{Requests: math.NaN()}, 0))
	c.reportRoutes(first, "b", time.Hour, visited("one/", slow, 0))
	first.share(t.Context())
	second.record(c.now)
	if got, ok := second.Traffic("default", "web", "g"); !ok || got != (usage.Traffic{Requests: 90, InFlight: 3}) {
		t.Errorf("traffic: %+v, %t", got, ok)
	}
	third := c.server()
	if !third.copyFrom(t.Context(), c.callers[1]) {
		t.Fatal("nothing was copied")
	}
	c.now = c.now.Add(usage.Step)
	const sum = "map[Errors:[1] InFlight:[3] Latency:[6] Latency95:[60] Requests:[100]]"
	for k, want := range map[*Keeper]string{second: "= " + sum + "; one/ = " + sum + "; two/ = map[]; ", third: "= " + sum + "; one/ = " + sum + "; "} {
		out, err := k.routes(t.Context(), &msg.UsageQuery{ID: "web", Window: usage.Window{Since: usage.Step}})
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, r := range out.Routes {
			got += fmt.Sprintf("%s = %v; ", r.Address, r.History.Values)
		}
		if got != " "+want {
			t.Errorf("got %s\nwant %s", got, want)
		}
	}
}

func TestSilenceIsNoZero(t *testing.T) {
	c, k := routed(t)
	want := func(what, text string) {
		t.Helper()
		traffic, ok := k.Traffic("default", "web", "g")
		got := fmt.Sprint(traffic, ok)
		if from, until, known := k.Quiet("default", "web", "g"); known {
			got += fmt.Sprint(" quiet ", c.now.Sub(from), c.now.Sub(until))
		}
		if got != text {
			t.Errorf("%s: %s, want %s", what, got, text)
		}
	}
	want("no report", "{0 0 false} false")
	c.reportRoutes(k, "a", time.Hour)
	want("a new server has heard one node", "{0 0 false} false")
	k.warm.Store(true)
	want("the other is silent", "{0 0 true} true")
	c.report(k, "b", 0)
	want("it cannot ask its proxy", "{0 0 true} true")
	c.now = c.now.Add(5 * time.Second)
	c.reportRoutes(k, "b", time.Minute)
	want("its proxy is new", "{0 0 false} true quiet 1m0s 5s")
	c.reportRoutes(k, "b", time.Minute, visited("two/", usage.RouteRates{}, 20*time.Second))
	want("it has had a request", "{0 0 false} true quiet 20s 5s")
	c.now = c.now.Add(fresh + time.Second)
	c.reportRoutes(k, "a", time.Hour)
	c.write(func(txn *state.Txn) {
		down := *txn.Node("b")
		down.Status = model.NodeStatusDown
		txn.Put(&down)
	})
	want("it is down", "{0 0 false} true quiet 1h0m0s 0s")
	if _, ok := k.Traffic("default", "web", "other"); ok {
		t.Error("a group without routes has traffic")
	}
}
