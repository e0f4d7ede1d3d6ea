package fsm_test

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

func TestRegistryHasItsHostToItself(t *testing.T) {
	m := newMachine(t)
	m.must(&fsm.FeatureLevel{Level: levelPostgres})
	m.must(routedJob("default", "shop", at("shop.example.com", "/")))
	registryAt := func(host string) fsm.Body { return &fsm.IngressSettings{Settings: routing.Settings{Registry: &host}} }
	serves := func(want bool) {
		t.Helper()
		if got := servedRoutes(m.snap()); strings.Contains(got, "images.example.com") != want {
			t.Errorf("the routes are %s", got)
		}
	}
	m.fails(model.CodeConflict, registryAt("shop.example.com"))
	m.must(registryAt("images.example.com"))
	m.fails(model.CodeConflict, routedJob("default", "thief", at("images.example.com", "/v2/team")))
	m.must(&fsm.IngressSettings{Settings: routing.Settings{Domain: "apps.example.com"}})
	serves(true)
	m.must(registryAt(""))
	serves(false)
}
