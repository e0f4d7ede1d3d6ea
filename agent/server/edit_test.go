package server_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/kinds"
	"golang.org/x/tools/txtar"
)

func (m *metered) stored(key kinds.Key) *kinds.Stored {
	m.t.Helper()
	out, err := msg.DeclareRead.Call(m.t.Context(), m.call, &msg.ObjectQuery{Key: key})
	if err != nil {
		m.t.Fatal(err)
	}
	if strings.Contains(string(out.Spec), "planted") {
		m.t.Errorf("the %s shows a secret: %s", key, out.Spec)
	}
	return out
}

// edit saves an object, or removes it if spec is "".
func (m *metered) edit(key kinds.Key, version, spec string) (*kinds.Result, error) {
	r := &msg.DeclareRequest{Options: kinds.Options{Edit: &kinds.Edit{Key: key, Version: version, Remove: spec == ""}}}
	if spec != "" {
		r.Objects = []kinds.Object{{Key: key, Spec: json.RawMessage(spec)}}
	}
	out, err := msg.DeclareApply.Call(m.t.Context(), m.call, r)
	if err != nil {
		return nil, err
	}
	return &out.Result, nil
}

func TestAnEditNeedsTheVersionThatWasRead(t *testing.T) {
	withCommands(t, func(t *testing.T) {
		m, key := emptyCluster(t, 1), kinds.Key{Kind: kinds.KindRegistry, Name: "registry.test"}
		saves := func(version, spec, refusal string) {
			t.Helper()
			if _, err := m.edit(key, version, spec); (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
				t.Fatalf("saving %s: %v, want %q", spec, err, refusal)
			}
		}
		writeFile(t, "all/logins.hcl", "set \"all\" {}\nregistry \"registry.test\" {\n username = \"ci\"\n password = \"planted-one\"\n}\n")
		m.exits(0, "steppe apply all")
		first := m.stored(key)
		saves("", `{"username": "new", "password": "x"}`, "already")
		saves(first.Version, `{"username": "ci", "password": "planted-two"}`, "")
		saves(first.Version, string(first.Spec), "changed the registry registry.test meanwhile")
		saves(first.Version, "", "meanwhile")
		second := m.stored(key)
		if second.Set.Name != "all" || second.From != "logins.hcl" {
			t.Errorf("after an edit, it is of the %s and of %q", second.Set, second.From)
		}
		m.exits(1, "steppe plan all")
		saves(second.Version, "", "")
		saves(second.Version, string(second.Spec), "deleted meanwhile")
		saves("", string(second.Spec), "")
		if again := m.stored(key); again.Version != second.Version {
			t.Error("made anew with its sealed password, it differs")
		}
	})
}

func TestSavingWhatWasReadChangesNothing(t *testing.T) {
	script, err := txtar.ParseFile("testdata/files.txtar")
	if err != nil {
		t.Fatal(err)
	}
	withCommands(t, func(t *testing.T) {
		for _, f := range script.Files {
			writeFile(t, f.Name, string(f.Data))
		}
		m := emptyCluster(t, 1, 8000)
		for line := range strings.Lines(string(script.Comment)) {
			if line = strings.TrimPrefix(strings.TrimSpace(line), "? "); line != "" && line[0] != '#' {
				m.succeed(line)
			}
		}
		m.exits(0, "steppe backup init -node m1 "+m.dir+"/backups")
		all, err := msg.DeclareForms.Call(t.Context(), m.call, &msg.FormsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for _, form := range all.Forms {
			if len(form.Keys) == 0 {
				t.Errorf("there is no %s", form.Name)
			}
			for _, key := range form.Keys {
				was := m.stored(key)
				if out, err := m.edit(key, was.Version, string(was.Spec)); err != nil || out.Writes {
					t.Errorf("saving the %s: %+v, %v", key, out, err)
				}
			}
		}
	})
}
