package node

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// stage answers a drain's followers with one look after the other; nil is a server that
// has no leader.
func stage(t *testing.T, looks ...*drained) (*drainWatch, *bytes.Buffer) {
	t.Helper()
	at := 0
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		now := looks[at]
		if now == nil {
			at++
			http.Error(w, "No cluster leader", http.StatusInternalServerError)
			return
		}
		var v any = now.node
		if strings.HasSuffix(r.URL.Path, "/allocations") {
			v = now.allocs
			at++
		}
		_ = json.NewEncoder(w).Encode(v)
	}))
	t.Cleanup(srv.Close)
	c, err := api.New(api.Config{Address: srv.URL})
	if err != nil {
		t.Fatal(err)
	}
	talk := &bytes.Buffer{}
	return &drainWatch{o: &base.IO{Client: c, Err: talk, Out: talk}, id: "n", name: "n1"}, talk
}

func draining(spec model.DrainSpec) *model.Node {
	return &model.Node{ID: "n", DrainStrategy: &model.DrainStrategy{DrainSpec: spec}}
}

func complete() *model.Node {
	return &model.Node{ID: "n", LastDrain: &model.DrainMetadata{Status: model.DrainStatusComplete}}
}

// A server that has no leader for a moment ends no following.
func TestDrainIsFollowedThroughAnElection(t *testing.T) {
	t.Parallel()
	w, talk := stage(t, &drained{node: draining(model.DrainSpec{})}, nil, &drained{node: complete()})
	if err := w.follow(t.Context()); err != nil || !strings.Contains(talk.String(), "is complete") {
		t.Errorf("%v: %s", err, talk)
	}
}

// A system job that stays does so to the end.
func TestSystemJobsStay(t *testing.T) {
	t.Parallel()
	system := []*model.Allocation{{ID: "a", Name: "sys.g[0]", Job: &model.Job{Type: model.JobTypeSystem}, ClientStatus: model.ClientRunning}}
	w, talk := stage(t, &drained{draining(model.DrainSpec{IgnoreSystemJobs: true}), system}, &drained{complete(), system})
	if err := w.follow(t.Context()); err != nil || strings.Count(talk.String(), "sys.g[0]") != 1 ||
		!strings.Contains(talk.String(), "has ended but those of system jobs") {
		t.Errorf("%v: %s", err, talk)
	}
}

// What has no place elsewhere is named once, with its namespace, and where to read more.
func TestDrainSaysWhatHasNoPlace(t *testing.T) {
	t.Parallel()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode([]*model.Evaluation{{Status: model.EvalBlocked, FailedTGAllocs: map[string]*model.AllocationMetric{"g": {}}}})
	}))
	defer srv.Close()
	c, err := api.New(api.Config{Address: srv.URL})
	if err != nil {
		t.Fatal(err)
	}
	talk, yes := &bytes.Buffer{}, true
	w := &drainWatch{o: &base.IO{Client: c, Err: talk}, said: map[string]string{}}
	a := &model.Allocation{Namespace: "ta", JobID: "web", TaskGroup: "g", Name: "web.g[0]"}
	w.reason(t.Context(), []*model.Allocation{a})
	a.DesiredTransition.Migrate = &yes
	w.reason(t.Context(), []*model.Allocation{a, a})
	if got := talk.String(); got != "There is no place elsewhere for ta/web.g[0]; why, and what would help: steppe explain -namespace ta web\n" {
		t.Errorf("%q", got)
	}
}
