package certificates

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/rotation"
	"github.com/steppe-project/steppe/model/routing"
)

func TestOwnAuthority(t *testing.T) {
	c := newCluster(t)
	before := len(c.Entries())
	c.settle()
	c.route(model.DefaultNamespace, model.Route{HTTPS: model.HTTPSOff}, shop)
	c.settle()
	if len(c.Entries()) != before {
		t.Error("the leader wrote although no route needs a certificate")
	}
	hosts := []string{shop, "*.apps.example.com", "192.0.2.1", "intranet"}
	c.publish(hosts...)
	c.settle()
	for _, host := range append(hosts, model.AnyHost) {
		c.verify(host, c.ownRoots())
		if row := c.row(host); row.Source != routing.SourceCluster || row.Problem != "" || row.KeyIndex == 0 {
			t.Errorf("%+v", row)
		}
	}
	for _, e := range c.Entries() {
		if bytes.Contains(e.Commands[0].Body, []byte("PRIVATE KEY")) {
			t.Errorf("entry %d has a key in the clear", e.Index)
		}
	}
	first := c.row(shop)
	roots := c.ownRoots()
	c.settleAt(first.RenewAt)
	if next := c.row(shop); next.KeyIndex <= first.KeyIndex || next.NotAfter <= first.NotAfter {
		t.Errorf("not renewed: %+v", next)
	}
	c.verify(shop, roots)
	c.settleAt(c.now().Add(authorityLifetime).UnixNano())
	c.verify(shop, c.ownRoots())
	c.publish()
	c.settle()
	if n := c.Store.Snapshot().Count(state.TableCertificates); n != 0 {
		t.Errorf("%d certificates outlive their routes", n)
	}
}

func TestManyHostsNeedFewWrites(t *testing.T) {
	c := newCluster(t)
	var hosts []string
	for i := range 1000 {
		hosts = append(hosts, fmt.Sprintf("h%d.example.com", i))
	}
	for _, step := range []struct{ hosts, maxEntries int }{{999, 10}, {999, 0}, {1000, 1}} {
		before := len(c.Entries())
		c.publish(hosts[:step.hosts]...)
		c.settle()
		entries := len(c.Entries()) - before
		if rows := c.Store.Snapshot().Count(state.TableCertificates); entries > step.maxEntries || rows != step.hosts+1 {
			t.Errorf("%+v: %d entries, %d rows", step, entries, rows)
		}
	}
}

func TestLostSealingKey(t *testing.T) {
	for _, withVariable := range []bool{false, true} {
		c := newACMECluster(t)
		if withVariable { // the cluster then cannot replace its key
			c.putVariable("db", map[string]string{"a": "b"})
		}
		c.publish(shop)
		c.settle()
		first := c.row(shop)
		c.loseKeys()
		l := c.handlers.newLeader()
		if err := c.once(l); err == nil || c.row(shop) != first {
			t.Errorf("a key that was missing for a moment counts as lost: %v", err)
		}
		c.ahead.Store(int64(keyPatience))
		if err := c.once(l); err != nil {
			t.Fatal(err)
		}
		l.close()
		c.verify(shop, c.authority.Roots)
		c.verify(model.AnyHost, c.ownRoots())
		before := len(c.Entries())
		c.settle()
		if len(c.Entries()) != before {
			t.Error("the leader keeps writing")
		}
	}
}

// A restored snapshot's rows are sealed with another key than the cluster's.
func TestReseal(t *testing.T) {
	c := newACMECluster(t)
	c.publish(shop)
	c.settle()
	first := c.row(shop)
	other := newCluster(t)
	other.putVariable("db", map[string]string{"a": "b"})
	exported, err := msg.VariableKeyExport.Call(t.Context(), other.caller, &msg.VariableKeyRequest{})
	if err == nil {
		c.Must(&fsm.UseVariableKey{ID: exported.ID, Replaces: c.Store.Snapshot().VariableKeyID()})
		_, err = msg.VariableKeyImport.Call(t.Context(), c.caller, &msg.VariableKeyRequest{Secret: exported.Key})
	}
	if err != nil {
		t.Fatal(err)
	}
	c.settle()
	snap := c.Store.Snapshot()
	for _, text := range []string{c.row(shop).Key, snap.IngressAuthority().Key, snap.ACMEAccount(c.authority.Directory).Key} {
		if secrets.SealedWith(text) != exported.ID {
			t.Errorf("sealed with %s, not %s", secrets.SealedWith(text), exported.ID)
		}
	}
	if !bytes.Equal(c.row(shop).Chain, first.Chain) {
		t.Error("the certificate was replaced")
	}
	c.verify(shop, c.authority.Roots)
}

