package agent

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model/alert"
)

func TestAlertsAreGuarded(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, withACL)
	g.want(200, rootSecret, "PUT /v1/namespace/team", `{"Name":"team"}`)
	alerts := []*alert.Alert{{ID: "of-team", Namespace: "team"}, {ID: "of-default", Namespace: "default"},
		{ID: "of-node", NodeID: "n"}, {ID: "of-server", ServerID: "s"}}
	for _, a := range alerts {
		a.Key = a.ID
	}
	must(g.srv.host.Propose(t.Context(), must(fsm.NewCommand(&fsm.UpdateAlerts{Begin: alerts}))))
	for _, a := range alerts {
		g.want(200, rootSecret, "PUT /v1/alerts/silences", `{"AlertID":"`+a.ID+`"}`)
	}
	team := g.token("team", `namespace "team" { policy = "write" }`).SecretID
	for own, secret := range map[string]string{"of-team": team, "of-node": g.token("node", `node { policy = "read" }`).SecretID} {
		for _, path := range []string{"/v1/alerts?all=true&namespace=*", "/v1/alerts/silences?namespace=*"} {
			list := g.want(200, secret, "GET "+path, "")
			for _, a := range alerts {
				if strings.Contains(list, a.ID) != (a.ID == own) {
					t.Errorf("the token that may see %s gets from %s: %s", own, path, list)
				}
			}
		}
	}
	g.want(403, team, "GET /v1/alerts?namespace=default", "")
	g.want(403, team, "PUT /v1/alerts/silences?namespace=default", `{"Kind":"crash_loop"}`)
	g.want(403, team, "PUT /v1/alerts/silences?namespace=team", `{"Kind":"node_down"}`)
	g.want(200, team, "PUT /v1/alerts/silences?namespace=team", `{"Kind":"crash_loop"}`)
}

func TestReceiversAreSealed(t *testing.T) {
	t.Parallel()
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/"+planted || r.Header.Get("Authorization") != "Bearer "+planted {
			http.NotFound(w, r)
		}
	}))
	defer receiver.Close()
	g := startGuarded(t, withACL)
	shown := g.want(200, rootSecret, "PUT /v1/alerts/receivers", `{"Kind":"ntfy","URL":"`+receiver.URL+"/"+planted+`","Secret":"`+planted+`"}`)
	shown += g.want(200, rootSecret, "GET /v1/alerts/receivers", "")
	saved, key := g.save(), g.exportKey()
	g.searchDisk(planted)
	if strings.Contains(shown+string(must(io.ReadAll(must(gzip.NewReader(strings.NewReader(saved)))))), planted) {
		t.Error("an answer or the snapshot has the secret")
	}

	g = startGuarded(t, withACL)
	if g.restore(saved, "") == nil {
		t.Error("the snapshot was restored without its key")
	}
	must(0, g.restore(saved, key))
	says(t, g.want(200, rootSecret, "PUT /v1/alerts/test", ""), `[{"Receiver":"ntfy"}]`)
}
