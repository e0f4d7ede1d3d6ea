package events

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

func TestACLEventsHaveNoSecrets(t *testing.T) {
	for kind, c := range map[string]state.Change{
		"ACLTokenDeleted":       {Table: state.TableACLTokens, Before: &acl.Token{Name: "shown", SecretID: "hush", Digest: "hush"}},
		"ACLAuthMethodUpserted": {Table: state.TableACLMethods, After: &acl.AuthMethod{Name: "shown", Config: &acl.AuthConfig{OIDCClientSecret: "hush"}}},
	} {
		e, ok := of(&c)
		text, _ := json.Marshal(e)
		if !ok || e.Type != kind || strings.Contains(string(text), "hush") || !strings.Contains(string(text), "shown") || mayRead(&acl.Principal{}, &e) {
			t.Errorf("%s", text)
		}
	}
}

func TestVolumeEventsHaveNoSecrets(t *testing.T) {
	v := &model.CSIVolume{Namespace: "team", ID: "data", SealedSecrets: "hunter2",
		MountOptions: &model.CSIMountOptions{MountFlags: []string{"password=hunter2"}}}
	e, ok := of(&state.Change{Table: state.TableCSIVolumes, Before: v})
	text, _ := json.Marshal(e)
	if !ok || e.Type != "CSIVolumeDeregistered" || e.Key != "data" || strings.Contains(string(text), "hunter2") || mayRead(&acl.Principal{}, &e) {
		t.Errorf("the event is %s", text)
	}
}
