package secrets

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/alert"
)

const plainText = "the plain text"

// cluster is the voters a, b and c, which share one log, and the non-voter d. Server a leads.
type cluster struct {
	*memlog.Log
	servers map[string]*Handlers
	down    string // the ids of the servers that do not answer
}

func (c *cluster) Servers() ([]consensus.Server, uint64) {
	return []consensus.Server{{ID: "a", Voter: true}, {ID: "b", Voter: true}, {ID: "c", Voter: true}, {ID: "d"}}, 1
}

func newCluster(down string) *cluster {
	c := &cluster{Log: memlog.New(), servers: map[string]*Handlers{}, down: down}
	for _, id := range []string{"a", "b", "c", "d"} {
		c.wipe(id)
	}
	return c
}

// wipe replaces a server with one that has no keys.
func (c *cluster) wipe(id string) {
	c.servers[id] = New(Config{ID: id, Store: c.Store, Host: c, Reach: c.reach, Logger: slog.New(slog.DiscardHandler)})
}

func (c *cluster) reach(s consensus.Server) rpc.Caller {
	srv := rpc.NewServer(rpc.Config{})
	if !strings.Contains(c.down, s.ID) {
		c.servers[s.ID].Register(srv)
	}
	return srv.Caller()
}

func (c *cluster) put(ctx context.Context, path string, cas *uint64) (*msg.VariableResponse, error) {
	return c.servers["a"].put(ctx, &msg.VariableRequest{Path: path, Items: map[string]string{"k": plainText}, CAS: cas})
}

// withVariable returns a cluster with the variable "db", whose key is on a and b only, and that key.
func withVariable(t *testing.T) (*cluster, string) {
	t.Helper()
	c := newCluster("cd")
	if _, err := c.put(t.Context(), "db", nil); err != nil {
		t.Fatal(err)
	}
	c.down = ""
	return c, c.servers["a"].keys.get(c.Store.Snapshot().VariableKeyID()).text
}

func TestWriteNeedsTheKeyOnAMajority(t *testing.T) {
	for down, want := range map[string]model.Code{"": "", "c": "", "bd": "", "bc": model.CodeUnavailable, "bcd": model.CodeUnavailable} {
		c := newCluster(down)
		_, err := c.put(t.Context(), "db", nil)
		snap := c.Store.Snapshot()
		stored := snap.Variable(model.DefaultNamespace, "db") != nil || snap.VariableKeyID() != ""
		if model.CodeOf(err) != want || stored != (want == "") {
			t.Errorf("with %q down: %v; the state has changed: %t", down, err, stored)
		}
		for _, e := range c.Entries() {
			if bytes.Contains(e.Commands[0].Body, []byte(plainText)) {
				t.Errorf("with %q down: entry %d has the plain text", down, e.Index)
			}
		}
	}
}

func TestLeaderWithoutTheKey(t *testing.T) {
	for _, c := range []struct {
		name, down string
		imports    bool
		works      bool
	}{
		{"it fetches the key", "", false, true},
		{"the only holder is down", "b", false, false},
		{"the operator imports the key", "b", true, true},
	} {
		cl, text := withVariable(t)
		before := cl.Store.Snapshot()
		cl.wipe("a")
		cl.down = c.down
		leader := cl.servers["a"]
		if c.imports {
			if _, err := leader.importKey(t.Context(), &msg.VariableKeyRequest{Secret: text}); err != nil {
				t.Fatal(err)
			}
		}
		fetchErr := leader.FetchTask().Run(t.Context())
		v, readErr := leader.OpenLocal(before.Variable(model.DefaultNamespace, "db"))
		_, writeErr := cl.put(t.Context(), "other", nil)
		if (fetchErr == nil) != c.works || (readErr == nil && v.Items["k"] == plainText) != c.works || (writeErr == nil) != c.works {
			t.Errorf("%s: fetch: %v; read: %v; write: %v", c.name, fetchErr, readErr, writeErr)
		}
		if cl.Store.Snapshot().VariableKeyID() != before.VariableKeyID() {
			t.Errorf("%s: the key was replaced although a variable needs it", c.name)
		}
	}
}

func TestKeyGoesToMembersOnly(t *testing.T) {
	c, _ := withVariable(t)
	id := c.Store.Snapshot().VariableKeyID()
	for request, want := range map[msg.VariableKeyAskRequest]model.Code{
		{KeyID: id, ServerID: "d"}:        "",
		{KeyID: id, ServerID: "stranger"}: model.CodeNotFound,
		{KeyID: "other", ServerID: "d"}:   model.CodeNotFound,
	} {
		if _, err := c.servers["a"].sendKey(t.Context(), &request); model.CodeOf(err) != want {
			t.Errorf("%+v: %v", request, err)
		}
	}
}

func TestKeyOfASnapshot(t *testing.T) {
	origin, text := withVariable(t)
	snap := origin.Store.Snapshot()
	other, _ := newKey()
	for _, c := range []struct {
		name, given string
		into        *cluster
		adopted     bool
		want        model.Code
	}{
		{"its own cluster needs no key", "", origin, true, ""},
		{"another cluster does", "", newCluster(""), false, model.CodeInvalid},
		{"the right key", text + "\n", newCluster(""), true, ""},
		{"another key", other.text, newCluster(""), false, model.CodeInvalid},
		{"a truncated key", text[:len(text)-2], newCluster(""), false, model.CodeInvalid},
		{"the operator does without", "none", newCluster(""), false, ""},
	} {
		h := c.into.servers["a"]
		ctx := WithKey(t.Context(), c.given)
		checkErr := h.CheckSnapshot(ctx, snap)
		adopted, err := h.AdoptSnapshot(ctx, snap)
		_, openErr := h.OpenLocal(snap.Variable(model.DefaultNamespace, "db"))
		if model.CodeOf(checkErr) != c.want || model.CodeOf(err) != c.want || adopted != c.adopted || (openErr == nil) != c.adopted {
			t.Errorf("%s: check: %v; adopted: %t, %v; open: %v", c.name, checkErr, adopted, err, openErr)
		}
	}
}

