package command

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

type failure struct {
	OK       *bool
	ExitCode int
	Code     model.Code
	Error    string
}

// failureOf runs a command with -json, and returns the one object that it must print.
func failureOf(t *testing.T, c *base.Command, config api.Config, args ...string) (f failure) {
	t.Helper()
	option := "-json"
	if cmp.Or(c.Alias, c.Name) == "job validate" {
		option = "-json-output"
	}
	var out, talk strings.Builder
	code := c.RunWith(config, append([]string{option}, args...), strings.NewReader(""), &out, &talk)
	err := json.Unmarshal([]byte(out.String()), &f)
	if err != nil || f.OK == nil || *f.OK || f.ExitCode != code || f.Code == "" || f.Error == "" {
		t.Errorf("%s %v exits with %d, and prints %.300q and %.300q", c.Name, args, code, &out, &talk)
	}
	return f
}

func TestEveryMistakeInOptionsIsJSON(t *testing.T) {
	for _, c := range Tree() {
		if f := failureOf(t, c, api.Config{}, "-no-such-option"); f.Code != model.CodeInvalid && c.Unavailable == "" {
			t.Errorf("%s has the code %q", c.Name, f.Code)
		}
	}
}

func TestEveryRefusalIsJSON(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	// They also act on this machine, or go on without the agent.
	skipped := []string{
		"doctor", "upgrade", "rotate", "mcp", "debug", "operator debug", "logout", "node reboot", "node add", "node reboot-window", "operator secure",
	}
	for status, want := range map[int]model.Code{http.StatusForbidden: model.CodeDenied, http.StatusNotFound: model.CodeNotFound} {
		var requests atomic.Int64
		agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			requests.Add(1)
			w.Header().Set(api.CodeHeader, string(want))
			http.Error(w, "the test says no", status)
		}))
		defer agent.Close()
		for _, c := range Tree() {
			isAsInNomad := c.Name == "var delete" && want == model.CodeNotFound
			if c.Offline || isAsInNomad || slices.Contains(skipped, c.Name) {
				continue
			}
			c, before := *c, requests.Load()
			c.Local = ""
			f := failureOf(t, &c, api.Config{Address: agent.URL}, slices.Repeat([]string{"x"}, c.MinArgs)...)
			refusesArguments := f.Code == model.CodeInvalid
			if requests.Load() > before && f.Code != want && !refusesArguments {
				t.Errorf("after %d, %s has the code %q: %s", status, c.Name, f.Code, f.Error)
			}
		}
	}
}
