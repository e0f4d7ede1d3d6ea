package certificates

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// own is a user's certificate with its issuer and key, all in PEM format.
type own struct{ leaf, issuer, key string }

func newOwn(t *testing.T, name string, from, until time.Time) own {
	t.Helper()
	var pairs []*pair
	for _, template := range []*x509.Certificate{
		{Subject: pkix.Name{CommonName: "Shop\x1b CA"}, IsCA: true, BasicConstraintsValid: true, NotAfter: time.Now().Add(999 * day)},
		{DNSNames: []string{name}, NotBefore: from, NotAfter: until},
	} {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		made, err := sign(template, key, append(pairs, &pair{leaf: template, key: key})[0])
		if err != nil {
			t.Fatal(err)
		}
		pairs = append(pairs, made)
	}
	key, err := encodeKey(pairs[1].key)
	if err != nil {
		t.Fatal(err)
	}
	return own{leaf: string(pairs[1].chain), issuer: string(pairs[0].chain), key: key}
}

func validOwn(t *testing.T, name string) own {
	return newOwn(t, name, time.Now().Add(-day), time.Now().Add(day))
}

func items(cert, key string) map[string]string { return map[string]string{"cert": cert, "key": key} }

func (o own) items() map[string]string { return items(o.leaf+o.issuer, o.key) }

func (o own) roots() *x509.CertPool {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(o.issuer))
	return roots
}

func TestFormsOfAVariable(t *testing.T) {
	o := newOwn(t, "*.example.com", time.Time{}, time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC))
	windows := func(text string) string { return byteOrderMark + strings.ReplaceAll(text, "\n", "\r\n") }
	encoded := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) + "\n" }
	for name, content := range map[string]map[string]string{
		"plain":          o.items(),
		"Kubernetes":     {"tls.crt": encoded(o.leaf + o.issuer), "tls.key": encoded(windows(o.key))},
		"Windows":        items(windows(o.leaf)+windows(o.issuer), windows(o.key)),
		"wrong order":    items(o.issuer+o.leaf+o.issuer, o.key),
		"one file":       items(o.key+o.leaf+o.issuer, o.leaf+o.key),
		"no line breaks": items(strings.TrimSpace(o.leaf)+o.issuer, o.key),
		"indented":       items(strings.ReplaceAll(o.leaf+o.issuer, "\n", "\n  "), o.key),
	} {
		c := newCluster(t)
		c.putVariable("tls", content)
		c.route(model.DefaultNamespace, model.Route{Certificate: "tls"}, shop, "*.example.com", model.AnyHost)
		c.settle()
		for _, host := range []string{shop, "*.example.com", model.AnyHost} {
			if row := c.row(host); string(row.Chain) != o.leaf+o.issuer || row.Problem != "" || row.Issuer != "Shop CA" {
				t.Errorf("%s: %+v", name, row)
			}
			c.verify(host, o.roots())
		}
	}
}

