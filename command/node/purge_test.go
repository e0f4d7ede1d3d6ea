package node

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

// Only node lost compares a volume's copies, so no other command may be advised.
func TestDeleteAdvisesTheCommandThatChoosesTheNewestCopy(t *testing.T) {
	gone := &model.Node{ID: "aa", Name: "m2", Status: model.NodeStatusDown}
	answers := map[string]any{
		"/v1/nodes": []*model.Node{gone}, "/v1/node/aa": gone, "/v1/volumes": []*model.HostVolume{{ID: "bb", Namespace: "default", Name: "shop-db-data"}},
	}
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _ = json.NewEncoder(w).Encode(answers[r.URL.Path]) }))
	defer agent.Close()
	var out strings.Builder
	code := Purge.Run([]string{"-address", agent.URL, "m2"}, strings.NewReader(""), &out, &out)
	if said := out.String(); code != 0 || !strings.Contains(said, "steppe node lost m2") || strings.Contains(said, "restore") {
		t.Errorf("exit code %d:\n%s", code, said)
	}
}
