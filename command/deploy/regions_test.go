package deploy

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

func TestNewRegionNeedsTheGuards(t *testing.T) {
	appWith := func(waiting bool, d apps.Domain) *apps.App {
		return &apps.App{Name: "shop", Waiting: waiting, Services: []apps.Service{{Process: apps.WebProcess, Domains: []apps.Domain{d}}}}
	}
	open, password, login := apps.Domain{}, apps.Domain{User: "ann"}, apps.Domain{Team: &model.RouteLogin{}}
	for name, c := range map[string]struct {
		home  apps.Domain
		there *apps.App
		want  string
	}{
		"open":              {open, nil, ""},
		"password, no app":  {password, nil, "without its password"},
		"password repeated": {password, appWith(true, password), ""},
		"login, no app":     {login, nil, "without its login"},
		"login left out":    {login, appWith(true, open), "without its login"},
		"login repeated":    {login, appWith(true, login), ""},
		"runs there":        {login, appWith(false, open), ""},
	} {
		t.Run(name, func(t *testing.T) {
			agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				app := appWith(false, c.home)
				if r.URL.Query().Get("region") == "us" {
					app = c.there
				}
				if app == nil {
					http.NotFound(w, r)
				} else if err := json.NewEncoder(w).Encode(app); err != nil {
					t.Error(err)
				}
			}))
			defer agent.Close()
			client, err := api.New(api.Config{Address: agent.URL})
			if err != nil {
				t.Fatal(err)
			}
			err = checkLogin(t.Context(), client, "us", "shop")
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}
