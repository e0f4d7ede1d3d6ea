package job

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
)

// A token with submit-job alone starts a container, also where the first name is taken.
func TestDetachedRunOnlySubmits(t *testing.T) {
	var ids []string
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in api.ObjectsWrite
		if r.Method == http.MethodGet || json.NewDecoder(r.Body).Decode(&in) != nil {
			http.Error(w, "Permission denied", http.StatusForbidden)
			return
		}
		if r.URL.Path == "/v1/client/images/inspect" {
			w.Write([]byte(`{"VolumesKnown": true}`))
			return
		}
		ids = append(ids, in.Jobs[0].Job.ID)
		if in.Jobs[0].Job.ID == "nginx" {
			http.Error(w, new(model.Job).CheckModifyIndex(0).Error(), http.StatusConflict)
			return
		}
		w.Write([]byte(`{"Jobs": [{"EvalID": "e"}]}`))
	}))
	defer agent.Close()
	var out strings.Builder
	code := RunAny.Run([]string{"-address", agent.URL, "-d", "nginx"}, strings.NewReader(""), &out, &out)
	if code != 0 || !slices.Equal(ids, []string{"nginx", "nginx-2"}) {
		t.Errorf("exit code %d after registering %v: %s", code, ids, &out)
	}
}

func TestRepositoriesAreToldFromImages(t *testing.T) {
	for arg, want := range map[string]bool{
		"https://git.example.com/a/b.git#main": true, "git@example.com:b": true, "https://github.com/a/b": true, "ssh://example.com/b": true,
		"https://registry.example.com/b:1": false, "docker://alpine/git": false, "app:1.git": false, "git@sha256:00": false,
	} {
		if got := isRepository(arg); got != want {
			t.Errorf("%s: got %t, want %t", arg, got, want)
		}
	}
}

func TestRunNamesOptionsThatDoNotApply(t *testing.T) {
	for _, c := range []struct{ args, want string }{
		{"-regions eu,us -o - nginx", "-regions is for a job file"},
		{"-output -o - nginx", "-output is for a job file"},
		{"-output -e A=b -", "-e is for an image"},
	} {
		agent := httptest.NewServer(http.NotFoundHandler())
		var out strings.Builder
		RunAny.Run(append([]string{"-address", agent.URL}, strings.Fields(c.args)...), strings.NewReader(`job "a" {}`), &out, &out)
		agent.Close()
		if !strings.Contains(out.String(), c.want) {
			t.Errorf("%s: got %s, want %s", c.args, &out, c.want)
		}
	}
}
