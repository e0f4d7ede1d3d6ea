package deploy

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/steppe-project/steppe/api"
)

func TestAWatchedAppCanBeRehearsed(t *testing.T) {
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"App": "shop", "Watch": true}`) }))
	defer agent.Close()
	client, err := api.New(api.Config{Address: agent.URL})
	if err != nil {
		t.Fatal(err)
	}
	for _, only := range []bool{false, true} {
		r := &run{Options: Options{RehearseOnly: only}, client: client}
		if err := r.checkWatch(t.Context(), "shop"); (err == nil) != only {
			t.Errorf("with RehearseOnly = %v: %v", only, err)
		}
	}
}
