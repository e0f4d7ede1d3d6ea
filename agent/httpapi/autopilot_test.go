package httpapi

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

// TestAutopilotHealth: the status says that not all is well, and the answer says what;
// the client reads it all the same.
func TestAutopilotHealth(t *testing.T) {
	well := false
	h := serverOn(t, func(srv *rpc.Server) {
		rpc.Handle(srv, msg.AutopilotHealth, func(context.Context, *msg.StatusRequest) (*msg.ServersHealthResponse, error) {
			return &msg.ServersHealthResponse{
				Healthy: well, FailureTolerance: 1, Optimistic: 2,
				Servers: []*msg.ServerHealth{
					{ID: "a", Name: "a.global", Leader: true, Voter: true, Healthy: true, Zone: "z", LastContact: 1e6},
					{ID: "b", Name: "b.global", Disk: "short, 1 MiB free", NonVoter: true},
				},
				Zones: map[string]*msg.ZoneHealth{"z": {Servers: []string{"a"}, Voters: []string{"a"}}},
				Upgrade: &msg.UpgradeHealth{Status: "promoting", TargetVersion: "2.0.0", All: msg.UpgradeVersions{OtherVoters: []string{"a"}},
					Zones: map[string]*msg.UpgradeVersions{"z": {OtherVoters: []string{"a"}}}},
			}, nil
		})
	})
	resp, err := http.Get(h.URL + "/v1/operator/autopilot/health")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusTooManyRequests {
		t.Fatalf("%d %v", resp.StatusCode, err)
	}
	for _, want := range []string{
		`"Leader":"a"`, `"Voters":["a"]`, `"ReadReplicas":["b"]`, `"OptimisticFailureTolerance":2`, `"LastContact":"1ms"`,
		`"RedundancyZones":{"z":{"Servers":["a"],"Voters":["a"],"FailureTolerance":0}}`,
		`"Status":"promoting","TargetVersion":"2.0.0","TargetVersionVoters":[],"TargetVersionNonVoters":[],"OtherVersionVoters":["a"]`,
		`"Disk":"short, 1 MiB free"`,
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("no %s in %s", want, text)
		}
	}
	client, err := api.New(api.Config{Address: h.URL})
	if err != nil {
		t.Fatal(err)
	}
	for _, well = range []bool{false, true} {
		got, err := client.Cluster().AutopilotHealth(t.Context())
		if err != nil || got.Healthy != well || len(got.Servers) != 2 || got.Upgrade.OtherVersionVoters[0] != "a" || got.Servers[1].Disk == "" {
			t.Errorf("%+v %v", got, err)
		}
	}
}

// TestAutopilotSettings: a body changes what it names, and nothing that it does not.
func TestAutopilotSettings(t *testing.T) {
	now := model.AutopilotConfiguration{
		CleanupDeadServers: true, LastContactThreshold: 200 * time.Millisecond, MaxTrailingLogs: 250, ServerStabilizationTime: 10 * time.Second, ModifyIndex: 7,
	}
	var set *msg.AutopilotConfigRequest
	busy := false
	h := serverOn(t, func(srv *rpc.Server) {
		rpc.Handle(srv, msg.AutopilotGet, func(context.Context, *msg.StatusRequest) (*msg.AutopilotConfigResponse, error) {
			return &msg.AutopilotConfigResponse{Config: &now}, nil
		})
		rpc.Handle(srv, msg.AutopilotSet, func(_ context.Context, r *msg.AutopilotConfigRequest) (*msg.CASResponse, error) {
			set = r
			return &msg.CASResponse{Updated: !busy && r.CAS && r.Config.ModifyIndex == 7}, nil
		})
	})
	put := func(query, body string) (int, string) {
		set = nil
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, h.URL+"/v1/operator/autopilot/configuration"+query, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, strings.TrimSpace(string(text))
	}
	more := now
	more.MaxTrailingLogs, more.CleanupDeadServers = 9, false
	for _, c := range []struct {
		query, body string
		status      int
		answer      string
		want        *model.AutopilotConfiguration
	}{
		{"", `{}`, 200, "true", &now},
		{"", `{"MaxTrailingLogs": 9, "CleanupDeadServers": false}`, 200, "true", &more},
		{"?cas=7", `{"MaxTrailingLogs": 9, "CleanupDeadServers": false}`, 200, "true", &more},
		{"?cas=6", `{}`, 200, "false", nil},
		{"", `{"Bogus": 1}`, 400, "Bogus", nil},
		{"", `{"MinQuorum": -3}`, 400, "", nil},
		{"", `{"LastContactThreshold": ""}`, 400, "is not a duration", nil},
		{"", ``, 400, "empty", nil},
	} {
		status, answer := put(c.query, c.body)
		if status != c.status || !strings.Contains(answer, c.answer) || c.want != nil && (set == nil || set.Config != *c.want) || status == 400 && set != nil {
			t.Errorf("%s %s: %d %s, %+v", c.query, c.body, status, answer, set)
		}
	}
	busy = true
	if status, answer := put("", `{}`); status != http.StatusConflict {
		t.Errorf("somebody was faster: %d %s", status, answer)
	}
}

// TestFeatures: the levels are told, and what cannot be activated is said in words.
func TestFeatures(t *testing.T) {
	const previous, newest = int(feature.Previous), int(feature.Newest)
	asked := -1
	h := serverOn(t, func(srv *rpc.Server) {
		rpc.Handle(srv, msg.Features, func(context.Context, *msg.StatusRequest) (*msg.FeaturesResponse, error) {
			return &msg.FeaturesResponse{Active: previous, Understands: newest, Possible: newest, Servers: []*msg.FeatureServer{{ID: "a", Member: true}}}, nil
		})
		rpc.Handle(srv, msg.FeatureActivate, func(_ context.Context, r *msg.FeatureActivateRequest) (*msg.FeatureActivateResponse, error) {
			if asked = r.Level; asked > newest {
				return nil, model.Errorf(model.CodeConflict, "feature level %d is not known", asked)
			}
			return &msg.FeatureActivateResponse{Level: newest}, nil
		})
	})
	client, err := api.New(api.Config{Address: h.URL})
	if err != nil {
		t.Fatal(err)
	}
	f, err := client.Cluster().Features(t.Context())
	if err != nil || f.Active != previous || f.Possible != newest || len(f.Levels) != 1 || f.Levels[0].Active || len(f.Servers) != 1 {
		t.Errorf("%+v %v", f, err)
	}
	for _, level := range []int{0, newest} {
		if got, err := client.Cluster().ActivateFeature(t.Context(), level); err != nil || got != newest || asked != level {
			t.Errorf("level %d: %d %v, asked for %d", level, got, err, asked)
		}
	}
	for level, code := range map[int]model.Code{-1: model.CodeInvalid, newest + 1: model.CodeConflict} {
		if _, err := client.Cluster().ActivateFeature(t.Context(), level); model.CodeOf(err) != code {
			t.Errorf("level %d: %v", level, err)
		}
	}
}