func TestTheftReplacesCertificatesAndTheirIssuers(t *testing.T) {
	c := newACMECluster(t)
	c.publish(shop)
	c.settle()
	made := func() []string {
		snap := c.Store.Snapshot()
		return []string{c.row(shop).Key, c.row(model.AnyHost).Key, snap.IngressAuthority().Key, snap.ACMEAccount(c.authority.Directory).URL}
	}
	before := made()
	c.Must(&fsm.PutRotation{Rotation: rotation.Rotation{Lost: []rotation.Machine{{Server: true}}}, ReplaceCertificates: true})
	c.settle()
	for i, got := range made() {
		if got == before[i] {
			t.Errorf("%d: got %s as before, want a new one", i, got)
		}
	}
	c.verify(shop, c.authority.Roots)
}

func TestSecretsOnlyForServedRoutes(t *testing.T) {
	const line = "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="
	c := newCluster(t)
	c.putVariable("users", map[string]string{"htpasswd": byteOrderMark + line + "\r\n#" + line + "\nbob:plain\n", "token": "hidden"})
	c.putVariable("db", map[string]string{"htpasswd": line})
	c.route(model.DefaultNamespace, model.Route{BasicAuth: &model.RouteBasicAuth{Variable: "users"}}, shop)
	c.settle()
	names := []string{"default/users", "default/db", "other/users", "default/", ""}
	got := c.fetch([]string{shop, "unknown.example.com"}, names)
	if len(got.KeyPairs) != 1 || len(got.Users) != 1 || !slices.Equal(got.Users["default/users"].Lines, []string{line}) {
		t.Errorf("%d pairs, users %+v", len(got.KeyPairs), got.Users)
	}
	c.publish()
	if got := c.fetch([]string{shop, model.AnyHost}, names); len(got.KeyPairs)+len(got.Users) > 0 {
		t.Error("secrets outlive their routes")
	}
	for want, r := range map[model.Code]*msg.IngressSecretsRequest{
		model.CodeDenied:  {NodeProof: msg.NodeProof{NodeID: proof.NodeID, SecretID: "wrong"}},
		model.CodeInvalid: {NodeProof: proof, Hosts: make([]string, msg.MaxIngressSecrets+1)},
	} {
		if _, err := c.handlers.secrets(t.Context(), r); model.CodeOf(err) != want {
			t.Errorf("want %s: %v", want, err)
		}
	}
}

func TestOrderable(t *testing.T) {
	staging := &routing.Settings{Directory: "https://acme-staging-v02.api.letsencrypt.org/directory"}
	private := &routing.Settings{Directory: "https://ca.internal/acme"}
	for _, c := range []struct {
		names           string
		public, private bool
	}{
		{"shop.example.com example.co.uk me.duckdns.org a.b.ck x.co.za a.xn--p1ai", true, true},
		{"intranet 192.0.2.1 a.local a.internal a.test a.example a.invalid a.lan a.home.arpa a.corp a.onion", false, true},
		{"* localhost a.localhost", false, false},
	} {
		for name := range strings.FieldsSeq(c.names) {
			if orderable(&routing.Settings{}, name) != c.public || orderable(staging, name) != c.public || orderable(private, name) != c.private {
				t.Errorf("%s: want %t for Let's Encrypt and %t for others", name, c.public, c.private)
			}
		}
	}
}

func TestARenewalByARIDoesNotWaitForTheAccountsLimit(t *testing.T) {
	for checkAt, want := range map[int64]int64{0: 20, 5: 10} {
		if got := orderAt(&routing.Certificate{Source: routing.SourceACME, RenewAt: 10, CheckAt: checkAt}, 20); got != want {
			t.Errorf("with CheckAt %d: ordered at %d, want %d", checkAt, got, want)
		}
	}
}

func TestOnlyACertificatesVariableCausesAPass(t *testing.T) {
	c := newCluster(t)
	c.route(model.DefaultNamespace, model.Route{Certificate: "tls"}, shop)
	c.stop()
	l := c.handlers.newLeader()
	defer l.close()
	if err := c.once(l); err != nil {
		t.Fatal(err)
	}
	c.putVariable("db", map[string]string{"a": "b"})
	if len(l.wake) > 0 || slices.Contains(c.handlers.LeaderTask().Tables, state.TableVariables) {
		t.Error("another variable causes a pass")
	}
	c.putVariable("tls", map[string]string{"a": "b"})
	select {
	case <-l.wake:
	case <-time.After(time.Minute):
		t.Error("its own variable causes none")
	}
}
