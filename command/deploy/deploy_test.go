package deploy

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

func TestAPlainURLComesWithTheWayToHTTPS(t *testing.T) {
	for _, c := range []struct {
		url  string
		acme bool
		want string
	}{
		{"http://shop.acme.dev", false, "steppe ingress set -email"},
		{"http://shop.acme.dev", true, "HTTPS follows"},
		{"http://another-app.acme.dev", false, ""},
	} {
		shop := &routing.Status{URL: "http://shop.acme.dev/"}
		shop.Host = "shop.acme.dev"
		shop.Route = &model.Route{}
		agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if err := json.NewEncoder(w).Encode(routing.List{Routes: []*routing.Status{shop}, ACME: c.acme}); err != nil {
				t.Error(err)
			}
		}))
		defer agent.Close()
		client, err := api.New(api.Config{Address: agent.URL})
		if err != nil {
			t.Fatal(err)
		}
		var talk strings.Builder
		err = commentOnURLs(t.Context(), &base.IO{Client: client, Err: &talk}, []string{c.url})
		advised := strings.Contains(talk.String(), "HTTPS")
		if err != nil || advised != (c.want != "") || !strings.Contains(talk.String(), c.want) {
			t.Errorf("%+v: got %q, %v", c, &talk, err)
		}
	}
}
