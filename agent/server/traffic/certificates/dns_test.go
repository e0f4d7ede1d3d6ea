package certificates

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/mholt/acmez/v3/acme"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// zones is a DNS provider that keeps every challenge, unless it is down.
type zones struct {
	texts sync.Map // the names by their texts
	down  atomic.Bool
}

func (z *zones) Keeps(context.Context, string) bool { return true }

func (z *zones) AwaitChallenge(_ context.Context, host string, c *routing.Challenge) error {
	if z.down.Load() {
		return errors.New("the provider is down")
	}
	z.texts.Store(acme.Challenge{KeyAuthorization: c.KeyAuthorization}.DNS01KeyAuthorization(), "_acme-challenge."+strings.TrimPrefix(host, "*.")+".")
	return nil
}

func (z *zones) lookUp(name string) (texts []string) {
	for text, at := range z.texts.Range {
		if at == name {
			texts = append(texts, text.(string))
		}
	}
	return texts
}

func newZoneCluster(t *testing.T) *acmeCluster {
	c := newACMECluster(t)
	c.handlers.cfg.Zones = &c.zones
	settings := *c.Store.Snapshot().IngressSettings()
	settings.Domain = "apps.example.com"
	c.configure(settings)
	c.Must(&fsm.PutZone{Zone: routing.Zone{Name: "example.com"}})
	return c
}

func TestDNSChallengeIsForOwnNames(t *testing.T) {
	c := newZoneCluster(t)
	c.shutHTTP()
	c.alpnShut.Store(true)
	c.route("other", model.Route{}, "login.example.com", "*.example.com")
	c.settle()
	c.settleAt(c.row("login.example.com").RetryAt)
	if got := c.row("*.example.com").Problem; c.authority.Issued() != 0 || !strings.Contains(got, "route_hosts") {
		t.Errorf("got %d certificates and %q, want none and the reason", c.authority.Issued(), got)
	}
	c.publish(shop, "*."+shop)
	c.settle()
	c.expect(shop, 2)
	c.expect("*."+shop, 2)
}

func TestPreviewsShareACertificate(t *testing.T) {
	const first, second = "a.apps.example.com", "b.apps.example.com"
	c := newZoneCluster(t)
	c.route("other", model.Route{}, first)
	c.settle()
	c.settle()
	c.expect(first, 1)
	c.route("other", model.Route{}, second)
	c.settle()
	old := c.expect(second, 1)
	c.settleAt(old.RenewAt)
	c.settle()
	if renewed := !bytes.Equal(c.expect(second, 2).Chain, old.Chain); !renewed || c.row(first) != nil {
		t.Errorf("got renewed %t and the unused row %v, want a new copy and no such row", renewed, c.row(first))
	}
}

func TestPortsStandInForDNS(t *testing.T) {
	c := newZoneCluster(t)
	c.zones.down.Store(true)
	c.publish(shop, "a.apps.example.com")
	c.settle()
	c.settleAt(c.now().Add(backoff(1)).UnixNano())
	c.settle()
	c.expect(shop, 2)
	c.expect("a.apps.example.com", 2)
}

func TestExternalAccountBinding(t *testing.T) {
	key := bytes.Repeat([]byte{0xfb}, 32)
	c := newACMECluster(t)
	c.bindings = map[string]string{"me": base64.RawURLEncoding.EncodeToString(key)}
	c.newAuthority()
	c.publish(shop)
	for _, step := range []struct {
		binding routing.Binding
		want    string
	}{
		{want: "requires an external account binding"},
		{routing.Binding{ID: "me", Key: strings.Repeat("A", 43)}, "check -eab-id"},
		{binding: routing.Binding{ID: "me", Key: base64.StdEncoding.EncodeToString(key)}},
	} {
		settings := *c.Store.Snapshot().IngressSettings()
		settings.Binding = &step.binding
		err := c.handlers.SealBinding(t.Context(), &settings)
		c.Must(&fsm.IngressSettings{Settings: settings})
		settings.Binding = nil // as from an older program
		c.Must(&fsm.IngressSettings{Settings: settings})
		c.settle()
		if got := c.row(shop).Problem; err != nil || !strings.Contains(got, step.want) {
			t.Errorf("got %q and %v, want %q", got, err, step.want)
		}
	}
	c.expect(shop, 1)
}