func TestBadVariable(t *testing.T) {
	good := validOwn(t, shop)
	now := time.Now()
	encrypted := string(pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte("x")}))
	bundle := good.leaf
	for len(bundle) <= maxChain {
		bundle += validOwn(t, shop).issuer
	}
	for want, content := range map[string]map[string]string{
		"and the limit is":          items(bundle, good.key),
		"needs the items":           {"certificate": good.leaf},
		"expired on":                newOwn(t, shop, now.Add(-2*day), now.Add(-day)).items(),
		"not valid before":          newOwn(t, shop, now.Add(9*day), now.Add(10*day)).items(),
		"is for other.example.com":  validOwn(t, "other.example.com").items(),
		"does not belong":           items(good.leaf, validOwn(t, shop).key),
		"no certificate in PEM":     items("chain.pem", good.key),
		"no private key":            items(good.key[:40], good.leaf),
		"cut off":                   items(good.leaf+good.issuer[:100], good.key),
		"the key has a passphrase":  items(good.leaf, encrypted),
		"of the chain is damaged (": items(string(encodeCertificate([]byte("x"))), good.key),
	} {
		c := newCluster(t)
		c.route(model.DefaultNamespace, model.Route{Certificate: "tls"}, shop)
		step := func(content map[string]string, problem string, roots func() *x509.CertPool) {
			t.Helper()
			if content != nil {
				c.putVariable("tls", content)
			}
			c.settle()
			if got := c.row(shop).Problem; !strings.Contains(got, problem) || (problem == "") == strings.Contains(got, "steppe var put") {
				t.Errorf("want %q, got %q", problem, got)
			}
			c.verify(shop, roots())
		}
		step(nil, "does not exist", c.ownRoots)
		step(content, want, c.ownRoots)
		step(good.items(), "", good.roots)
		step(content, want, good.roots)
		c.settleAt(c.row(shop).NotAfter)
		c.verify(shop, c.ownRoots())
	}
}

func TestRoutesNameTwoVariables(t *testing.T) {
	c := newCluster(t)
	o := validOwn(t, shop)
	c.putVariable("first", o.items())
	c.route(model.DefaultNamespace, model.Route{Certificate: "first"}, shop)
	c.transact(func(x *state.Txn) {
		x.Put(&routing.Entry{Namespace: model.DefaultNamespace, JobID: "worker", Host: shop, Route: &model.Route{Certificate: "second"}})
	})
	c.settle()
	c.verify(shop, o.roots())
	if got := c.row(shop).Problem; !strings.Contains(got, `"first" and "second"`) {
		t.Errorf("problem %q", got)
	}
}

func TestOwnCertificateStaysUntilTheOrderIsDone(t *testing.T) {
	c := newACMECluster(t)
	o := validOwn(t, shop)
	c.putVariable("tls", o.items())
	c.route(model.DefaultNamespace, model.Route{Certificate: "tls"}, shop)
	c.settle()
	c.shutHTTP()
	c.publish(shop)
	c.settle()
	c.verify(shop, o.roots())
	c.settleAt(c.row(shop).RetryAt)
	c.expect(shop, 1)
}

func TestCertificateFollowsItsVariable(t *testing.T) {
	c := newCluster(t)
	c.lead()
	route := model.Route{Certificate: "tls"}
	c.route(model.DefaultNamespace, route, shop)
	for range 2 {
		o := validOwn(t, shop)
		c.putVariable("tls", o.items())
		c.await(shop, func(row *routing.Certificate) bool { return bytes.HasPrefix(row.Chain, []byte(o.leaf)) })
	}
	c.stop()
	c.route("other", route, shop)
	if len(c.fetch([]string{shop}, nil).KeyPairs) > 0 {
		t.Error("nodes get the certificate for another namespace before the leader has replaced it")
	}
	c.settle()
	c.verify(shop, c.ownRoots())
	c.route(model.DefaultNamespace, route, shop)
	c.settle()
	c.publish()
	c.settle()
	if row := c.row(shop); row != nil {
		t.Errorf("it outlives its routes: %+v", row)
	}
}

func TestLapsedCertificateIsRemembered(t *testing.T) {
	c := newCluster(t)
	c.putVariable("tls", validOwn(t, shop).items())
	c.route(model.DefaultNamespace, model.Route{Certificate: "tls"}, shop)
	c.settle()
	end := c.row(shop).NotAfter
	c.settleAt(end + 1)
	if row := c.row(shop); row.Trusted() || row.Lapsed != end || !row.Redirects() {
		t.Errorf("after its end: %+v", row)
	}
	c.putVariable("tls", newOwn(t, shop, time.Now(), time.Now().Add(9*day)).items())
	c.settle()
	if row := c.row(shop); !row.Trusted() || row.Lapsed != 0 {
		t.Errorf("after its renewal: %+v", row)
	}
}