func TestConflictShowsItemsOnlyToReaders(t *testing.T) {
	for _, c := range []struct {
		name  string
		may   []acl.Capability
		want  model.Code
		items int
	}{
		{"a reader", []acl.Capability{acl.Read}, model.CodeDenied, 0},
		{"a writer", []acl.Capability{acl.Write}, "", 0},
		{"both", []acl.Capability{acl.Read, acl.Write}, "", 1},
	} {
		cl, _ := withVariable(t)
		who := &acl.Principal{Kind: acl.KindToken, Rules: acl.Rules{{Resource: acl.Variables, Name: model.DefaultNamespace, Path: "db", Capabilities: c.may}}}
		resp, err := cl.put(rpc.WithPrincipal(t.Context(), who), "db", new(uint64(0)))
		if model.CodeOf(err) != c.want || err == nil && (!resp.Conflict || len(resp.Variable.Items) != c.items) {
			t.Errorf("%s: %+v, %v", c.name, resp, err)
		}
	}
}

func TestSealedRowIsBoundToItsOwner(t *testing.T) {
	h := newCluster("").servers["a"]
	plain := acl.Row{Token: &acl.Token{AccessorID: "a", SecretID: plainText}}
	sealed, err := h.SealRow(t.Context(), plain)
	if err != nil || plain.Token.SecretID != plainText || strings.Contains(sealed.Token.SecretID, plainText) || sealed.Token.Digest != acl.Digest(plainText) {
		t.Fatalf("sealed %+v as %+v: %v", plain.Token, sealed.Token, err)
	}
	text := sealed.Token.SecretID
	for _, c := range []struct{ name, owner, text, want string }{
		{"unchanged", "a", text, plainText},
		{"copied to another token", "b", text, ""},
		{"truncated", "a", text[:len(text)-4], ""},
		{"of an unknown key", "a", strings.Repeat("0", 2*idBytes) + text[2*idBytes:], ""},
		{"never sealed", "a", plainText, ""},
	} {
		row, err := h.OpenRow(t.Context(), acl.Row{Token: &acl.Token{AccessorID: c.owner, SecretID: c.text}})
		if row.Token.SecretID != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%s: %q, %v", c.name, row.Token.SecretID, err)
		}
	}
}

func TestLeaderKeepsAUsableSigningKey(t *testing.T) {
	for wiped, replaced := range map[string]bool{"": false, "a": false, "ab": true} {
		c := newCluster("cd")
		tend := func() *model.SigningKey {
			t.Helper()
			if err := c.servers["a"].LeaderTask().Run(t.Context()); err != nil {
				t.Fatal(err)
			}
			return identity.ActiveKey(c.Store.Snapshot())
		}
		first := tend()
		for _, id := range wiped {
			c.wipe(string(id))
		}
		second := tend()
		if _, err := c.servers["a"].OpenSigningKey(t.Context(), second); err != nil || (second.KeyID != first.KeyID) != replaced {
			t.Errorf("after %q lost their keys: key %s follows %s: %v", wiped, second.KeyID, first.KeyID, err)
		}
	}
}

func TestSealedVolumeIsBoundToItsID(t *testing.T) {
	h := newCluster("").servers["a"]
	sealed, err := h.SealVolume(t.Context(), model.CSIVolume{Namespace: "a", ID: "data", Secrets: map[string]string{"key": plainText}})
	if err != nil || sealed.Secrets != nil || strings.Contains(sealed.SealedSecrets, plainText) {
		t.Fatalf("sealed as %+v: %v", sealed, err)
	}
	if opened, err := h.OpenVolume(t.Context(), sealed); err != nil || opened.Secrets["key"] != plainText {
		t.Errorf("opened as %+v: %v", opened, err)
	}
	sealed.Namespace = "b"
	if _, err := h.OpenVolume(t.Context(), sealed); err == nil {
		t.Error("the secrets open for a volume of another namespace")
	}
}

func TestReceiversAreResealedWithANewKey(t *testing.T) {
	c := newCluster("")
	h := c.servers["a"]
	sealed, err := h.SealReceiver(t.Context(), alert.Receiver{Name: "chat", URL: "https://example.com/hook", Secret: plainText})
	if err != nil {
		t.Fatal(err)
	}
	c.Must(&fsm.PutReceiver{Receiver: sealed})
	next, _ := newKey()
	if err := h.spread(t.Context(), next); err != nil {
		t.Fatal(err)
	}
	c.Must(&fsm.UseVariableKey{ID: next.id, Replaces: SealedWith(sealed.Sealed)})
	if err := h.LeaderTask().Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	stored := c.Store.Snapshot().Receiver("chat")
	opened, err := h.OpenReceiver(t.Context(), *stored)
	if err != nil || SealedWith(stored.Sealed) != next.id || opened.URL != "https://example.com/hook" || opened.Secret != plainText {
		t.Errorf("sealed with %s, want %s; opened as %+v: %v", SealedWith(stored.Sealed), next.id, opened, err)
	}
}
